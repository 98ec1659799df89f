//! The rows that the release has acknowledged, and the files that it has left.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use palisade::{Bytes, Row};

/// The content of a fixture's `rows.txt`.
pub(super) struct Acknowledged {
    /// The value and the version of each key. The version is `None` if the row may be absent.
    rows: BTreeMap<Bytes, (Bytes, Option<u64>)>,
}

impl Acknowledged {
    pub(super) fn read(fixture: &Path) -> Self {
        let bytes = |digits: &str| {
            let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
            (0..digits.len()).step_by(2).map(byte).collect::<Bytes>()
        };
        let row = |line: &str| {
            let [key, version, value] = line.split(' ').collect::<Vec<_>>().try_into().unwrap();
            (bytes(key), (bytes(value), (version != "unknown").then(|| version.parse().unwrap())))
        };
        let text = fs::read_to_string(fixture.join("rows.txt")).unwrap();
        let rows: BTreeMap<_, _> = text.lines().map(row).collect();
        assert!(rows.len() > 200, "the fixture has more rows");
        Self { rows }
    }

    /// Checks that `found` has every acknowledged row, and no other but those in flight.
    pub(super) fn assert_values(&self, found: &[Row]) {
        let mut missing = self.rows.clone();
        for Row { key, value, .. } in found {
            let (expected, _) = missing.remove(key).unwrap_or_else(|| panic!("{key:?} is extra"));
            assert!(expected == value, "{key:?} has another value");
        }
        let lost = missing.iter().find(|(_, (_, version))| version.is_some());
        assert_eq!(lost.map(|(key, _)| key), None, "an acknowledged row is lost");
    }

    /// Checks the values, and that the rows have their versions.
    pub(super) fn assert_versions(&self, found: &[Row]) {
        self.assert_values(found);
        for Row { key, version_ts, .. } in found {
            let (_, version) = self.rows[key];
            assert!(version.is_none_or(|it| it == version_ts.to_bits()), "version of {key:?}");
        }
    }
}

/// Returns the checksum of each file below a directory.
pub(super) fn checksums(directory: &Path) -> BTreeMap<PathBuf, u32> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(checksums(&path));
        } else {
            files.insert(path.clone(), crc32fast::hash(&fs::read(path).unwrap()));
        }
    }
    files
}

/// Inverts a byte in the first record of each segment of a log.
pub(super) fn damage_log(directory: &Path) {
    for entry in fs::read_dir(directory.join("shard-000/log")).unwrap() {
        let file = fs::File::options().read(true).write(true).open(entry.unwrap().path()).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, 4096).unwrap();
        file.write_all_at(&[!byte[0]], 4096).unwrap();
    }
}

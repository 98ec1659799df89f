//! Data of release `0dc50e9` opens whole: data format 9, and backup formats 1 and 2.
//!
//! That release wrote the fixtures: see `fixtures/0dc50e9/README.md`. If one of these tests fails,
//! the present code can't read what users have stored. Change the code, never the fixture.

mod acknowledged;
mod backups;
mod comparison;
mod contents;
mod embedded;
mod nodes;
mod stopped;

use std::{collections::BTreeSet, fs, path::PathBuf};

use acknowledged::Acknowledged;
use contents::Feature;
use palisade::EncryptionKey;
use tempfile::TempDir;

/// An unpacked fixture.
struct Fixture {
    dir: TempDir,
    /// The key of its data, if that is encrypted.
    keys: Vec<EncryptionKey>,
    acknowledged: Acknowledged,
}

impl Fixture {
    fn unpack(name: &str) -> Self {
        let dir = crate::fixture::unpack(&format!("0dc50e9/{name}.tar.zst"));
        let key = fs::read_to_string(dir.path().join("encryption-key")).ok();
        let keys = key.iter().map(|key| key.parse().unwrap()).collect();
        Self { acknowledged: Acknowledged::read(dir.path()), keys, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Checks that the data directories hold exactly the features that their test covers.
    fn assert_features(&self, directories: &[&str], expected: &[Feature]) {
        let directories: Vec<_> = directories.iter().map(|name| self.path(name)).collect();
        let found = contents::features(&directories, &self.keys, &self.acknowledged);
        assert_eq!(found, BTreeSet::from_iter(expected.iter().copied()));
    }
}

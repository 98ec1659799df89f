//! Data of the releases from `0dc50e9` on opens whole, and goes on working.
//!
//! Each release wrote its fixtures: see `fixtures/RELEASE/README.md`. If one of these tests fails,
//! the present code can't read what users have stored. Change the code, never the fixture.

mod acknowledged;
mod backups;
mod comparison;
mod contents;
mod embedded;
mod feeds;
mod nodes;
mod shop;
mod sql;
mod stopped;
mod users;

use std::{collections::BTreeSet, fs, path::PathBuf, time::Duration};

use acknowledged::Acknowledged;
use contents::Feature;
use palisade::EncryptionKey;
use tempfile::TempDir;

/// Time limit of a start, and of each call.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An unpacked fixture.
struct Fixture {
    dir: TempDir,
    /// The key of its data, if that is encrypted.
    keys: Vec<EncryptionKey>,
    acknowledged: Acknowledged,
}

impl Fixture {
    /// Unpacks a fixture, such as `0dc50e9/embedded`.
    fn unpack(name: &str) -> Self {
        let dir = crate::fixture::unpack(&format!("{name}.tar.zst"));
        let key = fs::read_to_string(dir.path().join("encryption-key")).ok();
        let keys = key.iter().map(|key| key.parse().unwrap()).collect();
        Self { acknowledged: Acknowledged::read(dir.path()), keys, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Checks that the data directories hold exactly the features that their test covers.
    fn assert_features(&self, directories: &[&str], expected: &[Feature]) {
        let directories: Vec<_> = directories.iter().map(|name| self.path(name)).collect();
        let found = contents::features(&directories, &self.keys, &self.acknowledged);
        assert_eq!(found, BTreeSet::from_iter(expected.iter().copied()));
    }
}

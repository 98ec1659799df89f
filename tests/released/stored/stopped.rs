//! `palisade backup extract` reads the directories of the releases.

use palisade::Timestamp;

use super::{Fixture, acknowledged::Write, comparison::OVERDUE};
use crate::support::{run, stopped::extract};

#[test]
fn backup_from_stopped_directories_has_every_acknowledged_row() {
    for name in [
        "0dc50e9/embedded",
        "0dc50e9/embedded-shards",
        "0dc50e9/embedded-encrypted",
        "0dc50e9/node-encrypted",
        "0dc50e9/cluster",
        "9781076/embedded",
        "9781076/cluster",
        "cede5b48/embedded",
        "cede5b48/cluster",
    ] {
        let mut fixture = Fixture::unpack(name);
        let entries = fixture.dir.path().read_dir().unwrap().map(|entry| entry.unwrap().path());
        let directories = entries.filter(|path| path.join("identity.toml").exists());
        let mut arguments: Vec<_> = directories.map(|path| path.display().to_string()).collect();
        arguments
            .extend(fixture.keys.first().map(|_| "--encryption-key-file=encryption-key".into()));
        let mut found =
            run(extract(fixture.dir.path(), &arguments.join(" "), &fixture.keys)).unwrap();
        // A commit whose outcome is unknown is included as a whole or not at all.
        let in_flight = fixture.acknowledged.in_flight.clone();
        let is_there =
            |write: &Write| matches!(write, Write::Put(key, it) if found.get(key) == Some(it));
        if in_flight.iter().any(is_there) {
            fixture.acknowledged.commits.push((Timestamp::MAX, in_flight));
        }
        let mut expected = fixture.acknowledged.rows_at(Timestamp::MAX);
        // The restore starts its time to live again, so it may have expired or not.
        found.remove(&OVERDUE);
        expected.remove(&OVERDUE);
        for (key, row) in &expected {
            assert!(found.get(&key[..]).is_some_and(|it| *it == row.value), "{name}: {key:?}");
        }
        assert_eq!(found.len(), expected.len(), "{name}");
    }
}

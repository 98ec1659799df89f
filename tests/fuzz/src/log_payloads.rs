//! The payloads of log records and of snapshots: commands, outcomes, the range map and the shape of
//! the cluster.
//!
//! Left out, because their decoders are private: `Members` and Raft's state, a chain's members, the
//! admission record, and the items of a snapshot.

use bytes::Bytes;
use palisade_control::Decision;
use palisade_map::{Bootstrap, MapUpdate, RangeMap};
use palisade_txn::{BlindCommits, Command, Commands, OutcomeTable, PreparedTable};

use crate::round_trip::{exact, postcard};

/// Checks `data` as a payload of each type. Returns true if it decodes as one of them.
pub fn check(data: &[u8]) -> bool {
    blind_commits(data);
    let decoded = [
        exact(data, Command::from_payload, Command::to_payload),
        outcomes(data),
        prepared(data),
        postcard(data, Decision::from_bytes, Decision::to_bytes),
        postcard(data, RangeMap::from_bytes, RangeMap::to_bytes),
        postcard(data, MapUpdate::from_bytes, |updates: &Vec<_>| MapUpdate::to_bytes(updates)),
        postcard(data, Bootstrap::from_bytes, Bootstrap::to_bytes),
    ];
    decoded.contains(&true)
}

/// Checks that each commit that is read in place also decodes.
fn blind_commits(data: &[u8]) {
    let Some(commits) = BlindCommits::decode(data, drop) else { return };
    for (blind, encoded) in commits.zip(Commands::of(data)) {
        let decoded = Command::from_payload(Bytes::copy_from_slice(encoded.payload));
        let Ok(Command::Commit(command)) = decoded else { panic!("{decoded:?}") };
        let keys = command.request.commit.keys().map(|key| &key[..]);
        assert!(blind.writes.map(|(key, _)| key).eq(keys), "the keys differ");
    }
}

/// Checks `data` as the outcomes of one session.
fn outcomes(data: &[u8]) -> bool {
    let mut table = OutcomeTable::new();
    if table.restore(Bytes::copy_from_slice(data)).is_err() {
        return false;
    }
    let pieces: Vec<_> = table.to_pieces().collect();
    assert_eq!(pieces, [data], "the table returns another piece");
    true
}

/// Checks `data` as a prepared transaction.
fn prepared(data: &[u8]) -> bool {
    let mut table = PreparedTable::default();
    if table.restore(Bytes::copy_from_slice(data), &mut Default::default()).is_err() {
        return false;
    }
    let pieces: Vec<_> = table.to_pieces().collect();
    assert_eq!(pieces, [data], "the table returns another piece");
    true
}

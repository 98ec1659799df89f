//! Writes the rows that [`InheritedRows`] checks, and reads them at the end of a run.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_shard::ConnectionId;
use palisade_wire::{Commit, CommitRequest, Operation, Outcome, ReadKind, SessionId, TxnId};

use crate::{
    Parameters, Violation, World,
    invariants::{InheritedRows, named},
    parameters::stream,
};

/// Rows that have a value, at most about. The smallest logs must have room for them.
const MAX_ROWS: usize = 128;

#[derive(Debug)]
pub(crate) struct ColdRows {
    random: fastrand::Rng,
    last_txn: TxnId,
    /// The writes without an answer: the key, and true for a put.
    pending: BTreeMap<ConnectionId, (Bytes, bool)>,
    rows: InheritedRows,
}

/// Returns a new key among the cold rows of a random place.
pub(crate) fn draw_cold_key(world: &World, random: &mut fastrand::Rng) -> Bytes {
    let place = random.choice(&world.ranges.ranges()[1..]).expect("ranges hold the keys");
    [&place.start[..], b"\0row", &random.u64(..).to_be_bytes()].concat().into()
}

impl ColdRows {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "cold rows");
        let last_txn = TxnId { session: SessionId(random.u64(..)), sequence: 0 };
        Self { random, last_txn, pending: BTreeMap::new(), rows: InheritedRows::default() }
    }

    /// Puts a new row or deletes an old one, in a run with splits. No write is sent again.
    pub(crate) fn act(&mut self, world: &mut World) {
        // A restore in a run with SQL would delete the rows.
        if !world.parameters.splits || world.parameters.runs_sql {
            return;
        }
        self.take_answers(world);
        let old = self.rows.keys().get(self.random.usize(..MAX_ROWS)).cloned();
        let is_put = old.is_none();
        let key = old.unwrap_or_else(|| draw_cold_key(world, &mut self.random));
        let range = world.range_of(&key);
        let Some(to) = world.sequencer(range) else { return };
        let commit = if is_put {
            Commit::new().put(key.clone(), vec![0; 32])
        } else {
            Commit::new().delete(key.clone())
        };
        self.last_txn.sequence += 1;
        let (txn, expires_ts) = (self.last_txn, world.in_a_minute());
        let request = CommitRequest { txn, settled_below: txn.sequence, expires_ts, commit };
        let connection = world.send(to, Operation::Commit { range, request, claim: None });
        self.rows.begins(&key);
        self.pending.insert(connection, (key, is_put));
    }

    fn take_answers(&mut self, world: &mut World) {
        world.script.answers.retain(|(connection, response)| {
            let Some((key, is_put)) = self.pending.remove(connection) else { return true };
            if let Outcome::Committed { commit_ts, .. } = response.outcome {
                self.rows.committed(key, is_put.then_some(commit_ts));
            }
            false
        });
    }

    /// Reads and checks all rows of a cluster that works.
    pub(crate) fn check(&self, world: &mut World) -> Result<(), Violation> {
        let rows = world.rows(ReadKind::Latest);
        world.violation.take().map_or(Ok(()), Err)?;
        named(InheritedRows::NAME, rows.and_then(|rows| self.rows.check(&rows)))
    }
}

//! Compares the content of a range's replicas while they serve.
//!
//! The problem: all replicas apply the same entries, so they should hold the same data. A bit that
//! flips in memory, or a faulty build, can make one differ. It would not show before that one
//! leads.
//!
//! So each replica computes a checksum of its state after the same entries, a part in each tick,
//! and sends it to the others. Which entries these are follows from their index and from the size
//! of the state. So the replicas agree on them without a message, and a large state is read less
//! often. A replica whose checksum differs from that of most voters stops its node.
//!
//! A prepared transaction may still write versions below the last timestamp. So the rows are read
//! as they were before the first of them. A range without writes is not compared again.

use std::collections::BTreeMap;

use palisade_replication::After;
use palisade_wire::{ClusterVersion, PeerAddress};

use super::{Replica, loads::Waiter, state_sums::Reading};
use crate::{
    TestFault,
    protocol::messages::{PeerBody, StateSum},
    turn::Turn,
};

/// For each entry, about this many bytes of the state are read.
const BYTES_PER_ENTRY: u64 = 64;

impl Replica {
    /// Begins to compute a checksum if the last applied entry is one after which all replicas do.
    pub(super) fn compare_if_due(&mut self, version: ClusterVersion) {
        let (index, state) = (self.applied.index, &self.applied);
        if index.is_multiple_of(self.config.compare_entries) {
            let entries = state.snapshot_bytes() / BYTES_PER_ENTRY;
            let interval = entries.next_power_of_two().max(self.config.compare_entries);
            self.comparison.is_due |= index.is_multiple_of(interval);
        }
        if !self.comparison.is_due {
            return;
        }
        // A transaction may have been prepared for so long that the rows of that time are gone.
        let Some(at_ts) = state.settled_ts() else { return };
        self.comparison.is_due = false;
        if self.comparison.reading.is_none() && self.group.members().0.len() > 1 {
            self.comparison.reading = Some(Box::new(Reading::new(&self.applied, at_ts, version)));
        }
    }

    /// Reads the next part of the state, and sends the checksum after the last one.
    pub(super) fn tick_comparison(&mut self, turn: &mut Turn<'_>) {
        let Some(reading) = &mut self.comparison.reading else { return };
        if !turn.work.is_left() || self.loads.for_comparison > 0 {
            return;
        }
        // The reading keeps old versions. It is given up before they take more than the data, or
        // more memory than there is.
        if self.applied.engine.is_mostly_garbage() || turn.exceeds_memory {
            return self.comparison.abandon();
        }
        let mut sum = match reading.advance(&self.applied.engine, turn.work) {
            Ok(Some(sum)) => sum,
            Ok(None) => return,
            Err(wanted) => return self.load(wanted, Waiter::Comparison, turn),
        };
        self.comparison.reading = None;
        turn.metrics.compared_states += 1;
        if self.config.planted.is(TestFault::OtherState) && self.config.me.node.0 == 1 {
            sum.crc ^= 1;
        }
        self.comparison.own = Some(sum);
        let (voters, learners) = self.group.members();
        let (range, me) = (self.descriptor.range, self.config.me);
        for to in voters.into_iter().chain(learners).filter(|to| *to != me) {
            self.send(to, PeerBody::StateSum { range, sum }, After::Nothing);
        }
        self.compare(turn);
    }

    /// Takes in the checksum of another replica.
    pub(crate) fn receive_state_sum(
        &mut self,
        from: PeerAddress,
        sum: StateSum,
        turn: &mut Turn<'_>,
    ) {
        self.comparison.others.insert(from, sum);
        self.compare(turn);
    }

    /// Reports this replica if most voters agree on another checksum.
    fn compare(&mut self, turn: &mut Turn<'_>) {
        let Some(own) = self.comparison.own else { return };
        let (voters, _) = self.group.members();
        let mut votes: BTreeMap<u32, usize> = BTreeMap::new();
        for (at, sum) in &self.comparison.others {
            if (sum.index, sum.of) == (own.index, own.of) && voters.contains(at) {
                *votes.entry(sum.crc).or_default() += 1;
            }
        }
        let is_contradicted =
            votes.iter().any(|(crc, votes)| *crc != own.crc && 2 * votes > voters.len());
        if is_contradicted {
            turn.effects.diverged = Some((self.descriptor.range, own.index));
        }
    }
}

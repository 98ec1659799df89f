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

use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_replication::After;
use palisade_storage::{Engine, FetchedRows, Wanted};
use palisade_wire::{ClusterVersion, PeerAddress};

use super::member::Member;
use crate::{
    TestFault,
    protocol::messages::{PeerBody, StateSum, SumOf},
    snapshot::{ContentSum, StateReader},
    state::Applied,
    turn::Turn,
};

/// For each entry, about this many bytes of the state are read.
const BYTES_PER_ENTRY: u64 = 64;

/// Bytes of the state that are read in a tick, about.
const PART_BYTES: usize = 256 * 1024;

/// What a replica knows of the content of the others.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// True if the state is to be read as soon as it can be.
    is_due: bool,
    reading: Option<Box<Reading>>,
    own: Option<StateSum>,
    others: BTreeMap<PeerAddress, StateSum>,
}

/// A checksum that is being computed.
#[derive(Debug)]
struct Reading {
    index: u64,
    input: Input,
}

#[derive(Debug)]
enum Input {
    /// At version 19, whose programs compute nothing else.
    Snapshot(StateReader, crc32fast::Hasher),
    Content(ContentSum),
}

impl Comparison {
    /// Returns the timestamp whose versions must be kept. [`Timestamp::MAX`] if none is read.
    pub(super) fn protected_ts(&self) -> Timestamp {
        self.reading.as_ref().map_or(Timestamp::MAX, |reading| reading.protected_ts())
    }

    /// Ends the reading: the state was replaced.
    pub(super) fn abandon(&mut self) {
        (self.is_due, self.reading) = (false, None);
    }

    pub(super) fn wants_ticks(&self) -> bool {
        self.reading.is_some()
    }

    /// Takes in rows that the reading has waited for.
    pub(super) fn take_in(&mut self, fetched: FetchedRows) {
        if let Some(reading) = &mut self.reading {
            reading.take_in(fetched);
        }
    }

    /// Begins to compute a checksum if the last applied entry is one after which all replicas do.
    pub(super) fn compare_if_due(&mut self, version: ClusterVersion, member: &Member<'_>) {
        let (index, state) = (member.applied.index, &*member.applied);
        if index.is_multiple_of(member.config.compare_entries) && !state.state.is_pending_child() {
            let entries = state.snapshot_bytes() / BYTES_PER_ENTRY;
            let interval = entries.next_power_of_two().max(member.config.compare_entries);
            self.is_due |= index.is_multiple_of(interval);
        }
        if !self.is_due {
            return;
        }
        // A transaction may have been prepared for so long that the rows of that time are gone.
        let Some(at_ts) = state.settled_ts() else { return };
        self.is_due = false;
        if self.reading.is_none() && member.group.members().0.len() > 1 {
            self.reading = Some(Box::new(Reading::new(state, at_ts, version)));
        }
    }

    /// Reads the next part of the state, and sends the checksum after the last one. Returns the
    /// rows that must be fetched first, if any.
    pub(super) fn advance(
        &mut self,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Wanted> {
        let reading = self.reading.as_mut().filter(|_| turn.work.is_left())?;
        // The reading keeps old versions. It is given up before they take more than the data, or
        // more memory than there is.
        if member.applied.engine.sizes().is_mostly_garbage || turn.budget.exceeds_memory {
            self.abandon();
            return None;
        }
        let mut sum = match reading.advance(&member.applied.engine, turn.work) {
            Ok(sum) => sum?,
            Err(wanted) => return Some(wanted),
        };
        self.reading = None;
        turn.metrics.compared_states += 1;
        if member.config.planted.is(TestFault::OtherState) && member.config.me.node.0 == 1 {
            sum.crc ^= 1;
        }
        self.own = Some(sum);
        let (voters, learners) = member.group.members();
        let (range, me) = (member.descriptor.range, member.config.me);
        for to in voters.into_iter().chain(learners).filter(|to| *to != me) {
            member.send(to, PeerBody::StateSum { range, sum }, After::Nothing);
        }
        self.compare(member, turn);
        None
    }

    /// Takes in the checksum of another replica.
    pub(super) fn receive_state_sum(
        &mut self,
        from: PeerAddress,
        sum: StateSum,
        member: &Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        self.others.insert(from, sum);
        self.compare(member, turn);
    }

    /// Reports this replica if most voters agree on another checksum.
    fn compare(&mut self, member: &Member<'_>, turn: &mut Turn<'_>) {
        let Some(own) = self.own else { return };
        let (voters, _) = member.group.members();
        let mut votes: BTreeMap<u32, usize> = BTreeMap::new();
        for (at, sum) in &self.others {
            if (sum.index, sum.of) == (own.index, own.of) && voters.contains(at) {
                *votes.entry(sum.crc).or_default() += 1;
            }
        }
        let is_contradicted =
            votes.iter().any(|(crc, votes)| *crc != own.crc && 2 * votes > voters.len());
        if is_contradicted {
            turn.effects.notices().diverged = Some((member.descriptor.range, own.index));
        }
    }
}

impl Reading {
    /// Begins the checksum that a cluster version compares. Reads the rows as of `at_ts`.
    fn new(applied: &Applied, at_ts: Timestamp, version: ClusterVersion) -> Self {
        let input = if version < ClusterVersion::RECORDED_VERSIONS {
            let reader = StateReader::new(applied, PART_BYTES, Planted::default());
            Input::Snapshot(reader.with_rows_at(at_ts), crc32fast::Hasher::new())
        } else {
            Input::Content(ContentSum::new(applied, at_ts))
        };
        Self { index: applied.index, input }
    }

    /// Reads the next part. Returns the checksum after the last one.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    fn advance(&mut self, engine: &Engine, work: &mut Work) -> Result<Option<StateSum>, Wanted> {
        let (of, bytes, crc) = match &mut self.input {
            Input::Snapshot(reader, hasher) => {
                let (part, is_last) = reader.next_part(engine)?;
                hasher.update(&part);
                (SumOf::Snapshot, part.len(), is_last.then(|| hasher.clone().finalize()))
            }
            Input::Content(sum) => {
                let (bytes, crc) = sum.advance(engine, PART_BYTES)?;
                (SumOf::Content, bytes, crc)
            }
        };
        work.keys(0, bytes);
        Ok(crc.map(|crc| StateSum { index: self.index, of, crc }))
    }

    /// Takes in rows that the reading has waited for.
    fn take_in(&mut self, fetched: FetchedRows) {
        match &mut self.input {
            Input::Snapshot(reader, _) => reader.take_in(fetched),
            Input::Content(sum) => sum.take_in(fetched),
        }
    }

    fn protected_ts(&self) -> Timestamp {
        match &self.input {
            Input::Snapshot(reader, _) => reader.protected_ts(),
            Input::Content(sum) => sum.at_ts(),
        }
    }
}

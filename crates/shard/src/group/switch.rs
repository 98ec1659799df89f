//! A group that changes its replication mode: see [`GroupLog`].

use bytes::Bytes;
use palisade_map::RangeDescriptor;
use palisade_replication::{
    Context, Effects, Entry, EntryKind, GroupLog, Members, Protocol, RecoveredGroup, Refusal,
    chain::{self, Chain},
    raft::{self, Raft},
};
use palisade_wire::{Generation, Mode, Origin};

use super::{Group, Running, membership};
use crate::{TestFault, config::ReplicaConfig};

impl Group {
    /// Returns the replication mode.
    pub(crate) fn mode(&self) -> Mode {
        match self {
            Self::Raft(_) => Mode::Raft,
            Self::Chain(_) => Mode::Chain,
        }
    }

    /// Returns true if the replica durably knows no members: see `Replica::halt`.
    pub(crate) fn is_halted(&self) -> bool {
        matches!(self, Self::Raft(running) if running.protocol.is_halted())
    }

    /// Returns the seal of the present generation, if the log holds it.
    pub(crate) fn held_seal(&self) -> Option<&Entry> {
        let (index, _) = either!(self, running => running.protocol.seal_at())?;
        self.entry(index)
    }

    /// Lets the log of a pending child begin after an index.
    pub(crate) fn begin_after(&mut self, index: u64, term: u64) {
        self.of_pending_child().protocol.begin_after(index, term);
    }

    /// Appends an entry of a kind and a term to the log of a pending child.
    pub(crate) fn append_alone(
        &mut self,
        entry: (EntryKind, u64),
        payload: Bytes,
        cx: Context<'_>,
    ) {
        self.of_pending_child()
            .call(cx, |it, effects| it.append_alone(entry, payload, cx, effects));
    }

    fn of_pending_child(&mut self) -> &mut Running<Raft> {
        let Self::Raft(running) = self else { unreachable!("a pending child is a Raft replica") };
        running
    }

    /// Ends the log in the present mode.
    pub(crate) fn seal(&mut self, payload: Bytes, cx: Context<'_>) -> Result<(), Refusal> {
        either!(self, running => running.call(cx, |it, effects| it.seal(payload, cx, effects)))
    }

    /// Returns how the next generation can begin, if the log is sealed and this replica knows that.
    pub(crate) fn next_origin(&self, cx: Context<'_>) -> Option<Origin> {
        match self {
            Self::Raft(running) => running.protocol.next_origin(cx),
            Self::Chain(running) => running.protocol.next_origin(),
        }
    }

    /// Continues the log in the generation of the descriptor, if that is a later one. Returns false
    /// if it is not.
    pub(crate) fn switch(
        &mut self,
        descriptor: &RangeDescriptor,
        config: ReplicaConfig,
        cx: Context<'_>,
    ) -> bool {
        let generation = descriptor.generation();
        let is_later = Generation::of(self.term()) < generation;
        let Some(origin) = descriptor.origin.as_ref().filter(|_| is_later) else { return false };
        let me = config.me;
        let (range, recovered) = (descriptor.range, RecoveredGroup::default());
        let planted = config.planted.and_then(TestFault::of_protocol);
        match descriptor.mode {
            Mode::Raft => {
                let (log, mut effects) = self.end(cx);
                let random_seed = log.random_seed();
                // The first members are in the log.
                let members = Members::default();
                let setup = raft::Setup {
                    range,
                    me,
                    members,
                    generation,
                    recovered,
                    departure: None,
                    random_seed,
                    planted,
                };
                let timing = config.raft_timing();
                let protocol = Raft::continue_log(log, origin, setup, timing, cx, &mut effects);
                *self = Self::Raft(Running::new(protocol, effects));
            }
            Mode::Chain => {
                let (log, mut effects) = self.end(cx);
                let random_seed = log.random_seed();
                let membership = membership(descriptor);
                let setup = chain::Setup { range, me, membership, recovered, random_seed, planted };
                let timing = config.chain_timing();
                let protocol = Chain::continue_log(log, origin, setup, timing, cx, &mut effects);
                *self = Self::Chain(Running::new(protocol, effects));
            }
        }
        true
    }

    /// Ends the protocol. Returns the log, and the effects that the shard still has to carry out.
    fn end<M>(&mut self, cx: Context<'_>) -> (GroupLog, Effects<M>) {
        self.close_batch(cx);
        match self {
            Self::Raft(Running { protocol, effects, .. }) => {
                let log = protocol.end(effects);
                (log, std::mem::take(effects).of_next_generation())
            }
            Self::Chain(Running { protocol, effects, .. }) => {
                let log = protocol.end(effects);
                (log, std::mem::take(effects).of_next_generation())
            }
        }
    }
}

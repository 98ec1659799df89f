//! The end and the beginning of a generation of the chain: see [`GroupLog`].

use palisade_wire::{Generation, Origin, WireError};

use super::{Chain, Message, Setup, Timing};
use crate::{Context, Effects, Entry, GroupLog, Members, Membership, ProtocolFault};

/// Returns the members of a generation that has begun, and whose membership was not written before
/// a crash. Returns none if only later entries are left: the control plane's range knows them.
pub(super) fn first_membership(
    generation: Generation,
    entries: &[Entry],
) -> Result<Membership, WireError> {
    let first = entries.iter().find(|entry| entry.term == generation.first_term());
    let members = match first {
        Some(first) => Members::from_bytes(first.payload.clone())?.voters,
        None => Vec::new(),
    };
    Ok(Membership { epoch: generation.first_epoch(), members })
}

impl Chain {
    /// Returns index and term of the seal of the present generation, if the log holds it.
    pub fn seal_at(&self) -> Option<(u64, u64)> {
        let generation = Generation::of(self.membership.epoch);
        self.log.seal().filter(|(_, term)| Generation::of(*term) == generation)
    }

    /// Returns true if another generation may have begun without this replica.
    pub(super) fn may_be_succeeded(&self) -> bool {
        self.seal_at().is_some() && !self.planted.is(ProtocolFault::SealedReads)
    }

    /// Tail: returns how the next generation can begin, once all members hold the seal.
    pub fn next_origin(&self) -> Option<Origin> {
        let (index, term) = self.seal_at()?;
        let is_held = self.is_tail() && !self.is_entering() && self.stable_index() >= index;
        is_held.then(|| Origin { index, term, founders: self.membership.members.clone() })
    }

    /// Ends the protocol at this replica, which is of no use after that, and takes the log out. Its
    /// reads are refused.
    pub fn end(&mut self, effects: &mut Effects<Message>) -> GroupLog {
        self.refuse_questions(effects);
        self.refuse_reads(effects);
        let random_seed = self.random.u64(..);
        GroupLog { entries: self.log.take(), commit_index: self.commit_index, random_seed }
    }

    /// Continues the log of a group in a new generation. `setup` is that of a replica without a
    /// log.
    ///
    /// # Panics
    ///
    /// If `setup` holds a recovered log.
    pub fn continue_log(
        mut log: GroupLog,
        origin: &Origin,
        setup: Setup,
        timing: Timing,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) -> Self {
        assert!(setup.recovered.is_empty(), "the log of an earlier generation continues");
        let Setup { membership, .. } = setup;
        let generation = Generation::of(membership.epoch);
        let is_founder = log.begin(generation, origin, cx.now_us, effects).is_some();
        // It enters the first epoch like any other.
        let before = Membership { epoch: generation.first_term(), members: Vec::new() };
        let setup = Setup { membership: before, ..setup };
        let mut chain = Self::new(setup, timing).expect("there is nothing to misread");
        chain.log = log.entries;
        chain.commit_index = log.commit_index;
        if is_founder {
            chain.commit_to(origin.index, effects);
        }
        chain.install(membership, cx, effects);
        chain
    }
}

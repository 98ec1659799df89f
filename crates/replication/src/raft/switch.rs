//! The end and the beginning of a generation of the group: see [`GroupLog`].

use bytes::Bytes;
use palisade_wire::{Generation, Origin};

use super::{Message, Raft, RoleState, Setup, Timing};
use crate::{
    Context, Effects, Entry, EntryKind, GroupLog, Members, Protocol, ProtocolFault, Refusal,
    members::Configurations,
};

/// How long a leader waits for voters that lack the seal, in microseconds. Two network round trips
/// are added. These voters would have to join the next generation later.
const FOUNDERS_WAIT_US: u64 = 50_000;

impl Raft {
    /// Returns true if a term belongs to the present generation.
    pub(super) fn is_current(&self, term: u64) -> bool {
        Generation::of(term) == Generation::of(self.term)
    }

    /// Returns true if this replica has begun the present generation, and has had no leader since.
    pub(super) fn is_founding(&self) -> bool {
        let generation = Generation::of(self.term);
        let is_first = generation == Generation::default();
        !is_first && !self.has_past && self.term == generation.first_term()
    }

    /// Returns true if this replica knows no members, and a restart would find the same state.
    pub fn is_halted(&self) -> bool {
        self.members().voters.is_empty()
            && self.log.is_state_durable()
            && self.commit_index >= self.recovered_commit
    }

    /// Returns index and term of the seal of the present generation, if the log holds it.
    pub fn seal_at(&self) -> Option<(u64, u64)> {
        self.log.seal().filter(|(_, term)| self.is_current(*term))
    }

    /// Returns true if another generation may have begun without this replica.
    pub(super) fn may_be_succeeded(&self) -> bool {
        self.seal_at().is_some() && !self.planted.is(ProtocolFault::SealedReads)
    }

    /// Leader: ends the log of this generation.
    pub(super) fn order_seal(
        &mut self,
        payload: Bytes,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) -> Result<(), Refusal> {
        let hint = self.leader();
        let is_sealed = self.seal_at().is_some();
        let members_settle =
            self.members().is_joint() || self.configurations.index() > self.commit_index;
        let (index, term) = (self.log.last_index() + 1, self.term);
        let RoleState::Leader(leader) = &mut self.role else {
            return Err(Refusal::NotServing { hint });
        };
        if is_sealed || members_settle || leader.transfer.is_some() {
            return Err(Refusal::NotNow);
        }
        leader.sealed_us = cx.now_us;
        self.append(Entry { index, term, kind: EntryKind::Seal, payload }, cx.now_us, effects);
        Ok(())
    }

    /// Leader: returns how the next generation can begin, once a majority holds the seal and no
    /// live voter lacks it for a moment only.
    pub fn next_origin(&self, cx: Context<'_>) -> Option<Origin> {
        let (index, term) = self.seal_at()?;
        let RoleState::Leader(leader) = &self.role else { return None };
        let held_index = |voter| {
            if voter == self.me {
                return self.log.durable_index();
            }
            leader.progress.get(&voter).map_or(0, |progress| progress.match_index)
        };
        let reached = self.reached(held_index);
        if reached < index || self.log.term_at(reached) != Some(self.term) {
            return None;
        }
        let holds = |voter: &_| held_index(*voter) >= index;
        let may_follow = |voter: &_| *voter == self.me || cx.peers.is_heard(*voter);
        let voters = &self.members().voters;
        let wait_us = FOUNDERS_WAIT_US + 2 * self.timing.round_trip_us;
        let waits = cx.now_us < leader.sealed_us + wait_us;
        if waits && voters.iter().any(|voter| !holds(voter) && may_follow(voter)) {
            return None;
        }
        let is_eager = self.planted.is(ProtocolFault::EagerFounders);
        let founders: Vec<_> =
            voters.iter().copied().filter(|voter| holds(voter) || is_eager).collect();
        // A leader with a slow disk may be the only link between the others.
        let can_elect = founders.contains(&self.me) || self.can_serve(&founders, |_| true, cx);
        can_elect.then_some(Origin { index, term, founders })
    }

    /// Ends the protocol at this replica, which is of no use after that, and takes the log out. Its
    /// reads are refused.
    pub fn end(&mut self, effects: &mut Effects<Message>) -> GroupLog {
        self.step_down(effects);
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
        let first = log.begin(setup.generation, origin, cx.now_us, effects);
        let members = first.clone().unwrap_or_default();
        let setup = Setup { members: members.clone(), ..setup };
        let mut raft = Self::new(setup, timing, cx.now_us).expect("there is nothing to misread");
        raft.log = log.entries;
        raft.commit_index = log.commit_index;
        raft.configurations = Configurations::new(0, Members::default());
        if first.is_some() {
            raft.configurations.push(origin.index + 1, members);
            raft.commit_to(origin.index, effects);
        }
        raft.write_state(cx, effects);
        raft
    }
}

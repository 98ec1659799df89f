//! One replica of a group in either replication mode: Raft or chain.

use bytes::{Bytes, BytesMut};
use palisade_control::{Finding, RangeReport};
use palisade_map::{Placement, RangeDescriptor};
use palisade_replication::{
    Context, Departure, Effects, Entry, Members, Membership, Peers, Protocol, RecoveredGroup,
    Refusal, Revocation, SnapshotPart,
    chain::{self, Chain},
    raft::{self, Raft},
};
use palisade_txn::Batchable;
use palisade_wire::{
    Generation, Mode, NodeProblem, PeerAddress, RangeId, RangeStatus, Role, WireError,
};

use crate::{TestFault, config::ReplicaConfig, protocol::messages::PeerBody};
use running::Running;

/// A group whose replica is to be created.
#[derive(Debug)]
pub(crate) struct GroupSetup<'a> {
    pub(crate) descriptor: &'a RangeDescriptor,
    pub(crate) recovered: RecoveredGroup,
    pub(crate) departure: Option<Departure>,
    /// True if the replica may have been there when the cluster was created.
    pub(crate) is_first: bool,
    pub(crate) random_seed: u64,
    pub(crate) now_us: u64,
}

/// A replica of a group, by replication mode.
#[derive(Debug)]
pub(crate) enum Group {
    Raft(Running<Raft>),
    Chain(Running<Chain>),
}

/// Evaluates an expression with the running protocol of either mode.
macro_rules! either {
    ($group:expr, $running:ident => $call:expr) => {
        match $group {
            Group::Raft($running) => $call,
            Group::Chain($running) => $call,
        }
    };
}

mod running;
mod switch;

impl Group {
    /// Creates the replica of a group.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the recovered state cannot be decoded.
    pub(crate) fn new(setup: GroupSetup<'_>, config: ReplicaConfig) -> Result<Self, WireError> {
        let GroupSetup { descriptor, recovered, departure, is_first, random_seed, now_us } = setup;
        let me = config.me;
        let planted = config.planted.and_then(TestFault::of_protocol);
        let (range, membership) = (descriptor.range, membership(descriptor));
        // The log may have changed the mode since the range map that this shard starts with.
        let generation = descriptor.generation().max(recovered.generation());
        Ok(match descriptor.mode_in(generation) {
            Mode::Raft => {
                // A replica that was added later learns the members from its leader.
                let is_first = is_first && generation == Generation::default();
                let initial = is_first && membership.members.contains(&me);
                let members =
                    if initial { Members::of(membership.members) } else { Members::default() };
                let setup = raft::Setup {
                    range,
                    me,
                    members,
                    generation,
                    recovered,
                    departure,
                    random_seed,
                    planted,
                };
                let protocol = Raft::new(setup, config.raft_timing(), now_us)?;
                Self::Raft(Running::new(protocol, Effects::default()))
            }
            Mode::Chain => {
                let setup = chain::Setup { range, me, membership, recovered, random_seed, planted };
                let protocol = Chain::new(setup, config.chain_timing())?;
                Self::Chain(Running::new(protocol, Effects::default()))
            }
        })
    }

    pub(crate) fn tick(&mut self, cx: Context<'_>) {
        either!(self, running => running.tick(cx));
    }

    pub(crate) fn wants_ticks(&self, cx: Context<'_>) -> bool {
        either!(self, running => running.wants_ticks(cx))
    }

    /// Returns true if a message of this term or epoch belongs to the present generation. The
    /// replicas of another one have not heard yet that the range has changed its mode.
    pub(crate) fn is_current(&self, term: u64) -> bool {
        Generation::of(term) == Generation::of(self.term())
    }

    /// Handles a Raft message. Ignores it in chain mode.
    pub(crate) fn receive_raft(
        &mut self,
        from: PeerAddress,
        message: raft::Message,
        cx: Context<'_>,
    ) {
        if self.is_current(message.term)
            && let Self::Raft(running) = self
        {
            running.call(cx, |it, effects| it.receive(from, message, cx, effects));
        }
    }

    /// Handles a chain message. Ignores it in Raft mode.
    pub(crate) fn receive_chain(
        &mut self,
        from: PeerAddress,
        message: chain::Message,
        cx: Context<'_>,
    ) {
        if self.is_current(message.epoch)
            && let Self::Chain(running) = self
        {
            running.call(cx, |it, effects| it.receive(from, message, cx, effects));
        }
    }

    /// Handles a peer's revocation of its leadership or support.
    pub(crate) fn revoked(&mut self, from: PeerAddress, revocation: Revocation, cx: Context<'_>) {
        if !self.is_current(revocation.term) {
            return;
        }
        either!(self, running => {
            running.call(cx, |it, effects| it.revoked(from, revocation, cx, effects));
        });
    }

    /// Records that the shard's writes up to a number are durable. Returns true if
    /// [`Group::end_turn`] may have effects because of that.
    pub(crate) fn durable(&mut self, number: u64, cx: Context<'_>) -> bool {
        either!(self, running => running.call(cx, |it, effects| it.durable(number, cx, effects)));
        match self {
            Self::Raft(running) => !running.effects.is_empty(),
            // A member passes on what is stable.
            Self::Chain(_) => true,
        }
    }

    pub(crate) fn propose(
        &mut self,
        payload: Bytes,
        cx: Context<'_>,
    ) -> Result<(u64, u64), Refusal> {
        either!(self, running => running.call(cx, |it, effects| it.propose(payload, cx, effects)))
    }

    /// Like [`Group::propose`], for a command that may share its entry with those before and after
    /// it. `encode` appends its payload.
    #[inline]
    pub(crate) fn propose_in_batch(
        &mut self,
        command: Batchable<'_>,
        encode: impl FnOnce(&mut BytesMut),
        cx: Context<'_>,
    ) -> Result<(u64, u64), Refusal> {
        either!(self, running => running.propose_in_batch(command, encode, cx))
    }

    /// Proposes the open batch, so that [`Group::entry`] has all commands that were proposed.
    pub(crate) fn close_batch(&mut self, cx: Context<'_>) {
        either!(self, running => running.close_batch(cx));
    }

    /// Lets the entry that was just proposed wait for the next write, message or tick.
    pub(crate) fn defer_last_entry(&mut self) {
        either!(self, running => running.defer_last_entry());
    }

    /// Makes the deferred entries due, because a request may wait for them.
    pub(crate) fn send_deferred(&mut self) {
        either!(self, running => running.send_deferred());
    }

    /// Returns true if [`Group::end_turn`] has something to write.
    pub(crate) fn has_due_writes(&self) -> bool {
        either!(self, running => running.has_due_writes())
    }

    /// Requests a read of a key, at Raft's leader or any member of the chain. `is_dirty` returns
    /// true if an entry writes the key that is not known to be committed here.
    pub(crate) fn read_key(
        &mut self,
        token: u64,
        is_dirty: impl FnOnce(&Chain) -> bool,
    ) -> Result<(), Refusal> {
        match self {
            Self::Raft(running) => running.protocol.read(token, &mut running.effects),
            Self::Chain(Running { protocol, effects, .. }) => {
                let knows_all = matches!(protocol.role(), Role::Tail | Role::Single);
                if knows_all || protocol.is_ready() && is_dirty(protocol) {
                    protocol.read(token, effects)
                } else {
                    protocol.read_clean(token)
                }
            }
        }
    }

    /// Requests a read at the replica that sequences writes: Raft's leader or the chain's head.
    pub(crate) fn read_at_sequencer(&mut self, token: u64) -> Result<(), Refusal> {
        match self {
            Self::Raft(running) => running.protocol.read(token, &mut running.effects),
            Self::Chain(running) => running.protocol.read_at_head(token),
        }
    }

    /// Transfers the leadership of a Raft group. Chains refuse with `NotNow`.
    pub(crate) fn transfer(&mut self, to: PeerAddress, cx: Context<'_>) -> Result<(), Refusal> {
        // The next leader needs all entries.
        self.send_deferred();
        match self {
            Self::Raft(running) => running.call(cx, |it, effects| it.transfer(to, cx, effects)),
            Self::Chain(_) => Err(Refusal::NotNow),
        }
    }

    /// Returns the target of a pending transfer.
    #[inline]
    pub(crate) fn successor(&self) -> Option<PeerAddress> {
        match self {
            Self::Raft(running) => running.protocol.transfer_target(),
            Self::Chain(_) => None,
        }
    }

    /// Returns true in a Raft leader that steps down once its latest configuration is complete.
    pub(crate) fn is_outgoing_leader(&self, me: PeerAddress) -> bool {
        let Self::Raft(Running { protocol, .. }) = self else { return false };
        protocol.holds_proposals() && !protocol.members().voters.contains(&me)
    }

    /// Leader of a Raft group that moves: takes the next step towards its placement that removes
    /// none of the `keepers`.
    pub(crate) fn move_on(
        &mut self,
        descriptor: &RangeDescriptor,
        keepers: &[PeerAddress],
        cx: Context<'_>,
    ) {
        if let Self::Raft(running) = self
            && descriptor.is_moving
        {
            running.call(cx, |it, effects| it.move_to(&placed(descriptor), keepers, cx, effects));
        }
    }

    /// Returns true if this replica has a part in a change of the range's replicas or mode.
    pub(crate) fn is_changing(&self, descriptor: &RangeDescriptor) -> bool {
        match self {
            _ if descriptor.is_switching => true,
            Self::Raft(_) => descriptor.is_moving && self.orders_writes(),
            Self::Chain(_) => descriptor.is_tail_new || descriptor.surplus_member().is_some(),
        }
    }

    /// Sets whether this replica can't read all of its state. Another one then leads the group, or
    /// the chain goes on without this one.
    pub(crate) fn set_impaired(&mut self, is_impaired: bool) {
        either!(self, running => running.protocol.set_impaired(is_impaired));
    }

    /// Returns true if a snapshot can replace the state of this replica: it does not lead, and is
    /// no member of a chain.
    pub(crate) fn accepts_state(&self) -> bool {
        match self {
            Self::Raft(running) => !running.protocol.holds_proposals(),
            Self::Chain(running) => running.protocol.role() == Role::Learner,
        }
    }

    /// Returns true until another replica leads, or until this one has left its chain, if the
    /// others can go on.
    pub(crate) fn hands_over(&self, cx: Context<'_>) -> bool {
        either!(self, running => running.protocol.hands_over(cx))
    }

    /// Returns true if the group goes on without this replica, as `descriptor` says. A later
    /// placement may have added it again.
    pub(crate) fn has_left(&self, descriptor: &RangeDescriptor) -> bool {
        match self {
            // A halted replica may hold the only copy.
            _ if Generation::of(self.term()) > descriptor.generation() => false,
            Self::Raft(Running { protocol, .. }) => {
                let is_latest = protocol.members().epoch <= descriptor.epoch;
                !descriptor.is_moving && is_latest && protocol.role() != Role::Leader
            }
            Self::Chain(running) => running.protocol.membership().epoch <= descriptor.epoch,
        }
    }

    /// Returns what a later replica at this address must know, if this one is dropped.
    pub(crate) fn departure(&self) -> Departure {
        match self {
            Self::Raft(running) => running.protocol.departure(),
            Self::Chain(_) => Departure { term: self.epoch(), ..Departure::default() },
        }
    }

    /// Returns what the control plane should know about the range, or `None`.
    pub(crate) fn report(
        &self,
        descriptor: &RangeDescriptor,
        me: PeerAddress,
        cx: Context<'_>,
    ) -> Option<RangeReport> {
        let finding = match self {
            _ if let Some(origin) = self.next_origin(cx) => Some(Finding::IsSealed(origin)),
            Self::Raft(Running { protocol, .. }) => {
                let is_placed = descriptor.is_moving && protocol.has_members(&placed(descriptor));
                is_placed.then_some(Finding::IsPlaced)
            }
            Self::Chain(Running { protocol, .. }) => {
                let missing = protocol.missing(cx);
                // A member with a slow disk or link reports the complete tail first. Only then does
                // the tail count as a full copy, which lets the member leave.
                let works = |(member, problem): &(PeerAddress, NodeProblem)| {
                    *member == me || *problem == NodeProblem::SlowLink
                };
                let completes_tail = descriptor.is_tail_new
                    && protocol.completes_tail()
                    && missing.iter().all(works);
                if completes_tail {
                    Some(Finding::TailIsComplete)
                } else if !missing.is_empty() {
                    Some(Finding::Missing(missing))
                } else if protocol.role() == Role::Learner {
                    // A move goes on over slow links. It replaces the members next to them.
                    let avoids_tail = descriptor.is_in_place() && protocol.avoids_tail(cx);
                    let joins = descriptor.may_join(me) && protocol.may_join(cx) && !avoids_tail;
                    joins.then_some(Finding::MayJoin)
                } else if descriptor.is_tail_new {
                    None
                } else {
                    descriptor.surplus_member().map(|_| Finding::IsPlaced)
                }
            }
        }?;
        let epoch = if self.epoch() > 0 { self.epoch() } else { descriptor.epoch };
        Some(RangeReport { range: descriptor.range, epoch, finding })
    }

    pub(crate) fn snapshot_head(&self, index: u64) -> SnapshotPart {
        either!(self, running => running.protocol.snapshot_head(index))
    }

    /// Rewrites the protocol's durable state, unchanged, at the end of the log.
    pub(crate) fn write_state(&mut self, cx: Context<'_>) {
        either!(self, running => running.call(cx, |it, effects| it.write_state(cx, effects)));
    }

    /// Returns true if this part of another replica's snapshot may be written.
    pub(crate) fn accepts_snapshot(&self, part: &SnapshotPart) -> bool {
        either!(self, running => running.protocol.accepts_snapshot(part))
    }

    pub(crate) fn write_snapshot(
        &mut self,
        part: SnapshotPart,
        keep_bytes: usize,
        cx: Context<'_>,
    ) {
        either!(self, running => {
            running.call(cx, |it, effects| it.write_snapshot(part, keep_bytes, cx, effects));
        });
    }

    /// Records that a member has durably installed a snapshot up to `index`.
    pub(crate) fn snapshot_installed(&mut self, at: PeerAddress, index: u64, cx: Context<'_>) {
        if let Self::Raft(running) = self {
            running.call(cx, |it, effects| it.snapshot_installed(at, index, cx, effects));
        }
    }

    /// Returns how many bytes of payload are proposed here and not committed.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        either!(self, running => running.protocol.uncommitted_bytes() + running.batch().bytes())
    }

    /// Returns at most how many bytes the entries in memory take in the log.
    pub(crate) fn entries_bytes(&self) -> u64 {
        either!(self, running => running.protocol.entries_bytes())
    }

    pub(crate) fn has_surplus_entries(&self) -> bool {
        either!(self, running => running.protocol.has_surplus_entries())
    }

    /// Returns true if a removed member's log on disk holds entries that it has dropped.
    pub(crate) fn has_removed_entries(&self) -> bool {
        matches!(self, Self::Chain(running) if running.protocol.has_removed_entries())
    }

    pub(crate) fn orders_writes(&self) -> bool {
        either!(self, running => running.protocol.orders_writes())
    }

    pub(crate) fn holds_proposals(&self) -> bool {
        either!(self, running => running.protocol.holds_proposals())
    }

    pub(crate) fn install(&mut self, descriptor: &RangeDescriptor, cx: Context<'_>) {
        if let Self::Chain(running) = self {
            running.call(cx, |it, effects| it.install(membership(descriptor), cx, effects));
        }
    }

    /// Ends the turn and adds all effects since the last one to `out`. The writes among them are
    /// the shard's writes from `written + 1` on.
    pub(crate) fn end_turn(
        &mut self,
        range: RangeId,
        written: u64,
        cx: Context<'_>,
        out: &mut Effects<PeerBody>,
    ) {
        match self {
            Self::Raft(running) => {
                running.end_turn(written, cx, out, |message| PeerBody::Raft { range, message });
            }
            Self::Chain(running) => {
                running.end_turn(written, cx, out, |message| PeerBody::Chain { range, message });
            }
        }
    }

    /// Frees the memory that the group keeps for the effects of its next turn.
    pub(crate) fn shrink_effects(&mut self) {
        either!(self, running => running.shrink_to_fit());
    }

    /// Returns the number of the group's last write that is not durable, or 0.
    pub(crate) fn last_unsynced(&self) -> u64 {
        either!(self, running => running.protocol.last_unsynced())
    }

    pub(crate) fn role(&self) -> Role {
        either!(self, running => running.protocol.role())
    }

    /// Returns true if this replica is the leader, or the first member of its chain.
    pub(crate) fn leads(&self) -> bool {
        match self {
            Self::Raft(running) => running.protocol.holds_proposals(),
            Self::Chain(running) => matches!(running.protocol.role(), Role::Head | Role::Single),
        }
    }

    /// Returns the Raft term, or the chain epoch.
    pub(crate) fn term(&self) -> u64 {
        match self {
            Self::Raft(running) => running.protocol.term(),
            Self::Chain(running) => running.protocol.membership().epoch,
        }
    }

    /// Returns the chain's epoch; 0 in Raft mode.
    pub(crate) fn epoch(&self) -> u64 {
        match self {
            Self::Raft(_) => 0,
            Self::Chain(running) => running.protocol.membership().epoch,
        }
    }

    pub(crate) fn leader(&self) -> Option<PeerAddress> {
        match self {
            Self::Raft(running) => running.protocol.leader(),
            Self::Chain(running) => running.protocol.known_head(),
        }
    }

    /// Returns true for a member of a chain that has waited in vain for its repair.
    pub(crate) fn is_stalled(&self) -> bool {
        matches!(self, Self::Chain(running) if running.protocol.is_stalled())
    }

    pub(crate) fn is_ready(&self) -> bool {
        match self {
            // A candidate may still name the leader that it has lost.
            Self::Raft(running) => {
                running.protocol.leader().is_some() && self.role() != Role::Candidate
            }
            Self::Chain(running) => running.protocol.is_ready(),
        }
    }

    /// Returns true if no later leader of the group, or epoch of the chain, can have taken effect.
    pub(crate) fn is_leased(&self, cx: Context<'_>) -> bool {
        either!(self, running => running.protocol.is_leased(cx))
    }

    /// Returns when this replica was elected, on the monotonic clock. `None` if it does not lead,
    /// and in a chain.
    pub(crate) fn elected_us(&self) -> Option<u64> {
        match self {
            Self::Raft(running) => running.protocol.elected_us(),
            Self::Chain(_) => None,
        }
    }

    /// Returns the index of the entry that began the term, under the same conditions.
    pub(crate) fn term_begin_index(&self) -> Option<u64> {
        match self {
            Self::Raft(running) => running.protocol.term_begin_index(),
            Self::Chain(_) => None,
        }
    }

    /// Returns how many entries each follower may lack, and about how many bytes they take: all
    /// followers of a Raft leader, or the next member of a chain.
    pub(crate) fn follower_lags(&self) -> Vec<(PeerAddress, u64, u64)> {
        match self {
            Self::Raft(running) => running.protocol.follower_lags().collect(),
            Self::Chain(running) => running.protocol.successor_lag().into_iter().collect(),
        }
    }

    /// Returns the voters (or the members of the chain), and the learners.
    pub(crate) fn members(&self) -> (Vec<PeerAddress>, Vec<PeerAddress>) {
        match self {
            Self::Raft(running) => {
                let Members { voters, outgoing, learners, .. } = running.protocol.members();
                let mut all: Vec<_> = voters.iter().chain(outgoing).copied().collect();
                all.sort_unstable();
                all.dedup();
                (all, learners.clone())
            }
            Self::Chain(running) => (running.protocol.membership().members.clone(), Vec::new()),
        }
    }

    /// Returns the sets of voters of which a majority each decides; or all members of the chain.
    pub(crate) fn electorates(&self) -> Vec<Vec<PeerAddress>> {
        match self {
            Self::Raft(running) => {
                let Members { voters, outgoing, .. } = running.protocol.members();
                let both = [voters.clone(), outgoing.clone()];
                both.into_iter().filter(|half| !half.is_empty()).collect()
            }
            Self::Chain(running) => vec![running.protocol.membership().members.clone()],
        }
    }

    pub(crate) fn commit_index(&self) -> u64 {
        either!(self, running => running.protocol.commit_index())
    }

    pub(crate) fn first_index(&self) -> u64 {
        either!(self, running => running.protocol.first_index())
    }

    /// Returns the index of the last entry, or that of an open batch. [`Group::entry`] lacks that.
    pub(crate) fn last_index(&self) -> u64 {
        either!(self, it => it.protocol.last_index() + u64::from(!it.batch().is_empty()))
    }

    pub(crate) fn durable_index(&self) -> u64 {
        either!(self, running => running.protocol.durable_index())
    }

    pub(crate) fn entry(&self, index: u64) -> Option<&Entry> {
        either!(self, running => running.protocol.entry(index))
    }

    /// Returns true if the log has no entry of this term at this index. One that it has dropped
    /// from memory counts as present.
    pub(crate) fn lacks(&self, (index, term): (u64, u64)) -> bool {
        index > self.last_index() || self.entry(index).is_some_and(|entry| entry.term != term)
    }

    /// Returns true if the replica can serve, or follows one that can, as far as it knows: it hears
    /// its leader, or all members of its chain.
    fn serves(&self, descriptor: &RangeDescriptor, me: PeerAddress, peers: &Peers) -> bool {
        let is_wanted = descriptor.placement.replicas.contains(&me);
        let hears = |peer| peer == me || peers.is_heard(peer);
        let needed = match self {
            Self::Raft(_) => self.leader().into_iter().collect(),
            Self::Chain(_) => self.members().0,
        };
        let is_late = matches!((self, self.role()), (Self::Chain(_), Role::Learner)) && is_wanted;
        self.is_ready() && !is_late && needed.into_iter().all(hears)
    }

    pub(crate) fn status(
        &self,
        descriptor: &RangeDescriptor,
        me: PeerAddress,
        peers: &Peers,
    ) -> RangeStatus {
        RangeStatus {
            range: descriptor.range,
            mode: self.mode(),
            role: self.role(),
            term: self.term(),
            epoch: self.epoch().max(descriptor.epoch),
            last_index: self.last_index(),
            commit_index: self.commit_index(),
            // After a planned stop, the next node should wait until this one is a full copy again.
            ready: self.serves(descriptor, me, peers) && !descriptor.is_tail_new,
        }
    }
}

/// Returns the members that a Raft group should have.
fn placed(descriptor: &RangeDescriptor) -> Members {
    let Placement { replicas, learners } = descriptor.placement.clone();
    Members { epoch: descriptor.epoch, learners, ..Members::of(replicas) }
}

fn membership(descriptor: &RangeDescriptor) -> Membership {
    Membership { epoch: descriptor.epoch, members: descriptor.members.clone() }
}

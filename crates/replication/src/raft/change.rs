//! Changing the members (thesis §4): learners at once, voters by joint consensus.
//!
//! To replace a voter, add the new replica as a learner. Once it has caught up, propose it as a
//! voter in place of the old one. The leader writes the joint configuration, which applies from
//! when it is in a log. When it is committed, the leader writes the final configuration by itself.
//! A leader that is not a voter of the final configuration steps down once that is committed.

use palisade_wire::PeerAddress;

use super::{Message, Raft, RoleState, progress::Progress};
use crate::{
    Context, Effects, Entry, EntryKind, Members, ProtocolFault, Refusal, quorum::majority,
};

/// How far a learner may be behind the commit index to become a voter, in entries.
const MAX_BEHIND_ENTRIES: u64 = 1_000;

impl Raft {
    /// Leader: takes the next step towards `wanted`, which must not be joint. Adds new voters as
    /// learners first. Then grows the group if it is too small, replaces surplus voters one by one,
    /// and removes the rest. Call it at each tick until [`Raft::has_members`] returns true.
    /// The `keepers` among the voters and the learners stay as learners, so no majority needs them.
    pub fn move_to(
        &mut self,
        wanted: &Members,
        keepers: &[PeerAddress],
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        let current = self.members().clone();
        if current.epoch == wanted.epoch && current.has_same_replicas(wanted) {
            return;
        }
        let kept = keepers.iter().filter(|keeper| current.contains(**keeper));
        let with_voters = |voters: Vec<PeerAddress>| {
            let mut learners = wanted.all();
            learners.extend(kept.clone().filter(|keeper| !wanted.contains(**keeper)));
            learners.retain(|replica| !voters.contains(replica));
            Members { voters, learners, ..wanted.clone() }
        };
        let new = wanted.voters.iter().filter(|voter| !current.voters.contains(voter));
        if !new.clone().all(|voter| current.contains(*voter)) {
            let next = with_voters(current.voters.clone());
            if !current.has_same_replicas(&next) {
                let _ = self.change_members(next, cx, effects);
            }
            return;
        }
        let mut steps = Vec::new();
        let missing = wanted.voters.len().saturating_sub(current.voters.len());
        if missing > 0 {
            // A voter that is down must not keep the others from being counted.
            let there = new.filter(|voter| cx.peers.is_heard(**voter)).take(missing);
            steps.push(with_voters(current.voters.iter().chain(there).copied().collect()));
        } else {
            // Those that are lost leave first, and this leader last.
            let surplus = current.voters.iter().filter(|voter| !wanted.voters.contains(voter));
            let leaves =
                surplus.min_by_key(|voter| (**voter == self.me, cx.peers.is_heard(**voter)));
            steps.extend(new.filter_map(|voter| {
                let mut voters = current.voters.clone();
                *voters.iter_mut().find(|other| Some(&**other) == leaves)? = *voter;
                Some(with_voters(voters))
            }));
            if steps.is_empty() {
                steps.push(with_voters(wanted.voters.clone()));
            }
        }
        steps.retain(|next| next.epoch > current.epoch || !current.has_same_replicas(next));
        // Refused until the new voter has caught up, and at replicas that do not lead.
        let _ = steps.into_iter().find_map(|next| self.change_members(next, cx, effects).ok());
    }

    /// Returns true if this replica leads, and a configuration is committed as the latest one.
    pub fn has_members(&self, wanted: &Members) -> bool {
        let current = self.members();
        matches!(self.role, RoleState::Leader(_))
            && self.configurations.index() <= self.commit_index
            && current.epoch == wanted.epoch
            && current.has_same_replicas(wanted)
    }

    /// Makes the given replicas the voters and learners. A change of the voters takes a second
    /// entry, which the leader appends by itself.
    ///
    /// # Errors
    ///
    /// - [`Refusal::NotServing`] if this replica does not lead; retryable.
    /// - [`Refusal::NotNow`], which is retryable, in these cases:
    ///   - A change, a transfer or a seal is pending, or no entry of this term is committed.
    ///   - A new voter is not a learner that holds the current configuration, and is within 1,000
    ///     entries and about 8 MiB of the commit index.
    ///   - No majority of the new voters exchanges heartbeats with this leader, and with each other
    ///     if it leaves. A follower that is about to stop does not count. If the group shrinks,
    ///     neither does one that lags by more than that distance.
    /// - [`Refusal::NotNow`] at each attempt for a list that is joint, is of an earlier epoch, or
    ///   has no voter, a duplicate or more than 64 replicas.
    pub fn change_members(
        &mut self,
        mut target: Members,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) -> Result<(), Refusal> {
        let hint = self.leader();
        let RoleState::Leader(leader) = &self.role else {
            return Err(Refusal::NotServing { hint });
        };
        let current = self.members();
        let under_way = current.is_joint() || self.configurations.index() > self.commit_index;
        // Until an entry of this term is committed, a configuration of an earlier term may still be
        // undone while this change builds on it (a variant of the single-server bug of 2015).
        let settled = self.commit_index >= leader.first_index;
        // A new voter must hold the current configuration. Its epoch keeps the shard from dropping
        // the replica because of an earlier placement.
        let configuration_index = self.configurations.index().max(1);
        let match_index = |peer| leader.progress.get(&peer).map_or(0, |p| p.match_index);
        let lag_entries = self.log.short_lag_entries(MAX_BEHIND_ENTRIES);
        let is_close = |peer| match_index(peer) + lag_entries >= self.commit_index;
        let caught_up = |peer| is_close(peer) && match_index(peer) >= configuration_index;
        let ready = target.voters.iter().all(|voter| {
            current.voters.contains(voter) || current.learners.contains(voter) && caught_up(*voter)
        });
        // A group that shrinks to voters that lag would commit nothing until they have caught up.
        let shrinks = target.voters.len() < current.voters.len();
        let can_go_on = self.can_serve(&target.voters, |voter| !shrinks || is_close(voter), cx);
        let is_later = target.epoch >= current.epoch && !target.is_joint();
        let allowed = target.is_sound() && is_later && ready && can_go_on && settled;
        if !allowed || under_way || leader.transfer.is_some() || self.seal_at().is_some() {
            return Err(Refusal::NotNow);
        }
        let same_voters = target.voters.len() == current.voters.len()
            && target.voters.iter().all(|voter| current.voters.contains(voter));
        if !same_voters && !self.planted.is(ProtocolFault::NoJointConsensus) {
            target.outgoing.clone_from(&current.voters);
        }
        self.append_members(&target, cx, effects);
        Ok(())
    }

    /// Leader: returns true if a majority of `voters` can serve. This replica always can. Any other
    /// voter must be fit, not about to stop, and linked to it. If this replica is none of the
    /// voters, they must also be linked to each other, or they might elect no successor.
    pub(super) fn can_serve(
        &self,
        voters: &[PeerAddress],
        is_fit: impl Fn(PeerAddress) -> bool,
        cx: Context<'_>,
    ) -> bool {
        let hears = |peer, other: PeerAddress| cx.peers.reports_hearing(peer, other.node);
        let can_follow = |&it: &PeerAddress| {
            it == self.me || cx.peers.may_take_over(it) && hears(it, self.me) && is_fit(it)
        };
        let (able, needed) = (voters.iter().copied().filter(can_follow), majority(voters.len()));
        if voters.contains(&self.me) {
            return able.count() >= needed;
        }
        // The search is greedy. If it misses a clique among many cuts, the change only waits.
        able.clone().any(|first| {
            let mut clique = vec![first];
            for voter in able.clone().filter(|voter| *voter != first) {
                if clique.iter().all(|&other| hears(voter, other) && hears(other, voter)) {
                    clique.push(voter);
                }
            }
            clique.len() >= needed
        })
    }

    fn append_members(
        &mut self,
        members: &Members,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        let (index, term) = (self.log.last_index() + 1, self.term);
        let (kind, payload) = (EntryKind::Members, members.to_bytes());
        self.append(Entry { index, term, kind, payload }, cx.now_us, effects);
    }

    /// Leader: acts on a committed configuration. Completes a joint one, or steps down if it is
    /// final and this replica is not a voter in it.
    pub(super) fn settle_members(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        let RoleState::Leader(_) = self.role else { return };
        if self.configurations.index() > self.commit_index {
            return;
        }
        if self.members().is_joint() {
            let mut last = self.members().clone();
            last.outgoing.clear();
            self.append_members(&last, cx, effects);
        } else if !self.is_voter() {
            self.step_down(effects);
        }
    }

    /// Leader: adopts the latest configuration. Starts replication to new members, and ends it to
    /// removed ones.
    pub(super) fn members_changed(&mut self) {
        let peers = self.peers();
        let last_index = self.log.last_index();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.progress.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            leader.progress.entry(peer).or_insert_with(|| Box::new(Progress::new(last_index)));
        }
    }
}

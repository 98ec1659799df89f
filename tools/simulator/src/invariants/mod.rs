//! The invariants, checked after every turn of every shard: one per file.

mod admission;
mod chain_prefix;
mod clock_order;
mod commit_forms;
mod counters;
mod deadlines;
mod durability;
mod durable_children;
mod election_safety;
mod expiry;
mod external_consistency;
mod inherited_rows;
mod leader_completeness;
mod lease_exclusivity;
mod leftovers;
mod log_matching;
mod lost_majority;
mod monotone;
mod observation;
mod one_range_per_key;
mod own_term_commits;
mod pairs;
mod policies;
mod replica_counts;
mod retired_replicas;
mod seal_order;
mod staged_chunks;
mod state_machine_safety;
mod stored_tables;
mod transactions;
mod versions;
mod watches;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use palisade_clock::Now;
use palisade_replication::EntryKind;
use palisade_shard::{ReplicaView, Shard};
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId, Role};

use crate::Parameters;
pub(crate) use admission::Admission;
use chain_prefix::ChainPrefix;
pub(crate) use clock_order::ClockOrder;
pub(crate) use commit_forms::CommitForms;
pub(crate) use counters::Counter;
pub(crate) use deadlines::{Deadlines, EXACT_KEYS, Sighting};
use durability::Durability;
use durable_children::DurableChildren;
use election_safety::ElectionSafety;
pub(crate) use expiry::{EXPIRING_PREFIX, Expiries, Holding};
pub(crate) use external_consistency::ExternalConsistency;
pub(crate) use inherited_rows::InheritedRows;
use leader_completeness::LeaderCompleteness;
use lease_exclusivity::LeaseExclusivity;
pub(crate) use leftovers::Leftovers;
use log_matching::LogMatching;
use monotone::Monotone;
use observation::{Committed, Log, Observation, is_local};
use one_range_per_key::OneRangePerKey;
use own_term_commits::OwnTermCommits;
pub(crate) use pairs::Pairs;
pub(crate) use policies::Policies;
pub(crate) use replica_counts::ReplicaCounts;
use retired_replicas::RetiredReplicas;
use seal_order::SealOrder;
use staged_chunks::StagedChunks;
use state_machine_safety::StateMachineSafety;
pub(crate) use stored_tables::StoredTables;
pub(crate) use transactions::{Seen, Transactions};
pub(crate) use versions::Versions;
pub(crate) use watches::Watches;

pub(crate) const LOG_ROOM: &str = "a log keeps room for what must be written";
pub(crate) const RETENTION: &str = "versions within the retention can be read";
pub(crate) const WHOLE_LOG: &str = "a log that is whole is accepted";

/// An invariant that was violated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// The observation that contradicts it.
    pub detail: String,
}

impl Violation {
    /// Returns true if the violation would end a process, or keep it from starting.
    pub(crate) fn stops_a_node(&self) -> bool {
        [LOG_ROOM, WHOLE_LOG].contains(&self.invariant)
    }
}

#[derive(Debug)]
pub(crate) struct Invariants {
    seen: BTreeMap<RangeId, BTreeMap<PeerAddress, Observation>>,
    /// The ranges that have a replica at each shard.
    replicas: BTreeMap<PeerAddress, Vec<RangeId>>,
    /// Replicas that were dropped because their ranges have moved away, each with its last term or
    /// epoch.
    dropped: BTreeMap<(RangeId, PeerAddress), u64>,
    committed: BTreeMap<RangeId, Committed>,
    lost: BTreeSet<NodeId>,
    /// The nodes that a recovery has removed. They are not checked.
    pub(crate) fenced: BTreeSet<NodeId>,
    /// The lowest id that is not in the first map.
    first_child: RangeId,
    owners: OneRangePerKey,
    pending_children: DurableChildren,
    seals: SealOrder,
    retired: RetiredReplicas,
    elections: ElectionSafety,
    leases: LeaseExclusivity,
    matching: LogMatching,
    state_machines: StateMachineSafety,
    pub(crate) versions: Versions,
    pub(crate) forms: CommitForms,
    pub(crate) chunks: StagedChunks,
    pub(crate) clocks: ClockOrder,
    pub(crate) policies: Policies,
}

impl Invariants {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        Self {
            seen: BTreeMap::new(),
            replicas: BTreeMap::new(),
            dropped: BTreeMap::new(),
            committed: BTreeMap::new(),
            lost: BTreeSet::new(),
            fenced: BTreeSet::new(),
            first_child: parameters.shape().range_map().layout().next_id(),
            owners: OneRangePerKey::default(),
            pending_children: DurableChildren::default(),
            seals: SealOrder::default(),
            retired: RetiredReplicas::default(),
            elections: ElectionSafety::default(),
            leases: LeaseExclusivity::default(),
            matching: LogMatching::default(),
            state_machines: StateMachineSafety::default(),
            versions: Versions::default(),
            forms: CommitForms::new(parameters.first_version),
            chunks: StagedChunks::default(),
            clocks: ClockOrder::default(),
            policies: Policies::default(),
        }
    }

    /// Checks every replica of a shard after a turn.
    pub(crate) fn after_turn(
        &mut self,
        at: PeerAddress,
        shard: &Shard,
        now: Now,
    ) -> Result<(), Violation> {
        if self.fenced.contains(&at.node) {
            return Ok(());
        }
        let known = self.replicas.entry(at).or_default();
        if !known.iter().copied().eq(shard.views().map(|view| view.range())) {
            *known = shard.views().map(|view| view.range()).collect();
            for (range, replicas) in &mut self.seen {
                if shard.view(*range).is_none()
                    && let Some(seen) = replicas.remove(&at)
                {
                    self.dropped.insert((*range, at), seen.term);
                    if shard.range_map().is_retired(*range) {
                        self.retired.note(&seen);
                    }
                }
            }
        }
        for view in shard.views() {
            if view.range() >= self.first_child {
                named(
                    DurableChildren::NAME,
                    self.pending_children.check(at, &view, shard.range_map()),
                )?;
            }
            self.look_at(at, &view)?;
            if shard.is_leased(view.range(), now) {
                let exclusive = self.leases.check(view.range(), at, view.term());
                named(LeaseExclusivity::NAME, exclusive)?;
                named(OneRangePerKey::NAME, self.owners.check(view.range(), at, "has a lease"))?;
            }
        }
        named(SealOrder::NAME, self.seals.check(at, shard))
    }

    /// Checks the policy of a shard after a turn at the true time `now_us`.
    pub(crate) fn check_policy(
        &mut self,
        (at, shard): (PeerAddress, &Shard),
        now: Now,
        now_us: u64,
    ) -> Result<(), Violation> {
        let has_model = self.fenced.is_empty();
        if has_model && let Some(control) = shard.view(RangeId::CONTROL) {
            self.policies.follow(&control, now_us);
        }
        let Some(policy) = shard.policy(now.monotonic_us) else { return Ok(()) };
        if has_model {
            named(Policies::COMMITTED, self.policies.check_committed(at, policy))?;
            named(Policies::RECENT, self.policies.check_recent(at, policy.number(), now_us))?;
        }
        named(Policies::ORDERED, self.policies.check_order(at, policy.number()))
    }

    /// Checks what a shard has replayed at its start, and compares later changes with it.
    pub(crate) fn after_start(&mut self, at: PeerAddress, shard: &Shard) -> Result<(), Violation> {
        for view in shard.views() {
            let range = view.range();
            let committed = self.committed.entry(range).or_default();
            let mut log = Log::new();
            log.refresh(&view, committed, range >= self.first_child);
            let before = self.seen.entry(range).or_default();
            if let Some(known) = before.get_mut(&at) {
                // A replica that has left its chain does not know which entries are committed, and
                // drops all of them.
                let has_left = view.mode() == Mode::Chain && view.role() == Role::Learner;
                if !has_left {
                    named(Durability::NAME, Durability.check_restart(known, &log))?;
                }
                known.log = log;
                known.durable_index = view.durable_index();
            }
        }
        Ok(())
    }

    /// Records that a node has crashed: its replicas keep the entries known to be durable.
    pub(crate) fn after_crash(&mut self, node: NodeId) {
        self.pending_children.forget(node);
        if !self.fenced.is_empty() {
            self.policies.forget_trusted();
        }
        for replicas in self.seen.values_mut() {
            for (_, seen) in replicas.iter_mut().filter(|(at, _)| at.node == node) {
                seen.log.truncate(seen.durable_index);
                seen.is_running = false;
            }
        }
    }

    /// Records that a node has lost its logs: its observations are dropped, and [`Durability`]
    /// counts it as a holder of every entry.
    pub(crate) fn after_loss(&mut self, node: NodeId) {
        self.lost.insert(node);
        self.retired.forget(node);
        for replicas in self.seen.values_mut() {
            replicas.retain(|at, _| at.node != node);
        }
    }

    fn look_at(&mut self, at: PeerAddress, view: &ReplicaView<'_>) -> Result<(), Violation> {
        let range = view.range();
        let is_child = range >= self.first_child;
        if is_local(view.term(), is_child) {
            return Ok(());
        }
        let replicas = self.seen.entry(range).or_default();
        if replicas.get(&at).is_some_and(|before| !has_changed(before, view)) {
            return Ok(());
        }
        named(StagedChunks::NAME, self.chunks.check(at, view))?;
        let mut before = replicas.remove(&at);
        let committed = self.committed.entry(range).or_default();
        let mut log = before.as_mut().map_or_else(Log::new, |b| std::mem::take(&mut b.log));
        let before = before.as_ref();
        let fresh = log.refresh(view, committed, is_child);
        let next = view.entry(view.commit_index() + 1);
        let seen = Observation {
            at,
            range,
            mode: view.mode(),
            role: view.role(),
            term: view.term(),
            epoch: view.epoch(),
            is_ready: view.is_ready(),
            is_before_seal: next.is_some_and(|entry| entry.kind == EntryKind::Seal),
            commit_index: view.commit_index(),
            applied_index: view.applied_index(),
            durable_index: view.durable_index(),
            digest: view.digest(),
            is_pending_child: view.is_pending_child(),
            electorates: view.electorates(),
            log,
            fresh,
            is_running: true,
        };
        let from = before.filter(|before| before.is_running).map_or(0, |b| b.commit_index);
        let others = |peer: PeerAddress| replicas.get(&peer);
        let completeness = LeaderCompleteness.check(before, &seen, committed);
        named(RetiredReplicas::NAME, self.retired.check(&seen))?;
        named(Monotone::NAME, Monotone.check(before, &seen))?;
        named(OwnTermCommits::NAME, OwnTermCommits.check(before, &seen))?;
        named(ElectionSafety::NAME, self.elections.check(&seen))?;
        self.leases.note(&seen);
        named(LogMatching::NAME, self.matching.check(&seen))?;
        named(LeaderCompleteness::NAME, completeness)?;
        let may_have_held = |voter: PeerAddress| {
            let dropped_in = self.dropped.get(&(range, voter));
            self.lost.contains(&voter.node) || dropped_in.is_some_and(|term| seen.term <= *term)
        };
        if !seen.log.mark(seen.commit_index).is_some_and(|(term, _)| is_local(term, is_child)) {
            let durable = Durability.check(before, &seen, committed, may_have_held, others);
            named(Durability::NAME, durable)?;
        }
        if matches!(seen.role, Role::Leader | Role::Head | Role::Single) {
            self.owners.note(range, || view.bounds());
        }
        named(OneRangePerKey::NAME, self.owners.check_commits(at, view))?;
        named(ChainPrefix::NAME, ChainPrefix.check(&seen, others))?;
        let safe = self.state_machines.check(from, &seen, committed);
        named(StateMachineSafety::NAME, safe)?;
        replicas.insert(at, seen);
        Ok(())
    }

    pub(crate) fn elections(&self) -> u64 {
        self.elections.elections()
    }
}

fn has_changed(before: &Observation, view: &ReplicaView<'_>) -> bool {
    let last = view.last_index();
    let last_term = |mark: Option<(u64, Option<u32>)>| mark.map(|(term, _)| term);
    !before.is_running
        || before.term != view.term()
        || before.role != view.role()
        || before.epoch != view.epoch()
        || before.is_ready != view.is_ready()
        || before.commit_index != view.commit_index()
        || before.applied_index != view.applied_index()
        || before.durable_index != view.durable_index()
        || before.log.last() != last
        || before.log.base() + 1 != view.first_index()
        || last_term(before.log.mark(last)) != view.entry(last).map(|entry| entry.term)
}

pub(crate) fn named(invariant: &'static str, checked: Result<(), String>) -> Result<(), Violation> {
    checked.map_err(|detail| Violation { invariant, detail })
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

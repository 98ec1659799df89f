//! A model of a cluster whose ranges split and merge, and whose nodes check the rights of one user.

use palisade_access::{KeySet, Rights};
use palisade_map::{MapJournal, MapUpdate, Parent, RangeMap, TopologyPart, UserView, ViewCopies};
use palisade_wire::{Basis, Write};

use super::*;

/// The replicated state. Every node serves every range.
pub(super) struct Model {
    map: RangeMap,
    updates: Vec<MapUpdate>,
    /// The outcomes that each range remembers.
    outcomes: BTreeMap<RangeId, BTreeMap<TxnId, Outcome>>,
    chunks: BTreeMap<(TxnId, RangeId, u16), Commit>,
    nodes: Vec<Node>,
    /// All writes that have taken effect.
    pub(super) applied: Vec<Write>,
}

/// The state in which nodes may differ.
struct Node {
    rights: Rights,
    map: RangeMap,
    journal: MapJournal,
    /// The number of updates that its map has.
    installed: usize,
}

impl Model {
    pub(super) fn new(map: RangeMap) -> Self {
        let node = |_| Node {
            rights: Rights::client(),
            map: map.clone(),
            journal: MapJournal::default(),
            installed: 0,
        };
        let (updates, outcomes, chunks, applied) = Default::default();
        Self { nodes: (0..3).map(node).collect(), map, updates, outcomes, chunks, applied }
    }

    /// Sets the keys that a node grants. Returns true if they have changed.
    pub(super) fn grant(&mut self, at: PeerAddress, keys: &KeySet) -> bool {
        let rights = Rights { read: keys.clone(), write: keys.clone(), administers: false };
        mem::replace(&mut self.nodes[usize::from(at.node.0)].rights, rights).read != *keys
    }

    /// Brings the map of a node up to date.
    pub(super) fn catch_up(&mut self, at: PeerAddress) {
        let Node { map, journal, installed, .. } = &mut self.nodes[usize::from(at.node.0)];
        self.updates[*installed..].iter().for_each(|update| journal.install(map, update));
        *installed = self.updates.len();
    }

    /// Splits at a key, or merges the two ranges that meet there.
    pub(super) fn toggle_bound(&mut self, key: &[u8]) {
        let ranges = [self.map.find_before(Some(key)), self.map.find(key)];
        let ranges = ranges.map(|it| Parent { range: it.range, version: it.version });
        let (Parent { range, version }, shard) = (ranges[0], ShardId(0));
        let change = if ranges[0] == ranges[1] {
            Change::Split { range, version, key: key.into(), shards: [shard; 2], is_chosen: false }
        } else {
            Change::Merge { ranges, shard }
        };
        let plan = self.map.layout().next_id();
        let succeed = Change::Succeed { plan, seal_index: 1, leader: NodeId(0) };
        for change in [change, Change::SealPlan(plan), succeed] {
            self.updates.push(self.map.apply(&change).unwrap());
        }
        let inherited: BTreeMap<_, _> =
            ranges.iter().filter_map(|it| self.outcomes.remove(&it.range)).flatten().collect();
        let children = (plan.0..self.map.layout().next_id().0).map(RangeId);
        self.outcomes.extend(children.map(|range| (range, inherited.clone())));
    }

    pub(super) fn serve(&mut self, at: PeerAddress, request: &Request) -> Outcome {
        let Node { rights, map, journal, .. } = &mut self.nodes[usize::from(at.node.0)];
        if rights.check(request).is_err() {
            return Outcome::Rejected(Rejection::NotPermitted);
        }
        let Operation::MapPart(query) = request.operation else {
            return self.serve_range(&request.operation).unwrap_or_else(Outcome::Rejected);
        };
        let part =
            TopologyPart { nodes: Vec::new(), now_ts: None, reply: journal.answer(map, query) };
        let response = Response { request_id: 0, outcome: Outcome::MapPart(part.to_bytes()) };
        let conceal = |view: UserView| view.conceal(&response, map, &mut ViewCopies::default());
        UserView::of(rights).and_then(conceal).unwrap_or(response).outcome
    }

    fn serve_range(&mut self, operation: &Operation) -> Result<Outcome, Rejection> {
        let Some(range) = operation.range() else { return Ok(Outcome::Kept) };
        let known = self.map.get(range).ok_or(Rejection::NotHere)?;
        match operation {
            Operation::Get { key, .. } if known.holds(key) => Ok(Outcome::Value {
                basis: Basis::Latest,
                version_ts: Timestamp::ZERO,
                value: None,
            }),
            Operation::Stage { request, .. } if known.holds_all_of(&request.writes) => {
                self.chunks.insert((request.txn, range, request.number), request.writes.clone());
                Ok(Outcome::Kept)
            }
            Operation::Commit { request, .. } if known.holds_all_of(&request.commit) => {
                Ok(self.commit(request.txn, &[(range, &request.commit)]))
            }
            Operation::CommitDistributed { request, participants, .. }
                if known.holds_all_of(&request.commit) =>
            {
                let mut parts = vec![(range, &request.commit)];
                parts.extend(participants.iter().map(|part| (part.range, &part.commit)));
                Ok(self.commit(request.txn, &parts))
            }
            Operation::FindOutcome { txn, .. } => {
                self.outcomes.entry(range).or_default().get(txn).cloned().ok_or(Rejection::Aborted)
            }
            Operation::Discard { .. } => Ok(Outcome::RolledBack),
            _ => Err(Rejection::WrongRange),
        }
    }

    /// Decides a commit once. The first part is that of the coordinator.
    fn commit(&mut self, txn: TxnId, parts: &[(RangeId, &Commit)]) -> Outcome {
        let outcomes = self.outcomes.entry(parts[0].0).or_default();
        if let Some(outcome) = outcomes.get(&txn) {
            return outcome.clone();
        }
        let is_held = |(range, part): &(_, &Commit)| {
            self.map.get(*range).is_some_and(|known| known.holds_all_of(part))
        };
        if !parts.iter().all(is_held) {
            // Only the first answer has the vote of the participant.
            outcomes.insert(txn, Outcome::Rejected(Rejection::Aborted));
            return Outcome::Rejected(Rejection::WrongRange);
        }
        for &(range, part) in parts {
            let chunks = (0..part.staged_chunks).map(|number| &self.chunks[&(txn, range, number)]);
            self.applied.extend(chunks.chain([part]).flat_map(|it| it.writes.clone()));
        }
        outcomes.insert(txn, committed());
        committed()
    }
}

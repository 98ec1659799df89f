//! The client's view of the cluster: the ranges, the connections, and the replica that serves each
//! range.
//!
//! The view may be outdated. A wrong replica rejects the request, and its hint corrects the view.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_map::{NodeAddress, RangeDescriptor, Topology};
use palisade_wire::{
    Commit, LockToken, Mode, PeerAddress, RangeId, RangeIds, ReadItem, ReadTarget, ShardId, Span,
    Write, is_system_key,
};
use smallvec::SmallVec;

use super::{fault::RouterFault, heirs::Heirs, links::Links, popularity::Popularity};
use crate::calls::{Call, ScanSpan};

/// Requests in flight at a replica from which on further reads go to another one.
const BATCH: u64 = 64;

/// 2^64 divided by the golden ratio. Its multiples spread neighbouring numbers.
const FIBONACCI_HASH: u64 = 0x9E37_79B9_7F4A_7C15;

#[derive(Debug)]
pub(super) struct Routes {
    pub(super) topology: Topology,
    /// All shards of the cluster.
    pub(super) shards: Vec<PeerAddress>,
    pub(super) links: Links,
    /// The replica that sequences the writes of each range: the last hint, or the next member to
    /// try.
    serving: BTreeMap<RangeId, PeerAddress>,
    /// The replica of each range to which the last read went that any replica may serve.
    reading: BTreeMap<RangeId, PeerAddress>,
    /// The shards whose last connection was a tunnel.
    pub(super) tunnels: BTreeSet<PeerAddress>,
    pub(super) popularity: Popularity,
    pub(super) heirs: Heirs,
    pub(super) random: fastrand::Rng,
    pub(super) planted: Planted<RouterFault>,
}

impl Routes {
    pub(super) fn new(topology: Topology, random: fastrand::Rng) -> Self {
        let shards = topology.nodes.iter().flat_map(shards_of);
        let (shards, links) = (shards.collect(), Links::default());
        let (serving, reading) = (BTreeMap::new(), BTreeMap::new());
        let (tunnels, planted) = (BTreeSet::new(), Planted::default());
        let (popularity, heirs) = (Popularity::new(), Heirs::default());
        Self {
            topology,
            shards,
            links,
            serving,
            reading,
            tunnels,
            popularity,
            heirs,
            random,
            planted,
        }
    }

    /// Takes in the nodes that a shard lists, and forgets those that the range map has removed.
    /// Returns the new shards.
    pub(super) fn learn_nodes(&mut self, listed: Vec<NodeAddress>) -> Vec<PeerAddress> {
        let Topology { nodes, ranges, .. } = &mut self.topology;
        let is_removed = |node| ranges.node(node).is_some_and(|known| known.is_removed);
        nodes.retain(|known| !is_removed(known.node));
        // After a recovery, removed nodes may serve old data.
        for hints in [&mut self.serving, &mut self.reading] {
            hints.retain(|_, at| !is_removed(at.node));
        }
        let mut added = Vec::new();
        for node in listed.into_iter().filter(|node| !is_removed(node.node)) {
            let Some(known) = nodes.iter_mut().find(|known| known.node == node.node) else {
                added.extend(shards_of(&node));
                nodes.push(node);
                continue;
            };
            // Nodes may list different addresses for a node. One that works is kept.
            let is_connected =
                shards_of(known).any(|at| self.links.is_open(at) && !self.tunnels.contains(&at));
            let (before, count) = (known.client.len(), node.client.len());
            // A shard may list a node before it has learned its size.
            let has_size = || ranges.shards_of(node.node).map(usize::from) == Some(count);
            let is_replaced = if count == before { !is_connected } else { has_size() };
            if is_replaced {
                added.extend(shards_of(&node).skip(before));
                *known = node;
            }
        }
        self.shards = nodes.iter().flat_map(shards_of).collect();
        added
    }

    /// Returns true if the map has a range. Choosing a replica of any other range panics.
    pub(super) fn is_live(&self, range: RangeId) -> bool {
        self.topology.ranges.get(range).is_some()
    }

    /// Returns true if the map has the ranges of all tokens.
    pub(super) fn are_live(&self, tokens: &[LockToken]) -> bool {
        tokens.iter().all(|token| self.is_live(token.range))
    }

    /// Drops the routes of retired ranges.
    pub(super) fn forget_retired(&mut self) {
        for hints in [&mut self.serving, &mut self.reading] {
            hints.retain(|range, _| self.topology.ranges.get(*range).is_some());
        }
        self.heirs.prune(&self.topology.ranges);
    }

    /// Returns a random shard that is connected.
    pub(super) fn random_open_shard(&mut self) -> Option<PeerAddress> {
        self.random.choice(self.links.shards().collect::<Vec<_>>())
    }

    /// Returns the range that serves a call. `None` for calls of one shard.
    pub(super) fn range_for(&self, call: &Call) -> Option<RangeId> {
        match call {
            Call::Get { key, .. } => Some(self.range_of(key)),
            Call::ReadMany { items, .. } => items.first().map(|item| self.range_of_item(item)),
            Call::Scan { span, .. }
            | Call::WideScan { span, .. }
            | Call::AwaitChanges { span, .. } => Some(self.range_of_page(span)),
            Call::RunProgram { span, .. } => Some(self.range_of_page(&span.span)),
            Call::Release { range, .. }
            | Call::KeepLocks { range, .. }
            | Call::ChangeLocks { range, .. }
            | Call::MarkRestore { range, .. }
            | Call::ChangeFeed { range, .. }
            | Call::Stage { range, .. }
            | Call::Discard { range, .. }
            | Call::Transfer { range, .. } => Some(*range),
            Call::Control(_) | Call::Policy(_) | Call::ConfirmTopology => Some(RangeId::CONTROL),
            // The router names a commit with its range, and makes several calls of a rollback.
            Call::Commit { .. } | Call::Rollback(_) | Call::Withdraw(..) => None,
            Call::Topology | Call::FetchTopology | Call::RangeBounds(_) | Call::Versions => None,
            Call::Identity(_)
            | Call::Status(_)
            | Call::Compact { .. }
            | Call::LockWaits(_)
            | Call::SqlSessions(..) => None,
            Call::Bound(_, call) => self.range_for(call),
        }
    }

    /// Returns the range that holds the next page of a span.
    pub(super) fn range_of_page(&self, span: &ScanSpan) -> RangeId {
        if span.backward {
            self.topology.ranges.find_before(span.end.as_deref()).range
        } else {
            self.range_of(&span.begin)
        }
    }

    /// Returns the range that holds the key or the page of an item.
    pub(super) fn range_of_item(&self, item: &ReadItem) -> RangeId {
        match &item.target {
            ReadTarget::Page { span, backward: true, .. } => {
                self.topology.ranges.find_before(span.end.as_deref()).range
            }
            target => self.range_of(target.first_key()),
        }
    }

    /// Returns the key at which a scan leaves its first range, or `None` if it ends there.
    pub(super) fn next_bound(&self, span: &ScanSpan) -> Option<Bytes> {
        let later = self.topology.ranges.overlapping(&span.begin, span.end.as_deref()).get(1..)?;
        let above = if span.backward { later.last() } else { later.first() };
        Some(Bytes::copy_from_slice(&above?.start))
    }

    /// Returns the range that holds a key.
    pub(super) fn range_of(&self, key: &[u8]) -> RangeId {
        self.topology.ranges.find(key).range
    }

    /// Returns false if [`Routes::range_of`] can only guess, because the map is a user's view.
    pub(super) fn knows_range_of(&self, key: &[u8]) -> bool {
        self.topology.ranges.visible_keys().is_none_or(|keys| keys.holds(key))
            || self.planted.is(RouterFault::TrustMaskedBounds)
    }

    /// Returns the range of a commit, or `None` if there are several.
    pub(super) fn only_range_of(&self, commit: &Commit) -> Option<RangeId> {
        let mut ranges = self.ranges_of(commit);
        let first = ranges.next()?;
        ranges.all(|range| range == first).then_some(first)
    }

    /// Returns the range of each key and of each deleted span of a commit.
    pub(super) fn ranges_of<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> impl Iterator<Item = RangeId> + 'a {
        let spans = commit.deleted_spans().iter().flat_map(|span| self.parts_of(span));
        let keys = commit.keys().map(|key| self.range_of(key));
        keys.chain(spans.map(|(range, _)| range))
    }

    /// Returns the parts of a span in its ranges.
    pub(super) fn parts_of<'a>(
        &'a self,
        span: &'a Span,
    ) -> impl Iterator<Item = (RangeId, Span)> + 'a {
        let ranges = self.topology.ranges.overlapping(&span.begin, span.end.as_deref());
        ranges.iter().filter_map(|descriptor| {
            let part = span.within(&descriptor.start, descriptor.end.as_deref())?;
            // A range may begin or end at `[0]`.
            let part = part.without_zero_bounds();
            (!part.is_empty()).then_some((descriptor.range, part))
        })
    }

    /// Returns the range that decides about a commit in these ranges: one that it writes, if
    /// possible, and rather one in Raft mode. A chain that has lost a member decides nothing until
    /// it is repaired.
    ///
    /// Among several, it is the one that the transaction has locked last. `locked` lists the ranges
    /// in the order of their first locks. The coordinator releases its locks a round of replication
    /// before the others, and transactions usually lock popular keys last.
    ///
    /// The range of a `popular` row goes before all of these. `places` has the range of each write,
    /// and `ranges` are sorted.
    ///
    /// Without locks, a hash of the ranges chooses. That spreads the work, and commits over the
    /// same ranges still queue at one coordinator instead of aborting each other. Arithmetic is
    /// often contended, so it takes the first range in one order of all ranges: commits without
    /// locks that write two ranges then form no cycle.
    ///
    /// # Panics
    ///
    /// If there are no ranges.
    pub(super) fn coordinator(
        &self,
        (commit, places): (&Commit, &[RangeId]),
        ranges: &[RangeId],
        locked: &[RangeId],
        popular: Option<RangeId>,
    ) -> RangeId {
        // The records of expiries must not be prepared while a key of the commit waits for a lock,
        // because that would hold up the reaper's watch.
        let has_keys = |range: &RangeId| {
            let mut writes = commit.writes.iter().zip(places);
            writes.any(|(write, place)| place == range && !is_system_key(&write.key))
        };
        // Usually the last range that was locked has the best rank in all respects.
        if let Some(&last) = locked.last()
            && popular.is_none()
            && descriptor(&self.topology, last).mode == Mode::Raft
            && has_keys(&last)
        {
            return last;
        }
        let mut written = RangeIds::from(places);
        for span in commit.deleted_spans() {
            written.extend(self.parts_of(span).map(|(range, _)| range));
        }
        written.sort_unstable();
        let has_records = commit.writes.iter().any(|write| is_system_key(&write.key));
        let of = |range: &RangeId| {
            let is_raft = descriptor(&self.topology, *range).mode == Mode::Raft;
            let locked_at = locked.iter().position(|locked| locked == range);
            (
                popular != Some(*range),
                written.binary_search(range).is_err(),
                has_records && !has_keys(range),
                !is_raft,
                Reverse(locked_at),
            )
        };
        let ranks: SmallVec<_, 4> = ranges.iter().map(of).collect();
        let best = ranks.iter().min().expect("a commit without parts and locks was refused");
        let equal = ranges.iter().zip(&ranks).filter(|(_, rank)| *rank == best);
        let equal: RangeIds = equal.map(|(range, _)| *range).collect();
        if commit.writes.iter().any(Write::is_computed) {
            return *equal
                .iter()
                .min_by_key(|range| u64::from(range.0).wrapping_mul(FIBONACCI_HASH))
                .expect("one is the best");
        }
        let sum: u64 = equal.iter().map(|range| u64::from(range.0)).sum();
        equal[(sum.wrapping_mul(FIBONACCI_HASH) >> 32) as usize % equal.len()]
    }

    /// Returns the shard to which a call goes next. `range` is that of the call. `None` for
    /// [`Call::Topology`], which is not sent.
    pub(super) fn target(&mut self, call: &Call, range: Option<RangeId>) -> Option<PeerAddress> {
        if let Some(at) = call.only_shard() {
            return Some(at);
        }
        if let Call::FetchTopology | Call::Identity(None) | Call::Versions = call {
            return self.random_open_shard();
        }
        let range = range?;
        let anywhere = call.may_read_anywhere(descriptor(&self.topology, range).mode);
        let member = if anywhere { self.reader(range) } else { None };
        member.or_else(|| Some(*self.serving_at(range)))
    }

    /// Returns the replica that sequences the writes of a range.
    pub(super) fn serving_at(&mut self, range: RangeId) -> &mut PeerAddress {
        let topology = &self.topology;
        self.serving.entry(range).or_insert_with(|| descriptor(topology, range).members[0])
    }

    /// Sends further requests of a range to the next member, if they still go to `tried`. Another
    /// request may have found the right replica meanwhile.
    pub(super) fn pass_over(&mut self, range: RangeId, tried: Option<PeerAddress>) {
        let known = *self.serving_at(range);
        if Some(known) == tried {
            let RangeDescriptor { members, placement, .. } = descriptor(&self.topology, range);
            // The range may have moved already.
            let new = placement.replicas.iter().filter(|replica| !members.contains(replica));
            let all: Vec<_> = members.iter().chain(new).copied().collect();
            let at = all.iter().position(|member| *member == known);
            self.serving.insert(range, all[at.map_or(0, |at| (at + 1) % all.len())]);
        }
    }

    /// Returns a connected member for a read that any may serve. Reads join those in flight, up to
    /// a batch, because a server answers many in one turn at a third of the cost of each alone.
    fn reader(&mut self, range: RangeId) -> Option<PeerAddress> {
        let links = &self.links;
        let has_batch = |at: &PeerAddress| (1..BATCH).contains(&links.in_flight(*at));
        let last = self.reading.get(&range).filter(|at| links.is_open(**at) && has_batch(at));
        if let Some(last) = last {
            return Some(*last);
        }
        let members = descriptor(&self.topology, range).members.iter().copied();
        let mut open: Vec<_> = members.filter(|at| links.is_open(*at)).collect();
        let fewest = open.iter().map(|at| links.in_flight(*at)).min()?;
        open.retain(|at| links.in_flight(*at) == fewest);
        let next = self.random.choice(open)?;
        self.reading.insert(range, next);
        Some(next)
    }

    /// Ends the batch of reads at a member that has refused one. A member that holds reads would
    /// otherwise always have some in flight, and attract the next.
    pub(super) fn forget_reader(&mut self, range: RangeId) {
        self.reading.remove(&range);
    }

    /// Returns a random member of a range that is connected and not among `tried`.
    pub(super) fn member(&mut self, range: RangeId, tried: &[PeerAddress]) -> Option<PeerAddress> {
        let members = descriptor(&self.topology, range).members.iter().copied();
        let open = members.filter(|at| !tried.contains(at) && self.links.is_open(*at));
        self.random.choice(open.collect::<Vec<_>>())
    }
}

fn shards_of(node: &NodeAddress) -> impl Iterator<Item = PeerAddress> + use<> {
    let (node, shards) = (node.node, u16::try_from(node.client.len()));
    let shards = 0..shards.expect("shards are numbered by u16");
    shards.map(move |shard| PeerAddress { node, shard: ShardId(shard) })
}

fn descriptor(topology: &Topology, range: RangeId) -> &RangeDescriptor {
    topology.ranges.get(range).expect("only live ranges are routed")
}

//! Decides whether a shard may take part in its groups, and counts its starts.
//!
//! The problem: a shard's log holds its promises, which are votes and acknowledgements. A shard may
//! lose its log (a new disk, a wiped directory) and return under its old address. It could then
//! vote twice in a term, or help to elect a leader that lacks entries that the shard had
//! acknowledged. An empty log does not show whether it is new or was lost.
//!
//! So a shard draws an *incarnation* when its log is created. Its peers durably register the first
//! incarnation that they receive from each address. A new shard takes part only after more than
//! half of its *registrars* have confirmed its present incarnation: the other nodes of the cluster
//! when this one was added. That set never changes, so any two such majorities share a node.
//! If at most a minority of the shards lost their logs, that peer has kept its own, so a second
//! incarnation never gets a majority. The shard is refused once a peer reports another one for it.
//!
//! A node that began a cluster alone has no registrars. So its configuration must name another node
//! before one is added, and from then on. With an empty log, it then refuses to start.
//!
//! The registrars of a node with a size may lack its higher shards. So those have one registrar:
//! shard 0 of their own node. See `siblings`.
//!
//! The same record counts the shard's starts. That number is the *session*: see
//! [`Peers`](palisade_replication::Peers). It is durable before the shard sends a heartbeat or
//! takes part.
//!
//! The record lists the replicas that were dropped here, because their ranges have moved away: see
//! `shard::placement`. It also holds the shape in which the cluster was created. A start with
//! another shape would have another range map, in which existing rows are not found. Peers compare
//! shapes before anything else. The record ends with the cluster version that the shard uses, and
//! from version 20 on with the marks that detect an older copy of a log: see `rollback`.

pub(crate) mod refusal;
pub(crate) mod rollback;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_map::{MapUpdate, NodeDescriptor, Shape};
use palisade_replication::{Append, Departure};
use palisade_wire::{
    Admission as Stage, ClusterVersion, Decode, Encode, NodeId, PeerAddress, RangeId, Reader,
    ShardId, WireError,
};

use crate::config::ShardConfig;
use refusal::{RefusalCause, WrongSize};
use rollback::{Mark, Marks, Meeting, RecordedMarks, RollbackDetector};

/// The last record of a shard in its log.
#[derive(Clone, Debug)]
pub(crate) struct ShardRecord {
    pub(crate) session: u64,
    pub(crate) payload: Bytes,
    /// Number of writes that follow the record in the log.
    pub(crate) later_writes: u64,
}

/// A shard's registration record, and what its peers have confirmed.
#[derive(Debug)]
pub(crate) struct Registration {
    incarnation: u64,
    session: u64,
    /// The shape in which the cluster was created; `None` for an embedded database.
    shape: Option<EncodedShape>,
    /// The cluster version that the shard uses. A restart must not return to an earlier one.
    version: ClusterVersion,
    /// The registered incarnation of each peer.
    registry: BTreeMap<PeerAddress, u64>,
    /// Peers that have registered this shard's incarnation.
    registered_at: BTreeSet<PeerAddress>,
    /// The [`Departure`] of each replica that was dropped here, and whether the range has a later
    /// replica.
    departures: BTreeMap<RangeId, (Departure, bool)>,
    /// The number of a layout in which all ranges are retired whose departures were forgotten. No
    /// replica may be created from an earlier one.
    layout_floor: u64,
    /// The nodes that register this shard's incarnation. `None` until a node that joins the running
    /// cluster has learned them.
    registrars: Option<Vec<NodeId>>,
    /// True if more than half of them have registered it. Every message asks for that.
    is_registered: bool,
    trust_empty_log: bool,
    /// The latest version of this node's descriptor. A start learns the earlier ones again.
    own_version: u64,
    /// Set while that descriptor has another number of shards than the node.
    wrong_size: Option<WrongSize>,
    /// The nodes that were added to the running cluster. A start needs their addresses.
    added_nodes: Vec<NodeDescriptor>,
    /// The longest promise to a leader that any session may have given, in microseconds.
    promise_us: u64,
    rollback_detector: RollbackDetector,
    /// True if the end of the wait for peers was announced.
    was_checked: bool,
    /// A cause of refusal that each start finds again, so that the record does not hold it.
    refused: Option<RefusalCause>,
    record: RecordWrites,
}

/// How far the record of the registration is written.
#[derive(Debug, Default)]
struct RecordWrites {
    /// Number of the write that holds the present record, or `None` if it must be written.
    written: Option<u64>,
    /// Number of this session's first write with marks.
    marks_written: Option<u64>,
    is_durable: bool,
    /// True if a durable record holds the present registry.
    is_registry_durable: bool,
    /// True once this session's first record is durable.
    has_begun: bool,
}

/// A shape, with the values that are derived from it too often to compute them each time.
#[derive(Debug)]
struct EncodedShape {
    shape: Shape,
    /// Every check of the log's room needs their length.
    bytes: Bytes,
    /// Every heartbeat carries it.
    checksum: u32,
}

impl EncodedShape {
    fn new(shape: Shape) -> Self {
        Self { bytes: shape.to_bytes(), checksum: shape.checksum(), shape }
    }
}

impl Registration {
    /// Creates the state for a shard, from the record in its log if there is one. `shape` is used
    /// only if there is none. `nonce` is random, and becomes the incarnation of a new log.
    pub(crate) fn new(
        recovered: Option<ShardRecord>,
        shape: Option<Shape>,
        nonce: u64,
        registrars: Option<Vec<NodeId>>,
        trust_empty_log: bool,
    ) -> Result<Self, WireError> {
        let first = Mark { incarnation: nonce.max(1), session: 1, nonce, writes: 0 };
        let mut registration = Self {
            incarnation: first.incarnation,
            session: 1,
            version: shape.as_ref().map_or(ClusterVersion::OLDEST, |shape| shape.first_version),
            shape: shape.map(EncodedShape::new),
            registry: BTreeMap::new(),
            registered_at: BTreeSet::new(),
            departures: BTreeMap::new(),
            layout_floor: 0,
            registrars,
            is_registered: false,
            trust_empty_log,
            own_version: 0,
            wrong_size: None,
            added_nodes: Vec::new(),
            promise_us: 0,
            rollback_detector: RollbackDetector::new(None, first),
            was_checked: false,
            refused: None,
            record: RecordWrites::default(),
        };
        if let Some(record) = recovered {
            registration.session = record.session + 1;
            let marks = registration.restore(record)?;
            let Self { incarnation, session, .. } = registration;
            registration.rollback_detector =
                RollbackDetector::new(marks, Mark { incarnation, session, ..first });
        }
        registration.count_registrars();
        Ok(registration)
    }

    /// Returns the shape in a record.
    pub(crate) fn shape_in(record: ShardRecord) -> Result<Option<Shape>, WireError> {
        Ok(Self::new(Some(record), None, 0, None, false)?.shape.map(|it| it.shape))
    }

    /// Returns the marks in a record, or `None` if it is of cluster version 19.
    pub(crate) fn marks_in(record: ShardRecord) -> Result<Option<RecordedMarks>, WireError> {
        Self::new(None, None, 0, None, false)?.restore(record)
    }

    /// Returns the record if it must be written, as write number `shard_appends + 1` of the shard.
    pub(crate) fn record(&mut self, shard_appends: u64) -> Option<Append> {
        if self.record.written.is_some() {
            return None;
        }
        self.record.written = Some(shard_appends + 1);
        self.record.is_durable = false;
        let mut payload = BytesMut::new();
        payload.put_u64_le(self.incarnation);
        payload.put_u16_le(u16::try_from(self.registry.len()).expect("peers are few"));
        for (peer, incarnation) in &self.registry {
            peer.encode(&mut payload);
            payload.put_u64_le(*incarnation);
        }
        payload.put_u16_le(u16::try_from(self.registered_at.len()).expect("peers are few"));
        for peer in &self.registered_at {
            peer.encode(&mut payload);
        }
        payload.put_u32_le(u32::try_from(self.departures.len()).expect("ranges are numbered so"));
        for (range, (Departure { term, last }, is_back)) in &self.departures {
            payload.put_u32_le(range.0);
            [*term, last.0, last.1].into_iter().for_each(|number| payload.put_u64_le(number));
            payload.put_u8(u8::from(*is_back));
        }
        self.shape.as_ref().map(|it| it.bytes.clone()).unwrap_or_default().encode(&mut payload);
        let added: Vec<_> = self.added_nodes.iter().cloned().map(MapUpdate::Node).collect();
        MapUpdate::to_bytes(&added).encode(&mut payload);
        payload.put_u64_le(self.promise_us);
        self.version.encode_last(&mut payload);
        if self.version >= ClusterVersion::RECORDED_VERSIONS {
            self.rollback_detector.record(shard_appends + 1, &mut payload);
            if self.layout_floor > 0 {
                payload.put_u64_le(self.layout_floor);
            }
            self.record.marks_written.get_or_insert(shard_appends + 1);
        }
        Some(Append::State { term: self.session, payload: payload.freeze() })
    }

    /// Returns at most how many bytes the record takes in the log.
    pub(crate) fn record_bytes(&self) -> u64 {
        let peers = self.registry.len() + self.registered_at.len();
        let nodes = self.added_nodes.len() * (32 + 4 * self.registry.len());
        let lists =
            nodes + 16 * peers + 32 * self.departures.len() + self.rollback_detector.record_bytes();
        (self.shape.as_ref().map_or(0, |it| it.bytes.len()) + lists + 128) as u64
    }

    /// Requests that the record is written again, unless a write of it is in flight.
    pub(crate) fn rewrite(&mut self) {
        if self.record.is_durable {
            self.record.written = None;
        }
    }

    /// Reads a record. Returns its marks, whose last start ends where the log does.
    fn restore(&mut self, record: ShardRecord) -> Result<Option<RecordedMarks>, WireError> {
        let mut reader = Reader::new(record.payload);
        self.incarnation = reader.u64()?;
        for _ in 0..reader.u16()? {
            self.registry.insert(PeerAddress::decode(&mut reader)?, reader.u64()?);
        }
        for _ in 0..reader.u16()? {
            self.registered_at.insert(PeerAddress::decode(&mut reader)?);
        }
        for _ in 0..reader.u32()? {
            let range = RangeId(reader.u32()?);
            let (term, last) = (reader.u64()?, (reader.u64()?, reader.u64()?));
            self.departures.insert(range, (Departure { term, last }, reader.bool()?));
        }
        let shape = Some(reader.bytes()?).filter(|shape| !shape.is_empty());
        self.shape = shape.as_deref().map(Shape::from_bytes).transpose()?.map(EncodedShape::new);
        for update in MapUpdate::from_bytes(&reader.bytes()?)? {
            if let MapUpdate::Node(node) = update {
                self.added_nodes.push(node);
            }
        }
        self.promise_us = reader.u64()?;
        let mut rest = reader.rest();
        self.version = ClusterVersion::decode_last(&rest.split_to(rest.len().min(1)))?;
        if rest.is_empty() {
            return Ok(None);
        }
        let mut reader = Reader::new(rest);
        let mut marks = RecordedMarks::decode(&mut reader)?;
        if reader.remaining() > 0 {
            self.layout_floor = reader.u64()?;
        }
        reader.finish()?;
        if let Some(last) = marks.starts.back_mut() {
            last.writes = last.writes.saturating_add(record.later_writes);
        }
        Ok(Some(marks))
    }

    /// Returns the cluster version in the record.
    pub(crate) fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Records the cluster version that the shard uses.
    pub(crate) fn set_version(&mut self, version: ClusterVersion) {
        if version != self.version {
            (self.version, self.record.written) = (version, None);
        }
    }

    /// Records the promise duration of this session, and returns the longest of all sessions, both
    /// in microseconds. Call it before the first record is written.
    pub(crate) fn record_promise(&mut self, promise_us: u64) -> u64 {
        self.promise_us = self.promise_us.max(promise_us);
        self.promise_us
    }

    /// Records that the replica of a range is dropped.
    pub(crate) fn left(&mut self, range: RangeId, departure: Departure) {
        self.departures.insert(range, (departure, false));
        self.record.written = None;
    }

    /// Returns the number of the earliest layout from which replicas may be created.
    pub(crate) fn layout_floor(&self) -> u64 {
        self.layout_floor
    }

    /// Records that a replica has retired in a layout.
    pub(crate) fn raise_layout_floor(&mut self, number: u64) {
        self.layout_floor = self.layout_floor.max(number);
    }

    /// Leaves the departure of a retired range out of later records.
    pub(crate) fn forget_departure(&mut self, range: RangeId) {
        self.departures.remove(&range);
    }

    /// Records that a range has a replica again. Returns what an earlier one has left.
    pub(crate) fn returned(&mut self, range: RangeId) -> Option<Departure> {
        let (departure, is_back) = self.departures.get_mut(&range)?;
        *is_back = true;
        self.record.written = None;
        Some(*departure)
    }

    /// Returns what an earlier replica of a range has left, and whether there is a later one.
    pub(crate) fn departure(&self, range: RangeId) -> Option<(Departure, bool)> {
        self.departures.get(&range).copied()
    }

    /// Returns what all dropped replicas have left.
    pub(crate) fn departures(&self) -> impl Iterator<Item = (RangeId, Departure)> {
        self.departures.iter().map(|(range, (departure, _))| (*range, *departure))
    }

    /// Returns this incarnation, those of the peers, and whether a peer has registered this one.
    pub(crate) fn incarnations(&self) -> (u64, BTreeMap<PeerAddress, u64>, bool) {
        (self.incarnation, self.registry.clone(), !self.registered_at.is_empty())
    }

    /// Returns the nodes that were added to the running cluster.
    pub(crate) fn added_nodes(&self) -> &[NodeDescriptor] {
        &self.added_nodes
    }

    /// Records the nodes that were added to the running cluster. This may be one of them.
    pub(crate) fn set_added_nodes(&mut self, nodes: Vec<NodeDescriptor>, config: &ShardConfig) {
        let me = config.at;
        if let Some(own) = nodes.iter().find(|added| added.node == me.node)
            && own.version > self.own_version
        {
            self.own_version = own.version;
            let added = own.size().map_or(config.founder_shards(), |size| size.shards);
            let actual = config.own_shards();
            self.wrong_size =
                (added != actual && !own.is_removed).then_some(WrongSize { added, actual });
            let is_local = own.size().is_some() && me.shard.0 > 0;
            self.registrars = Some(if is_local { vec![me.node] } else { own.registrars.clone() });
            self.count_registrars();
        }
        if nodes != self.added_nodes {
            self.added_nodes = nodes;
            self.record.written = None;
        }
    }

    /// Returns the error if the node was added with another number of shards than it has.
    pub(crate) fn wrong_size(&self) -> Option<WrongSize> {
        self.wrong_size
    }

    /// Returns true if this log has registered a shard.
    pub(crate) fn has_met(&self, shard: PeerAddress) -> bool {
        self.registry.contains_key(&shard)
    }

    /// Returns the shape in which the cluster was created, or `None` for an embedded database.
    pub(crate) fn shape(&self) -> Option<&Shape> {
        self.shape.as_ref().map(|it| &it.shape)
    }

    /// Returns the checksum by which messages compare shapes.
    pub(crate) fn shape_checksum(&self) -> u32 {
        self.shape.as_ref().map_or(0, |it| it.checksum)
    }

    /// Records that the shard's first `shard_appends` writes are durable.
    pub(crate) fn durable(&mut self, shard_appends: u64) {
        if self.record.written.is_some_and(|written| written <= shard_appends) {
            (self.record.is_durable, self.record.is_registry_durable, self.record.has_begun) =
                (true, true, true);
        }
        // With `trust_empty_log`, the shards behave as at cluster version 19.
        let has_marks = self.record.marks_written.is_some_and(|written| written <= shard_appends);
        if has_marks && !self.trust_empty_log {
            self.rollback_detector.record_durable();
        }
    }

    pub(crate) fn rollback_detector(&self) -> &RollbackDetector {
        &self.rollback_detector
    }

    pub(crate) fn rollback_detector_mut(&mut self) -> &mut RollbackDetector {
        &mut self.rollback_detector
    }

    /// Makes this start of the shard `own` wait for a heartbeat of each of `peers` that the log has
    /// met, and for the others of its node's `shards`.
    pub(crate) fn await_peers(
        &mut self,
        own: ShardId,
        shards: u16,
        peers: impl Iterator<Item = PeerAddress>,
    ) {
        let siblings = (0..shards).map(ShardId).filter(|shard| *shard != own);
        self.rollback_detector
            .await_peers(peers.filter(|peer| self.registry.contains_key(peer)), siblings);
    }

    /// Ends the wait for peers `wait_us` after the first call. Returns true once, at its end.
    pub(crate) fn has_become_checked(&mut self, wait_us: u64, now_us: u64) -> bool {
        self.rollback_detector.tick(wait_us, now_us);
        self.rollback_detector.is_checked() && !std::mem::replace(&mut self.was_checked, true)
    }

    /// Takes in the marks of a registered peer's heartbeat.
    pub(crate) fn receive_marks(
        &mut self,
        from: PeerAddress,
        marks: Option<Marks>,
        now_us: u64,
    ) -> Meeting {
        let lacked = self.rollback_detector.lacks();
        let meeting = self.rollback_detector.receive(from, marks, now_us);
        if self.rollback_detector.lacks() != lacked {
            self.record.written = None;
        }
        if self.refusal().is_some() { Meeting::default() } else { meeting }
    }

    /// Returns the marks for a heartbeat, or `None` while the log has none.
    pub(crate) fn marks_for(&self, to: PeerAddress) -> Option<Marks> {
        let marks = self.rollback_detector.marks_for(to, self.refusal().is_some());
        marks.filter(|_| !self.trust_empty_log)
    }

    /// Returns true if messages of groups may pass between this shard and a peer.
    pub(crate) fn is_linked(&self, peer: PeerAddress) -> bool {
        (self.rollback_detector.is_linked(peer) || self.trust_empty_log) && self.refusal().is_none()
    }

    /// Returns why the shard will never take part, or `None` if it may.
    pub(crate) fn refusal(&self) -> Option<RefusalCause> {
        match self.rollback_detector.lacks() {
            Some((peer, Mark { session, writes, .. })) => {
                Some(RefusalCause::OlderLog { peer, session, writes })
            }
            None => self.refused,
        }
    }

    /// Refuses the shard until its next start, because another shard of its node is refused.
    pub(crate) fn follow_refusal(&mut self, sibling: ShardId) {
        self.refused.get_or_insert(RefusalCause::Sibling(sibling));
    }

    /// Processes a peer's incarnation, and the one that the peer has registered for this shard.
    /// Returns true if the peer's incarnation is the one registered here.
    pub(crate) fn receive(&mut self, from: PeerAddress, incarnation: u64, registered: u64) -> bool {
        let mut changed = false;
        let known = *self.registry.entry(from).or_insert_with(|| {
            changed = true;
            incarnation
        });
        if registered == self.incarnation {
            changed |= known == incarnation && self.registered_at.insert(from);
        } else if registered != 0 && !self.is_registered && !self.trust_empty_log {
            self.refused = Some(RefusalCause::LostLog);
        }
        if changed {
            self.record.written = None;
            (self.record.is_durable, self.record.is_registry_durable) = (false, false);
            self.count_registrars();
        }
        known == incarnation
    }

    /// Returns this incarnation, and the one that is durably registered for the peer, or 0.
    pub(crate) fn introduction(&self, to: PeerAddress) -> (u64, u64) {
        let may_register = self.record.is_registry_durable && self.refusal().is_none();
        let registered = if may_register { self.registry.get(&to) } else { None };
        (self.incarnation, registered.copied().unwrap_or(0))
    }

    /// Returns the number of this start of the shard.
    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    /// Returns true if the session is durable, so that peers may receive it.
    pub(crate) fn has_begun(&self) -> bool {
        self.record.has_begun
    }

    /// Returns true if the present record is durable.
    pub(crate) fn is_recorded(&self) -> bool {
        self.record.written.is_some() && self.record.is_durable
    }

    /// Returns true if other nodes would notice that the log was lost.
    pub(crate) fn has_registrars(&self) -> bool {
        self.registrars.as_ref().is_some_and(|registrars| !registrars.is_empty())
    }

    /// Returns true if the shard's replicas may take part in their groups.
    pub(crate) fn is_admitted(&self) -> bool {
        let is_known = (self.is_registered || self.trust_empty_log) && self.wrong_size.is_none();
        self.record.has_begun
            && is_known
            && self.refused.is_none()
            && self.rollback_detector.is_checked()
    }

    fn count_registrars(&mut self) {
        let Some(registrars) = &self.registrars else { return };
        let at_node = |node: &&NodeId| self.registered_at.iter().any(|at| at.node == **node);
        let registered = registrars.iter().filter(at_node).count();
        self.is_registered = registrars.is_empty() || 2 * registered > registrars.len();
    }

    pub(crate) fn stage(&self) -> Stage {
        match (self.refusal().is_some(), self.is_admitted()) {
            (true, _) => Stage::Refused,
            (false, true) => Stage::Admitted,
            (false, false) => Stage::Joining,
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::Bootstrap;
    use palisade_wire::{NodeId, ShardId};

    use super::*;

    fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    fn shape() -> Option<Shape> {
        let nodes = vec![NodeId(0)];
        Some(Shape::new(Bootstrap { nodes, shards: 1, ranges_per_mode: 1, only: None }))
    }

    fn begun(incarnation: u64, peers: usize) -> Registration {
        let peers = Some((1..=peers as u16).map(NodeId).collect());
        let mut registration = Registration::new(None, shape(), incarnation, peers, false).unwrap();
        registration.record(0).expect("a start is recorded");
        registration.durable(1);
        registration
    }

    #[test]
    fn admission_needs_more_than_half_of_peers() {
        let mut shard = begun(5, 4);
        for (peer, expected) in [(1, false), (2, false), (3, true)] {
            assert!(shard.receive(at(peer), 100, 5));
            assert_eq!(shard.is_admitted(), expected, "after {peer}");
        }
        assert!(begun(5, 0).is_admitted());
    }

    #[test]
    fn second_incarnation_is_refused_after_registration() {
        let mut peer = begun(9, 2);
        assert!(peer.receive(at(0), 5, 0));
        // The registration is not sent before it is durable.
        assert_eq!(peer.introduction(at(0)), (9, 0));
        peer.record(1).expect("the registry has changed");
        peer.durable(2);
        assert_eq!(peer.introduction(at(0)), (9, 5));
        assert!(!peer.receive(at(0), 6, 0));
        let mut wiped = begun(6, 2);
        wiped.receive(at(1), 9, 5);
        assert_eq!(wiped.stage(), Stage::Refused);
    }

    #[test]
    fn restart_increments_session_and_keeps_registry() {
        let mut shard = begun(5, 2);
        shard.receive(at(1), 100, 5);
        shard.receive(at(2), 100, 5);
        let Some(Append::State { term, payload }) = shard.record(1) else { panic!("changed") };
        let peers = Some(vec![NodeId(1), NodeId(2)]);
        let again = Registration::new(
            Some(ShardRecord { session: term, payload, later_writes: 0 }),
            None,
            77,
            peers,
            false,
        );
        let mut again = again.unwrap();
        assert_eq!((again.session(), again.shape()), (2, shape().as_ref()));
        assert!(!again.is_admitted());
        again.record(0).expect("a start is recorded");
        again.durable(1);
        assert!(again.is_admitted());
        assert_eq!(again.introduction(at(1)), (5, 100));
    }
}

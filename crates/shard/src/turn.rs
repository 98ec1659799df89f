//! A turn of a shard: its inputs, what the shard lends to its replicas, and its effects.

use std::collections::VecDeque;

use palisade_base::Work;
use palisade_clock::{Hlc, Now, Timestamp};
use palisade_control::Decision;
use palisade_map::MapUpdate;
use palisade_replication::{Append, Context, InvalidMessage, Peers};
use palisade_storage::Disk;
use palisade_wire::{
    ClusterVersion, NodeId, Operation, Outcome, PeerAddress, RangeId, Rejection, Request, Response,
    ShardId,
};

use crate::{
    CatchUpMessage,
    budget::Budget,
    config::{DamagedTable, StopError, UnreadableEntry},
    metrics::{Metrics, RejectionStorm, SlowRequest},
    protocol::{
        messages::PeerMessage,
        range_messages::{RangeEnvelope, RangeMessage},
    },
    restore_rule::RestoreRule,
    state::Scratch,
};

/// A client's connection to this shard. The driver chooses the number, below 2^46.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

impl ConnectionId {
    /// The bit of the connections that stand for peers, which pass on the requests of clients.
    pub(crate) const PEER: u64 = 1 << 63;

    /// The bits from this one up to [`Self::PEER`] hold the client's node plus 1, or else 0.
    const NODE_SHIFT: u32 = 46;

    /// Returns the id of a connection whose client may run in the process of a node.
    pub fn new(number: u64, client_node: Option<NodeId>) -> Self {
        assert!(number < 1 << Self::NODE_SHIFT, "no shard has that many connections");
        Self(client_node.map_or(0, |node| u64::from(node.0) + 1) << Self::NODE_SHIFT | number)
    }

    #[inline]
    pub(crate) fn client_node(self) -> Option<NodeId> {
        u16::try_from((self.0 >> Self::NODE_SHIFT).checked_sub(1)?).ok().map(NodeId)
    }

    pub(crate) fn is_peer(self) -> bool {
        self.0 & Self::PEER != 0
    }
}

/// An input of the shard.
#[derive(Clone, Debug)]
pub enum Input {
    /// A client sent a request.
    Request {
        /// The connection to reply on.
        connection: ConnectionId,
        /// The request.
        request: Request,
    },
    /// A peer sent a message.
    Peer {
        /// The sending shard.
        from: PeerAddress,
        /// The message.
        message: PeerMessage,
    },
    /// The shard's first `appends` writes since its start are durable.
    Durable {
        /// Number of durable writes; never decreases.
        appends: u64,
    },
    /// A range or a node has changed.
    Install(MapUpdate),
    /// A message for a range of this shard. It arrived at another shard of the node, or comes from
    /// there.
    Relayed(Box<RangeEnvelope>),
    /// Time has passed.
    Tick,
    /// The node is about to stop: the shard hands over its leaderships, then serves nothing more.
    /// See [`Shard::is_drained`](crate::Shard::is_drained).
    Drain,
}

/// Effects of a turn. The driver performs the writes first, in order, and the rest in any order.
#[derive(Debug, Default)]
pub struct ShardEffects {
    /// Writes to the log, each for one group.
    pub appends: Vec<(RangeId, Append)>,
    /// Messages that may leave now.
    pub sends: Vec<(PeerAddress, PeerMessage)>,
    /// Replies to clients.
    pub replies: Vec<(ConnectionId, Response)>,
    /// Changes of the range map, to be installed in every shard of this node, including this one.
    pub installs: Vec<MapUpdate>,
    /// Messages for shards of this node, which may include this one. The driver passes each to its
    /// [next shard](RangeEnvelope::next_shard), as [`Input::Relayed`]. It may drop them.
    pub relays: Vec<RangeEnvelope>,
    /// Messages for ranges whose shards are not known yet.
    pub(crate) addressed: VecDeque<Addressed>,
    /// Messages with the locks of a term, and their acknowledgements. Their receivers are known.
    pub(crate) hand_overs: VecDeque<RangeEnvelope>,
    /// Reads that the shard starts again at a timestamp, in the same turn: those of watches that
    /// have waited long enough, and those that have found an expired row.
    pub(crate) restarted_reads: Vec<(RequestOrigin, Operation)>,
    /// The rare effects, if there are any.
    pub notices: Option<Box<Notices>>,
    /// True if the turn has written to tables or a checkpoint. The driver may then pass its
    /// duration to [`Shard::record_storage_turn`](crate::Shard::record_storage_turn).
    pub has_storage_work: bool,
    /// Microseconds after which the next turn is due, unless an input causes one earlier.
    pub wake_after_us: Option<u64>,
}

impl ShardEffects {
    /// Returns the notices, to add one.
    pub(crate) fn notices(&mut self) -> &mut Notices {
        self.notices.get_or_insert_default()
    }
}

/// The effects that few turns have. They are apart, so that the other turns do not move them.
#[derive(Debug, Default)]
pub struct Notices {
    /// Peers that messages do not reach. The driver closes its connection to each, and opens
    /// another.
    pub reconnects: Vec<PeerAddress>,
    /// Peers whose heartbeats have ceased to arrive, for the operator's log.
    pub suspected: Vec<PeerAddress>,
    /// The changes of the range map that were applied here, if this shard leads the control plane's
    /// range, for the operator.
    pub decisions: Vec<Decision>,
    /// Damage that was found, and ranges that were repaired, for the operator.
    pub damage: Vec<Damage>,
    /// Requests that took long, for the operator.
    pub slow: Vec<SlowRequest>,
    /// Many rejections in a short time, for the operator.
    pub storm: Option<RejectionStorm>,
    /// A message that was ignored because no correct peer sends it, for the operator. At most one a
    /// second is reported.
    pub invalid: Option<(RangeId, InvalidMessage)>,
    /// A range whose replica here holds other data than most others, after the entry at this index.
    /// The driver must stop the node.
    pub diverged: Option<(RangeId, u64)>,
    /// Damage that no other replica can repair. The runtime ends the shard.
    pub(crate) stop: Option<StopError>,
}

/// What happened to a replica with damaged data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A table is damaged. Unless the range has no other replica, its data is replaced.
    Found(DamagedTable),
    /// The replica has stopped before an entry. It continues if another replica has applied the
    /// entry, and sends its state.
    Unreadable(UnreadableEntry),
    /// The data of this range was replaced by that of another replica.
    Repaired(RangeId),
}

/// A message for the replica of a range that sequences its writes.
#[derive(Debug)]
pub(crate) struct Addressed {
    pub(crate) from_range: RangeId,
    pub(crate) to_range: RangeId,
    /// How often it was sent before without an answer.
    pub(crate) tries: u32,
    pub(crate) message: RangeMessage,
}

/// Where a request came from, and where its reply goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestOrigin {
    pub(crate) connection: ConnectionId,
    pub(crate) request_id: u64,
    /// When a turn first found the request, on the monotonic clock.
    pub(crate) since_us: u64,
    pub(crate) restores: RestoreRule,
}

impl RequestOrigin {
    pub(crate) fn of(request: &Request, connection: ConnectionId, since_us: u64) -> Self {
        let restores = RestoreRule::of(request);
        Self { connection, request_id: request.request_id, since_us, restores }
    }
}

/// How far a request has come. A rejected one is the `Err` of a `Result`.
#[derive(Debug)]
pub(crate) enum Served {
    /// This is its outcome.
    Done(Outcome),
    /// It is answered later.
    Pending,
}

/// What a shard lends to a replica for a call.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    pub(crate) now: Now,
    /// No read is served above this timestamp.
    pub(crate) ceiling_ts: Timestamp,
    /// The cluster version. Nothing of a later one may be written or sent.
    pub(crate) version: ClusterVersion,
    pub(crate) hlc: &'a mut Hlc,
    pub(crate) peers: &'a Peers,
    pub(crate) effects: &'a mut ShardEffects,
    pub(crate) budget: Budget<'a>,
    pub(crate) work: &'a mut Work,
    pub(crate) disk: &'a mut Disk,
    pub(crate) metrics: &'a mut Metrics,
    pub(crate) scratch: &'a mut Scratch,
}

impl<'a> Turn<'a> {
    /// Returns what a replication protocol needs of the turn.
    pub(crate) fn context(&self) -> Context<'a> {
        Context { now_us: self.now.monotonic_us, peers: self.peers }
    }

    /// Sends a message to another range.
    pub(crate) fn send_to_range(
        &mut self,
        from_range: RangeId,
        to_range: RangeId,
        tries: u32,
        message: RangeMessage,
    ) {
        self.effects.addressed.push_back(Addressed { from_range, to_range, tries, message });
    }

    /// Sends a message of a catch-up stream to the replica of a range on a shard of this node.
    pub(crate) fn send_catch_up(
        &mut self,
        (from_range, from): (RangeId, PeerAddress),
        (to_range, shard): (RangeId, ShardId),
        message: CatchUpMessage,
    ) {
        let (to, message) = (PeerAddress { shard, ..from }, RangeMessage::CatchUp(message));
        self.effects.relays.push(RangeEnvelope::new((from, from_range), (to, to_range), message));
    }

    /// Counts a message that was ignored because no correct peer sends it, and reports it.
    pub(crate) fn invalid(&mut self, range: RangeId, message: InvalidMessage) {
        if self.metrics.count_invalid(self.now.monotonic_us) {
            self.effects.notices().invalid = Some((range, message));
        }
    }

    pub(crate) fn reply(&mut self, origin: RequestOrigin, outcome: Outcome) {
        let RequestOrigin { connection, request_id, since_us, .. } = origin;
        if let Outcome::Rejected(rejection) = outcome {
            let done_after_us = self.now.monotonic_us.saturating_sub(since_us);
            self.metrics.done(SlowRequest::Rejected { rejection, done_after_us });
        }
        self.effects.replies.push((connection, Response { request_id, outcome }));
    }

    /// Replies to a request, unless it is pending.
    #[inline]
    pub(crate) fn answer(&mut self, origin: RequestOrigin, served: Result<Served, Rejection>) {
        match served {
            Ok(Served::Pending) => {}
            Ok(Served::Done(outcome)) => self.reply(origin, outcome),
            Err(rejection) => self.reject(origin, rejection),
        }
    }

    pub(crate) fn reject(&mut self, origin: RequestOrigin, rejection: Rejection) {
        self.reply(origin, Outcome::Rejected(rejection));
    }
}

/// Returns the last timestamp below which no commit can be proposed any more: it has certainly
/// passed, and the ceiling covers it.
pub(crate) fn settled_ts(now: Now, ceiling_ts: Timestamp) -> Timestamp {
    let first_ts = Timestamp::from_physical_us(now.wall.earliest_us);
    Timestamp::from_bits(first_ts.to_bits().saturating_sub(1)).min(ceiling_ts)
}

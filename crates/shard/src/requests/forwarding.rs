//! Passes requests on to the replica that serves them, for clients that cannot reach it.
//!
//! ```text
//! client ──request──▶ shard of a follower ──Request──▶ shard of the leader
//!        ◀─response──                     ◀─Response──
//! ```
//!
//! A client asks for it after some tries; a request is passed on once. The shard that serves it
//! treats it as a request of a client whose connection is the peer.
//!
//! Messages between shards may be lost, late or doubled, but each request of a client must be
//! served at most once: otherwise one copy could be rejected, so that the client reports that
//! nothing was done, while another takes effect. So a request names the session of its receiver,
//! and a shard takes the requests of a peer's session only in the order of their ids.
//!
//! A response may arrive after the shard that passed the request on has restarted, so no two
//! sessions of a shard use the same id.
//!
//! A request without a response is repeated under its id, because a connection that is reopened
//! loses messages. The receiver serves the copy if it has taken no later request, and ignores it
//! while it serves the original. Otherwise it answers `Rejection::Unknown`, and the client
//! retries. The same holds after 2 s, and once the peer has restarted or is suspected.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use palisade_wire::{
    Decode, MAX_FRAME_BYTES, MAX_PIECE_BYTES, MAX_VALUE_BYTES, NodeId, Operation, PeerAddress,
    RangeId, Reader, Request, Response, ShardId,
};

use crate::{
    protocol::messages::{PeerBody, ResponsePiece},
    turn::{ConnectionId, RequestOrigin},
};

/// Requests that a shard has passed on and that have no response yet, at most.
const MAX_PENDING: usize = 256;

/// The same for the requests of one range, so that one that does not answer leaves room for others.
const MAX_PENDING_OF_RANGE: usize = 64;

/// How long a response or its next piece may take, in microseconds.
pub(super) const TIMEOUT_US: u64 = 2_000_000;

/// Interval between two copies of a request, in microseconds. Two network round trips are added,
/// and the time to send the request at [`SLOW_LINK_BYTES_PER_US`].
const REPEAT_US: u64 = 100_000;
const SLOW_LINK_BYTES_PER_US: u64 = 10;

/// Bits of an id that number the requests of a session. Those above hold the session.
const NUMBER_BITS: u32 = 40;

/// The requests that a shard has passed on, and those that peers have passed on to it.
#[derive(Debug)]
pub(crate) struct Forwarding {
    last_id: u64,
    /// By the id under which each was passed on.
    pending: BTreeMap<u64, Pending>,
    taken: BTreeMap<PeerAddress, Taken>,
    round_trip_us: u64,
}

#[derive(Debug)]
struct Pending {
    origin: RequestOrigin,
    range: RangeId,
    /// The peer, and its session.
    to: (PeerAddress, u64),
    request: Request,
    /// The pieces of a [large response](super::large_responses) so far, once that is announced.
    received: Option<Vec<u8>>,
    /// When the next copy is due.
    repeat_us: u64,
    until_us: u64,
}

/// The requests that one peer has passed on to this shard.
#[derive(Debug, Default)]
struct Taken {
    /// The peer's session, and the last id that was taken in it.
    last: (u64, u64),
    /// The latest ids without a response: as many as the peer may wait for.
    serving: BTreeSet<u64>,
}

/// How a shard treats a request of a peer.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// The request is served.
    New(RequestOrigin),
    /// The message is a copy of a request whose response is still to come.
    Serving,
    /// The request was answered, or a later one has overtaken it. It is not served.
    Late(RequestOrigin),
}

/// The step that follows a piece of a large response.
#[derive(Debug)]
pub(crate) enum AfterPiece {
    /// This message requests the next piece.
    Send(Box<PeerBody>),
    /// The response is complete.
    Reply(Response),
}

impl Pending {
    /// Returns the message that is sent now, and schedules the next copy.
    fn send(&mut self, round_trip_us: u64, now_us: u64) -> PeerBody {
        let (request, request_id) = (&self.request, self.request.request_id);
        let (body, bytes) = match self.received.as_ref().map(|it| it.len() as u32) {
            Some(offset) => (PeerBody::NextPiece { request_id, offset }, MAX_PIECE_BYTES),
            None => (
                PeerBody::Request { to_session: self.to.1, request: Box::new(request.clone()) },
                request.operation.bytes(),
            ),
        };
        let sending_us = bytes as u64 / SLOW_LINK_BYTES_PER_US;
        self.repeat_us = now_us + REPEAT_US + 2 * round_trip_us + sending_us;
        body
    }
}

impl Forwarding {
    /// Creates the state for a shard whose `session` began now.
    pub(crate) fn new(session: u64, round_trip_us: u64) -> Self {
        let last_id = session << NUMBER_BITS;
        Self { last_id, pending: BTreeMap::new(), taken: BTreeMap::new(), round_trip_us }
    }

    /// Returns true if no request waits for a response.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Passes a request for a range on to a peer's session. Returns the message, or `None` if too
    /// many wait, or if it awaits the recall of a read lease.
    pub(crate) fn forward(
        &mut self,
        origin: RequestOrigin,
        to: (PeerAddress, u64),
        (range, operation): (RangeId, Operation),
        now_us: u64,
    ) -> Option<PeerBody> {
        // It would keep its place for as long as its client has the lease.
        if let Operation::Get { kind, .. } = &operation
            && kind.is_held()
        {
            return None;
        }
        let of_range = self.pending.values().filter(|pending| pending.range == range).count();
        if self.pending.len() >= MAX_PENDING || of_range >= MAX_PENDING_OF_RANGE {
            return None;
        }
        self.last_id += 1;
        let request = origin.restores.apply_to(Request::new(self.last_id, operation));
        let until_us = now_us + TIMEOUT_US;
        let pending =
            Pending { origin, range, to, request, received: None, repeat_us: now_us, until_us };
        Some(self.pending.entry(self.last_id).or_insert(pending).send(self.round_trip_us, now_us))
    }

    /// Returns the copies that are due, in the order of their ids.
    pub(crate) fn repeats(&mut self, now_us: u64) -> impl Iterator<Item = (PeerAddress, PeerBody)> {
        let round_trip_us = self.round_trip_us;
        let due = self.pending.values_mut().filter(move |pending| pending.repeat_us <= now_us);
        due.map(move |pending| (pending.to.0, pending.send(round_trip_us, now_us)))
    }

    /// Takes a request of a peer, unless it is a copy or late.
    pub(crate) fn take(
        &mut self,
        (from, session): (PeerAddress, u64),
        request: &Request,
        now_us: u64,
    ) -> Arrival {
        let origin = RequestOrigin::of(request, connection_of(from), now_us);
        let request_id = request.request_id;
        let Taken { last, serving } = self.taken.entry(from).or_default();
        if (session, request_id) <= *last {
            let is_serving = serving.contains(&request_id);
            return if is_serving { Arrival::Serving } else { Arrival::Late(origin) };
        }
        *last = (session, request_id);
        serving.insert(request_id);
        if serving.len() > MAX_PENDING {
            serving.pop_first();
        }
        Arrival::New(origin)
    }

    /// Takes in a piece of a large response. Returns `None` if it is a copy, late or invalid.
    pub(crate) fn add_piece(
        &mut self,
        from: PeerAddress,
        piece: &ResponsePiece,
        now_us: u64,
    ) -> Option<AfterPiece> {
        let pending = self.pending.get_mut(&piece.request_id).filter(|it| it.to.0 == from)?;
        let received = pending.received.get_or_insert_default();
        let fits = received.len() + piece.content.len() <= MAX_FRAME_BYTES + MAX_VALUE_BYTES;
        if piece.offset as usize != received.len() || !fits {
            return None;
        }
        received.extend_from_slice(&piece.content);
        if piece.is_last {
            let mut reader = Reader::new(mem::take(received).into());
            return Response::decode(&mut reader).ok().map(AfterPiece::Reply);
        }
        pending.until_us = now_us + TIMEOUT_US;
        Some(AfterPiece::Send(Box::new(pending.send(self.round_trip_us, now_us))))
    }

    /// Removes the request that a response of a peer answers. Returns its origin.
    pub(crate) fn answered(&mut self, from: PeerAddress, request_id: u64) -> Option<RequestOrigin> {
        self.pending.get(&request_id).filter(|pending| pending.to.0 == from)?;
        self.pending.remove(&request_id).map(|pending| pending.origin)
    }

    /// Removes the requests that will get no response: they have waited for too long, or the
    /// session of their peer is not live. Returns their origins.
    pub(crate) fn expire(
        &mut self,
        now_us: u64,
        is_live: impl Fn((PeerAddress, u64)) -> bool,
    ) -> Vec<RequestOrigin> {
        let is_over =
            |_: &u64, pending: &mut Pending| pending.until_us <= now_us || !is_live(pending.to);
        self.pending.extract_if(.., is_over).map(|(_, pending)| pending.origin).collect()
    }

    /// Removes the replies to requests that peers have passed on. Returns them with their peers.
    pub(crate) fn responses(
        &mut self,
        replies: &mut Vec<(ConnectionId, Response)>,
    ) -> Vec<(PeerAddress, Response)> {
        if self.taken.is_empty() {
            return Vec::new();
        }
        let of_peers = replies.extract_if(.., |(connection, _)| connection.is_peer());
        let message = |(connection, response): (_, Response)| {
            let peer = peer_of(connection);
            if let Some(taken) = self.taken.get_mut(&peer) {
                taken.serving.remove(&response.request_id);
            }
            (peer, response)
        };
        of_peers.map(message).collect()
    }
}

fn connection_of(PeerAddress { node, shard }: PeerAddress) -> ConnectionId {
    ConnectionId(ConnectionId::PEER | u64::from(node.0) << 16 | u64::from(shard.0))
}

fn peer_of(ConnectionId(number): ConnectionId) -> PeerAddress {
    let [.., node, shard] = [number >> 16, number].map(|part| part as u16);
    PeerAddress { node: NodeId(node), shard: ShardId(shard) }
}

#[cfg(test)]
mod tests {
    use palisade_wire::Outcome;

    use super::*;
    use crate::restore_rule::RestoreRule;

    fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(3) }
    }

    fn origin(request_id: u64) -> RequestOrigin {
        RequestOrigin {
            connection: ConnectionId(5),
            request_id,
            since_us: 0,
            restores: RestoreRule::UNBOUND,
        }
    }

    fn forward_to(
        forwarding: &mut Forwarding,
        request_id: u64,
        range: RangeId,
    ) -> Option<PeerBody> {
        forwarding.forward(origin(request_id), (at(1), 8), (range, Operation::Status), 0)
    }

    /// Passes a client's request on to session 8 of node 1. Returns the id for the peer.
    fn forward(forwarding: &mut Forwarding, request_id: u64) -> u64 {
        let body = forward_to(forwarding, request_id, RangeId(2)).unwrap();
        let id = forwarding.last_id;
        let request = Box::new(Request::new(id, Operation::Status));
        assert_eq!(body, PeerBody::Request { to_session: 8, request });
        id
    }

    #[test]
    fn each_request_of_a_session_is_taken_once() {
        let mut forwarding = Forwarding::new(6, 0);
        let mut take = |node, session, id| {
            let request = Request::new(id, Operation::Status);
            matches!(forwarding.take((at(node), session), &request, 0), Arrival::New(_))
        };
        assert!(take(1, 4, 1) && take(1, 4, 2) && take(2, 4, 1));
        assert!(!take(1, 4, 2) && !take(1, 4, 1) && !take(1, 3, 9));
        assert!(take(1, 5, 1), "the peer has restarted");
        assert!(take(1, 5, 4) && !take(1, 5, 3), "an earlier one is late");
    }

    #[test]
    fn response_ends_the_request_that_was_sent_to_its_peer() {
        let mut forwarding = Forwarding::new(6, 0);
        let [first, ..] = [11, 12, 13].map(|request_id| forward(&mut forwarding, request_id));
        assert!(forwarding.answered(at(2), first).is_none());
        assert_eq!(forwarding.answered(at(1), first).unwrap().request_id, 11);
        assert!(forwarding.answered(at(1), first).is_none());
        assert!(forwarding.expire(TIMEOUT_US - 1, |_| true).is_empty());
        assert_eq!(
            forwarding.expire(0, |(peer, _)| peer != at(1)).len(),
            2,
            "the peer is suspected"
        );
        assert!(forwarding.is_empty());
    }

    #[test]
    fn late_response_to_an_earlier_session_answers_no_request() {
        let before = forward(&mut Forwarding::new(6, 0), 11);
        let mut forwarding = Forwarding::new(7, 0);
        forward(&mut forwarding, 12);
        assert!(forwarding.answered(at(1), before).is_none());
    }

    #[test]
    fn range_without_answers_leaves_room_for_others() {
        let mut forwarding = Forwarding::new(6, 0);
        let mut forwards = |range| {
            let passed = (0..MAX_PENDING as u64)
                .map_while(|id| forward_to(&mut forwarding, id, RangeId(range)));
            passed.count()
        };
        assert_eq!([1, 2, 1].map(&mut forwards), [MAX_PENDING_OF_RANGE, MAX_PENDING_OF_RANGE, 0]);
    }

    #[test]
    fn responses_return_to_the_peer() {
        let mut forwarding = Forwarding::new(6, 0);
        let take = |forwarding: &mut Forwarding| {
            forwarding.take((at(7), 1), &Request::new(1, Operation::Status), 0)
        };
        let Arrival::New(origin) = take(&mut forwarding) else { panic!("it is the first") };
        assert!(matches!(take(&mut forwarding), Arrival::Serving));
        let response = Response { request_id: 1, outcome: Outcome::RolledBack };
        let mut replies =
            vec![(ConnectionId(2), response.clone()), (origin.connection, response.clone())];
        assert_eq!(forwarding.responses(&mut replies), [(at(7), response.clone())]);
        assert_eq!(replies, [(ConnectionId(2), response)]);
        assert!(matches!(take(&mut forwarding), Arrival::Late(_)), "the response may be lost");
    }
}

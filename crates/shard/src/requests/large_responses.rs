//! Sends the response to a forwarded read in pieces, if it has a large value. As one message, it
//! would exceed a frame and hold up heartbeats.
//!
//! An empty piece announces the response. The forwarding shard then requests one piece after the
//! other, and repeats a request without an answer. A response is dropped with its last piece, or
//! after 2 s without a request. Later requests get [`Rejection::Unknown`], and the client retries.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use palisade_wire::{
    Encode, MAX_PIECE_BYTES, MAX_VALUE_BYTES, Outcome, PeerAddress, Rejection, Response,
};

use super::forwarding::TIMEOUT_US;
use crate::protocol::messages::{PeerBody, ResponsePiece};

/// Once the kept responses have this size, further ones are replaced by [`Rejection::Overloaded`].
const MAX_KEPT_BYTES: usize = 3 * MAX_VALUE_BYTES;

/// The responses of which peers have not requested all pieces.
#[derive(Debug, Default)]
pub(super) struct LargeResponses {
    /// By the peer and the id of its request.
    kept: BTreeMap<(PeerAddress, u64), Kept>,
}

#[derive(Debug)]
struct Kept {
    encoded: Bytes,
    until_us: u64,
}

impl LargeResponses {
    /// Returns the message that holds a response, or that announces a large one.
    pub(super) fn send(&mut self, to: PeerAddress, response: Response, now_us: u64) -> PeerBody {
        let request_id = response.request_id;
        // The answer to a repeated request must not replace the first one.
        if self.kept.contains_key(&(to, request_id)) {
            return announcement(request_id);
        }
        if response.outcome.large_value_bytes().is_none() {
            return PeerBody::Response(response);
        }
        if self.kept.values().map(|kept| kept.encoded.len()).sum::<usize>() >= MAX_KEPT_BYTES {
            return rejected(request_id, Rejection::Overloaded);
        }
        let mut encoded = BytesMut::new();
        response.encode(&mut encoded);
        let kept = Kept { encoded: encoded.freeze(), until_us: now_us + TIMEOUT_US };
        self.kept.insert((to, request_id), kept);
        announcement(request_id)
    }

    /// Returns the message with the piece that begins at `offset`.
    pub(super) fn piece(
        &mut self,
        (to, request_id): (PeerAddress, u64),
        offset: u32,
        now_us: u64,
    ) -> PeerBody {
        let begin = offset as usize;
        let kept = self.kept.get_mut(&(to, request_id)).filter(|kept| begin < kept.encoded.len());
        let Some(kept) = kept else { return rejected(request_id, Rejection::Unknown) };
        kept.until_us = now_us + TIMEOUT_US;
        let end = kept.encoded.len().min(begin + MAX_PIECE_BYTES);
        let (content, is_last) = (kept.encoded.slice(begin..end), end == kept.encoded.len());
        if is_last {
            self.kept.remove(&(to, request_id));
        }
        PeerBody::ResponsePiece(ResponsePiece { request_id, offset, is_last, content })
    }

    /// Drops the responses whose peers have given up.
    pub(super) fn expire(&mut self, now_us: u64) {
        self.kept.retain(|_, kept| now_us < kept.until_us);
    }
}

fn announcement(request_id: u64) -> PeerBody {
    let content = Bytes::new();
    PeerBody::ResponsePiece(ResponsePiece { request_id, offset: 0, is_last: false, content })
}

fn rejected(request_id: u64, rejection: Rejection) -> PeerBody {
    PeerBody::Response(Response { request_id, outcome: Outcome::Rejected(rejection) })
}

#[cfg(test)]
mod tests {
    use palisade_clock::Timestamp;
    use palisade_wire::{Basis, NodeId, ShardId};

    use super::*;

    #[test]
    fn kept_responses_are_bounded_and_expire() {
        let (to, ts) = (PeerAddress { node: NodeId(1), shard: ShardId(0) }, Timestamp::ZERO);
        let value = Some(vec![0; MAX_VALUE_BYTES].into());
        let outcome = Outcome::Value { value, version_ts: ts, basis: Basis::AsOf(ts) };
        let mut responses = LargeResponses::default();
        let send =
            |request_id| responses.send(to, Response { request_id, outcome: outcome.clone() }, 0);
        assert_eq!([0, 1, 2, 3].map(send)[3], rejected(3, Rejection::Overloaded));
        assert_eq!(responses.piece((to, 1), u32::MAX, 1), rejected(1, Rejection::Unknown));
        let repeated = Response { request_id: 2, outcome: Outcome::Rejected(Rejection::Unknown) };
        assert_eq!(responses.send(to, repeated, 1), announcement(2));
        responses.piece((to, 2), 0, 1);
        responses.expire(TIMEOUT_US);
        assert!(responses.kept.keys().eq([&(to, 2)]));
    }
}

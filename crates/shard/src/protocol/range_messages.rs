//! The messages between ranges: those that settle transactions over several of them, and the
//! reports of chains to the control plane's range.
//!
//! A message is addressed to a range, and finds the replica that sequences its writes: see
//! `courier`.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_txn::{HandOver, TxnMessage, Vote};
use palisade_wire::{
    Decode, Encode, Evaluation, NodeId, PeerAddress, RangeId, Reader, ShardId, WireError,
};

use super::{catch_up_messages::CatchUpMessage, policy_messages::NodePolicy};

/// Limit on the envelopes in one message between shards.
pub(crate) const MAX_BUNDLED: usize = 64;

/// Limits on the part or the results in a message that is bundled with others.
const MAX_SMALL_BYTES: usize = 1024;
const MAX_SMALL_PARTS: usize = 16;

/// A message from one range to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeEnvelope {
    /// The shard that sends it.
    pub from: PeerAddress,
    /// The sending range.
    pub from_range: RangeId,
    /// The shard that it is for. Other shards pass it on.
    pub to: PeerAddress,
    /// The receiving range.
    pub to_range: RangeId,
    /// How often it was passed on to the replica that sequences the writes, or over a third node.
    pub redirects: u8,
    /// The message.
    pub message: RangeMessage,
}

// `ReadOnlyVote` is packed for this.
const _: () = assert!(size_of::<RangeEnvelope>() <= 128, "each move of more calls `memcpy`");

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeMessage {
    /// A step of two-phase commit.
    Txn(TxnMessage),
    /// To the control plane's range: an encoded [`LoadReport`](palisade_control::LoadReport). From
    /// version 20 on.
    Load(Bytes),
    /// From the control plane's range to a Raft leader, for a more even load. From version 20 on.
    Transfer {
        /// The next leader.
        to: PeerAddress,
    },
    /// To the control plane's range: what a shard has found out about its ranges, as encoded by
    /// [`ShardReport::to_bytes`](palisade_control::ShardReport::to_bytes).
    Reports(Bytes),
    /// To one replica, which may be the next leader of some keys. From version 22 on.
    HandOver {
        /// The locks of patient transactions. They replace those of the sender's earlier messages.
        locks: Box<HandOver>,
        /// When the sender has collected them.
        sent_ts: Timestamp,
    },
    /// Acknowledges a [`RangeMessage::HandOver`]. From version 22 on.
    HandOverReceived {
        /// That of the acknowledged message.
        sent_ts: Timestamp,
    },
    /// Between a parent and a pending child on the same node. It has no encoding.
    CatchUp(CatchUpMessage),
    /// Between shard 0 and another shard of the same node. It has no encoding.
    Greeting(Greeting),
    /// From shard 0 to another shard of the same node. It has no encoding.
    Policy(NodePolicy),
}

/// The part of a heartbeat that the shards of one node exchange, if the nodes differ in size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// The incarnation of the sender's log.
    pub(crate) incarnation: u64,
    /// The incarnation that the sender has durably registered for the receiver, or 0.
    pub(crate) registered: u64,
    /// The version of the sender's range map.
    pub(crate) ranges_version: u64,
}

impl RangeMessage {
    /// Returns true for a step of two-phase commit that may be bundled with others.
    #[inline]
    pub(crate) fn is_small(&self) -> bool {
        match self {
            Self::Txn(TxnMessage::Prepare(request)) => {
                let part = &request.part.commit;
                part.parts() <= MAX_SMALL_PARTS && part.bytes() <= MAX_SMALL_BYTES
            }
            Self::Txn(TxnMessage::Vote(Vote {
                evaluation: Evaluation::Holds(integers), ..
            })) => integers.len() <= MAX_SMALL_PARTS,
            Self::Txn(TxnMessage::Vote(vote)) => vote.evaluation.value_bytes() <= MAX_SMALL_BYTES,
            other => matches!(other, Self::Txn(_)),
        }
    }

    /// Returns true if no request waits for it.
    #[inline]
    pub(crate) fn is_deferred(&self) -> bool {
        matches!(self, Self::Txn(TxnMessage::Done { .. }))
    }

    /// See [`TxnMessage::answer_of_retired`].
    pub(crate) fn answer_of_retired(&self) -> Option<Self> {
        let Self::Txn(message) = self else { return None };
        message.answer_of_retired().map(Self::Txn)
    }

    /// Returns the timestamp that the message proposes for a commit, or [`Timestamp::ZERO`].
    pub(crate) fn proposed_ts(&self) -> Timestamp {
        if let Self::Txn(message) = self { message.proposed_ts() } else { Timestamp::ZERO }
    }
}

impl RangeEnvelope {
    /// Addresses a message from one replica to another.
    pub(crate) fn new(
        (from, from_range): (PeerAddress, RangeId),
        (to, to_range): (PeerAddress, RangeId),
        message: RangeMessage,
    ) -> Self {
        Self { from, from_range, to, to_range, redirects: 0, message }
    }

    /// Decodes a number of envelopes, and then these.
    pub(crate) fn decode_bundle(reader: &mut Reader) -> Result<Vec<Self>, WireError> {
        let count @ 2..=MAX_BUNDLED = usize::from(reader.u8()?) else {
            return Err(WireError::Invalid("a bundle has too few or too many messages"));
        };
        reader.list(count)
    }

    /// Returns the shard of `node` that takes this message from another shard of that node. Shard 0
    /// passes on those for other nodes.
    pub fn next_shard(&self, node: NodeId) -> ShardId {
        if self.to.node == node { self.to.shard } else { ShardId(0) }
    }

    /// Returns about how many bytes the message adds to the log of the receiver.
    pub(crate) fn log_bytes(&self) -> u64 {
        match &self.message {
            RangeMessage::Txn(TxnMessage::Prepare(request)) => request.part.commit.bytes() as u64,
            _ => 0,
        }
    }
}

impl Encode for RangeEnvelope {
    fn encode(&self, out: &mut BytesMut) {
        let ends = [(self.from, self.from_range), (self.to, self.to_range)].map(|(at, range)| {
            u64::from(at.node.0) | u64::from(at.shard.0) << 16 | u64::from(range.0) << 32
        });
        out.extend_from_slice(ends.map(u64::to_le_bytes).as_flattened());
        out.put_u8(self.redirects);
        match &self.message {
            RangeMessage::Txn(message) => message.encode(out),
            RangeMessage::Load(report) => {
                out.put_u8(12);
                report.encode(out);
            }
            RangeMessage::Transfer { to } => {
                out.put_u8(13);
                to.encode(out);
            }
            RangeMessage::HandOver { locks, sent_ts } => {
                out.put_u8(42);
                locks.encode(out);
                out.put_u64_le(sent_ts.to_bits());
            }
            RangeMessage::HandOverReceived { sent_ts } => {
                out.put_u8(43);
                out.put_u64_le(sent_ts.to_bits());
            }
            RangeMessage::CatchUp(_) | RangeMessage::Greeting(_) | RangeMessage::Policy(_) => {
                unreachable!("this message never leaves its node")
            }
            RangeMessage::Reports(reports) => {
                out.put_u8(8);
                reports.encode(out);
            }
        }
    }
}

impl Decode for RangeEnvelope {
    #[inline(always)]
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let [(from, from_range), (to, to_range)] = reader.u64s()?.map(|end| {
            let at = PeerAddress { node: NodeId(end as u16), shard: ShardId((end >> 16) as u16) };
            (at, RangeId((end >> 32) as u32))
        });
        let redirects = reader.u8()?;
        let message = match reader.u8()? {
            8 => RangeMessage::Reports(reader.bytes()?),
            12 => RangeMessage::Load(reader.bytes()?),
            13 => RangeMessage::Transfer { to: PeerAddress::decode(reader)? },
            42 => RangeMessage::HandOver {
                locks: Box::new(HandOver::decode(reader)?),
                sent_ts: Timestamp::from_bits(reader.u64()?),
            },
            43 => RangeMessage::HandOverReceived { sent_ts: Timestamp::from_bits(reader.u64()?) },
            tag => RangeMessage::Txn(TxnMessage::decode_after(tag, reader)?),
        };
        Ok(Self { from, from_range, to, to_range, redirects, message })
    }
}

#[cfg(test)]
mod tests {
    use palisade_txn::{Ballot, PrepareRequest, ReadOnlyVote, Vote};
    use palisade_wire::{
        Commit, LockClaim, NodeId, Participant, Rejection, SessionId, ShardId, TxnId, decode_exact,
    };

    use super::*;

    #[test]
    fn message_encoding_round_trips() {
        let txn = TxnId { session: SessionId(7), sequence: 9 };
        let (ts, at) = (Timestamp::from_physical_us(5), |node| PeerAddress {
            node: NodeId(node),
            shard: ShardId(3),
        });
        let part = Participant {
            range: RangeId(4),
            settled_below: 2,
            claim: LockClaim { owner: txn, start_ts: None, token: None },
            commit: Commit::new().put("k", "v"),
            is_sent: true,
        };
        let ballot = Ballot { term: 3, begun_ts: ts };
        let vote = |vote: Result<_, _>, read_only| {
            let deadline_ts = if vote.is_ok() { ts } else { Timestamp::MAX };
            let vote =
                Vote { read_only, deadline_ts, blocks_older: true, ..Vote::new(txn, ts, vote) };
            RangeMessage::Txn(TxnMessage::Vote(vote))
        };
        let messages = [
            RangeMessage::Txn(TxnMessage::Prepare(Box::new(PrepareRequest {
                txn,
                expires_ts: ts,
                part,
                ballot,
                accepts_read_only: true,
            }))),
            vote(Ok(ts), None),
            vote(Ok(ts), Some(ReadOnlyVote { ballot, until_ts: ts })),
            vote(Err(Rejection::KeySize { bytes: 5 }), None),
            RangeMessage::Txn(TxnMessage::Decision { txn, expires_ts: ts, commit_ts: Some(ts) }),
            RangeMessage::Txn(TxnMessage::Decision { txn, expires_ts: ts, commit_ts: None }),
            RangeMessage::Txn(TxnMessage::Done { txn }),
            RangeMessage::Load(Bytes::from_static(b"load")),
            RangeMessage::Transfer { to: at(3) },
            RangeMessage::HandOver {
                locks: Box::new(HandOver { term: 3, owners: Vec::new() }),
                sent_ts: ts,
            },
            RangeMessage::HandOverReceived { sent_ts: ts },
            RangeMessage::Txn(TxnMessage::Prevent { txn, expires_ts: ts }),
            RangeMessage::Txn(TxnMessage::Prevented { txn, expires_ts: ts }),
            RangeMessage::Txn(TxnMessage::Release { txn, ballot, commit_ts: ts }),
            RangeMessage::Reports(Bytes::from_static(b"reports")),
        ];
        for message in messages {
            let envelope = RangeEnvelope {
                from: at(1),
                from_range: RangeId(2),
                to: at(2),
                to_range: RangeId(4),
                redirects: 1,
                message,
            };
            let mut out = BytesMut::new();
            envelope.encode(&mut out);
            assert_eq!(decode_exact::<RangeEnvelope>(out.freeze()).unwrap(), envelope);
        }
    }
}

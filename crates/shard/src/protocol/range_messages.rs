//! The messages between ranges: those that settle transactions over several of them, and the
//! reports of chains to the control plane's range.
//!
//! ```text
//! coordinator ──Prepare──▶ participant
//!             ◀───Vote────
//!             ──Decision─▶
//!             ◀───Done────
//!
//! coordinator ──Prevent──▶ participant, after a change of the coordinator's leader
//!             ◀───Vote or Prevented
//!
//! coordinator ──Prepare──▶ participant in which the transaction has only read
//!             ◀───Vote────
//!             ──Release──▶
//! ```
//!
//! The client may have sent the first `Prepare` itself: see
//! [`Operation::Prepare`](palisade_wire::Operation::Prepare).
//!
//! Each may be lost, late or doubled. Its sender repeats it until it is answered, except a release:
//! the participant votes again. A vote is also the question for the decision. All tries of a
//! transaction have the same expiry. Messages with another expiry belong to another attempt, and do
//! not count for this one. A message is addressed to a range, and finds the replica that sequences
//! its writes: see `courier`.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_txn::{Prepared, decode_deadline_ts};
use palisade_wire::{
    Decode, Encode, Evaluation, NodeId, Participant, PeerAddress, RangeId, Reader, Rejection,
    ShardId, TxnId, WireError,
};

use super::{feed_messages::FeedMessage, policy_messages::NodePolicy};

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

// `Promise` is packed for this.
const _: () = assert!(size_of::<RangeEnvelope>() <= 128, "each move of more calls `memcpy`");

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeMessage {
    /// The coordinator asks a participant to prepare its part.
    Prepare(Box<PrepareRequest>),
    /// A participant votes, and asks for the decision.
    Vote(Vote),
    /// The coordinator's range has decided.
    Decision {
        /// The transaction.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
        /// The timestamp of its writes, or `None` if it is aborted.
        commit_ts: Option<Timestamp>,
    },
    /// A later leader of the coordinator's range asks if the participant has prepared its part. If
    /// not, it must never do so.
    Prevent {
        /// The transaction.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
    },
    /// The participant's range has not prepared its part, and never will.
    Prevented {
        /// The transaction.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
    },
    /// The coordinator no longer relies on what a participant has promised.
    Release {
        /// The transaction.
        txn: TxnId,
        /// The count of votes for which the promise was made.
        ballot: Ballot,
        /// Later commits of the participant's range must be above this timestamp.
        commit_ts: Timestamp,
    },
    /// To the control plane's range: an encoded [`LoadReport`](palisade_control::LoadReport). From
    /// version 20 on.
    Load(Bytes),
    /// From the control plane's range to a Raft leader, for a more even load. From version 20 on.
    Transfer {
        /// The next leader.
        to: PeerAddress,
    },
    /// The participant's range has applied the decision to commit.
    Done {
        /// The transaction.
        txn: TxnId,
    },
    /// To the control plane's range: what a shard has found out about its ranges, as encoded by
    /// [`ShardReport::to_bytes`](palisade_control::ShardReport::to_bytes).
    Reports(Bytes),
    /// Between a predecessor and a shadow on the same node. It has no encoding.
    Feed(FeedMessage),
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

/// Identifies a count of votes. Of two for one transaction, the later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot {
    /// The term in which the coordinator leads its range.
    pub term: u64,
    /// When it began, by the clock of the coordinator's node.
    pub begun_ts: Timestamp,
}

/// A vote without a log entry, of a range in which the transaction has only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub struct Promise {
    /// The vote counts only there.
    pub ballot: Ballot,
    /// The vote holds for a commit up to this timestamp.
    pub until_ts: Timestamp,
}

/// The part of a transaction that a participant is asked to prepare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrepareRequest {
    /// The transaction.
    pub txn: TxnId,
    /// The transaction is not prepared after this timestamp.
    pub expires_ts: Timestamp,
    /// The part.
    pub part: Participant,
    /// The count that the vote is for.
    pub ballot: Ballot,
    /// True if the vote may be a promise.
    pub may_promise: bool,
}

/// A participant's vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The transaction.
    pub txn: TxnId,
    /// The transaction is not decided to commit after this timestamp.
    pub expires_ts: Timestamp,
    /// The floor of the prepared transaction, or why it is not prepared.
    pub vote: Result<Timestamp, Rejection>,
    /// The result of the prepared part's conditions and arithmetic. From version 20 on.
    pub evaluation: Evaluation,
    /// See [`Prepare::deadline_ts`](palisade_txn::Prepare::deadline_ts).
    pub deadline_ts: Timestamp,
    /// `None` if the part is prepared in the log.
    pub promise: Option<Promise>,
    /// True if an older transaction waits for its locks. It may hold locks that this one waits for
    /// in another range.
    pub blocks_older: bool,
    /// True if the participant has voted before, and has waited for the decision since.
    pub is_repeated: bool,
}

impl Vote {
    /// Returns a first vote, which is no promise.
    pub fn new(txn: TxnId, expires_ts: Timestamp, vote: Result<Timestamp, Rejection>) -> Self {
        let (evaluation, deadline_ts) = (Evaluation::PLAIN, Timestamp::MAX);
        let (promise, blocks_older, is_repeated) = Default::default();
        Self { txn, expires_ts, vote, evaluation, deadline_ts, promise, blocks_older, is_repeated }
    }

    /// Returns the first vote for a prepared part.
    pub(crate) fn of(Prepared { prepare, floor_ts, evaluation, .. }: &Prepared) -> Self {
        Self {
            evaluation: evaluation.clone(),
            deadline_ts: prepare.deadline_ts,
            ..Self::new(prepare.txn, prepare.expires_ts, Ok(*floor_ts))
        }
    }
}

impl RangeMessage {
    /// Returns the answer of a retired range. It had no prepared transaction and no decision that a
    /// participant lacked, and it never orders another entry.
    pub(crate) fn answer_of_retired(&self) -> Option<Self> {
        match *self {
            Self::Prepare(ref request) => Some(Self::Vote(Vote::new(
                request.txn,
                request.expires_ts,
                Err(Rejection::WrongRange),
            ))),
            Self::Prevent { txn, expires_ts } => Some(Self::Prevented { txn, expires_ts }),
            Self::Decision { txn, commit_ts: Some(_), .. } => Some(Self::Done { txn }),
            // The transaction may have committed, at the end of the promise at the latest.
            Self::Vote(Vote { txn, promise: Some(Promise { ballot, until_ts }), .. }) => {
                Some(Self::Release { txn, ballot, commit_ts: until_ts })
            }
            Self::Vote(Vote { txn, expires_ts, vote: Ok(_), .. }) => {
                Some(Self::Decision { txn, expires_ts, commit_ts: None })
            }
            _ => None,
        }
    }

    /// Returns the timestamp that the message proposes for a commit, or [`Timestamp::ZERO`].
    pub(crate) fn proposed_ts(&self) -> Timestamp {
        let proposed = match self {
            Self::Vote(vote) => vote.vote.ok(),
            Self::Decision { commit_ts, .. } => *commit_ts,
            Self::Release { commit_ts, .. } => Some(*commit_ts),
            Self::Prepare(_)
            | Self::Load(_)
            | Self::Transfer { .. }
            | Self::Done { .. }
            | Self::Reports(_)
            | Self::Feed(_)
            | Self::Greeting(_)
            | Self::Policy(_)
            | Self::Prevent { .. }
            | Self::Prevented { .. } => None,
        };
        proposed.unwrap_or_default()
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

    /// Returns the shard of `node` that takes this message from another shard of that node. Shard 0
    /// passes on those for other nodes.
    pub fn next_shard(&self, node: NodeId) -> ShardId {
        if self.to.node == node { self.to.shard } else { ShardId(0) }
    }

    /// Returns about how many bytes the message adds to the log of the receiver.
    pub(crate) fn log_bytes(&self) -> u64 {
        match &self.message {
            RangeMessage::Prepare(request) => request.part.commit.bytes() as u64,
            _ => 0,
        }
    }
}

impl Encode for Ballot {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.term);
        out.put_u64_le(self.begun_ts.to_bits());
    }
}

impl Decode for Ballot {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { term: reader.u64()?, begun_ts: Timestamp::from_bits(reader.u64()?) })
    }
}

impl Encode for RangeEnvelope {
    fn encode(&self, out: &mut BytesMut) {
        self.from.encode(out);
        out.put_u32_le(self.from_range.0);
        self.to.encode(out);
        out.put_u32_le(self.to_range.0);
        out.put_u8(self.redirects);
        match &self.message {
            RangeMessage::Prepare(request) => {
                out.put_u8(1);
                request.txn.encode(out);
                out.put_u64_le(request.expires_ts.to_bits());
                request.part.encode(out);
                request.ballot.encode(out);
                out.put_u8(u8::from(request.may_promise));
            }
            RangeMessage::Vote(Vote {
                txn,
                expires_ts,
                vote,
                evaluation,
                deadline_ts,
                promise,
                blocks_older,
                is_repeated,
            }) => {
                if *deadline_ts < Timestamp::MAX {
                    out.put_u8(20);
                    out.put_u64_le(deadline_ts.to_bits());
                    evaluation.encode(out);
                } else if *evaluation == Evaluation::PLAIN {
                    out.put_u8(2);
                } else {
                    out.put_u8(14);
                    evaluation.encode(out);
                }
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
                out.put_u8(u8::from(promise.is_some()));
                if let Some(Promise { ballot, until_ts }) = *promise {
                    ballot.encode(out);
                    out.put_u64_le(until_ts.to_bits());
                }
                out.put_u8(u8::from(*blocks_older));
                out.put_u8(u8::from(*is_repeated));
                out.put_u8(u8::from(vote.is_ok()));
                match vote {
                    Ok(floor_ts) => out.put_u64_le(floor_ts.to_bits()),
                    Err(rejection) => rejection.encode(out),
                }
            }
            RangeMessage::Decision { txn, expires_ts, commit_ts } => {
                out.put_u8(3);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
                out.put_u8(u8::from(commit_ts.is_some()));
                if let Some(commit_ts) = commit_ts {
                    out.put_u64_le(commit_ts.to_bits());
                }
            }
            RangeMessage::Load(report) => {
                out.put_u8(12);
                report.encode(out);
            }
            RangeMessage::Transfer { to } => {
                out.put_u8(13);
                to.encode(out);
            }
            RangeMessage::Done { txn } => {
                out.put_u8(4);
                txn.encode(out);
            }
            RangeMessage::Prevent { txn, expires_ts } => {
                out.put_u8(5);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            RangeMessage::Prevented { txn, expires_ts } => {
                out.put_u8(6);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            RangeMessage::Release { txn, ballot, commit_ts } => {
                out.put_u8(7);
                txn.encode(out);
                ballot.encode(out);
                out.put_u64_le(commit_ts.to_bits());
            }
            RangeMessage::Feed(_) | RangeMessage::Greeting(_) | RangeMessage::Policy(_) => {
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
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let from = PeerAddress::decode(reader)?;
        let from_range = RangeId(reader.u32()?);
        let to = PeerAddress::decode(reader)?;
        let to_range = RangeId(reader.u32()?);
        let redirects = reader.u8()?;
        let message = match reader.u8()? {
            1 => RangeMessage::Prepare(Box::new(PrepareRequest {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                part: Participant::decode(reader)?,
                ballot: Ballot::decode(reader)?,
                may_promise: reader.bool()?,
            })),
            tag @ (2 | 14 | 20) => RangeMessage::Vote(Vote {
                deadline_ts: if tag == 20 { decode_deadline_ts(reader)? } else { Timestamp::MAX },
                evaluation: match (tag != 2).then(|| Evaluation::decode(reader)).transpose()? {
                    Some(evaluation) if tag == 14 && evaluation == Evaluation::PLAIN => {
                        return Err(WireError::Invalid("a plain vote has the long form"));
                    }
                    evaluation => evaluation.unwrap_or(Evaluation::PLAIN),
                },
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                promise: if reader.bool()? {
                    let ballot = Ballot::decode(reader)?;
                    Some(Promise { ballot, until_ts: Timestamp::from_bits(reader.u64()?) })
                } else {
                    None
                },
                blocks_older: reader.bool()?,
                is_repeated: reader.bool()?,
                vote: if reader.bool()? {
                    Ok(Timestamp::from_bits(reader.u64()?))
                } else {
                    Err(Rejection::decode(reader)?)
                },
            }),
            3 => RangeMessage::Decision {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                commit_ts: if reader.bool()? {
                    Some(Timestamp::from_bits(reader.u64()?))
                } else {
                    None
                },
            },
            4 => RangeMessage::Done { txn: TxnId::decode(reader)? },
            5 => RangeMessage::Prevent {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            6 => RangeMessage::Prevented {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            7 => RangeMessage::Release {
                txn: TxnId::decode(reader)?,
                ballot: Ballot::decode(reader)?,
                commit_ts: Timestamp::from_bits(reader.u64()?),
            },
            8 => RangeMessage::Reports(reader.bytes()?),
            12 => RangeMessage::Load(reader.bytes()?),
            13 => RangeMessage::Transfer { to: PeerAddress::decode(reader)? },
            tag => return Err(WireError::UnknownTag { what: "message to a range", tag }),
        };
        Ok(Self { from, from_range, to, to_range, redirects, message })
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Commit, LockClaim, NodeId, SessionId, ShardId, decode_exact};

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
        let vote = |vote: Result<_, _>, promise| {
            let deadline_ts = if vote.is_ok() { ts } else { Timestamp::MAX };
            let vote =
                Vote { promise, deadline_ts, blocks_older: true, ..Vote::new(txn, ts, vote) };
            RangeMessage::Vote(vote)
        };
        let messages = [
            RangeMessage::Prepare(Box::new(PrepareRequest {
                txn,
                expires_ts: ts,
                part,
                ballot,
                may_promise: true,
            })),
            vote(Ok(ts), None),
            vote(Ok(ts), Some(Promise { ballot, until_ts: ts })),
            vote(Err(Rejection::KeySize { bytes: 5 }), None),
            RangeMessage::Decision { txn, expires_ts: ts, commit_ts: Some(ts) },
            RangeMessage::Decision { txn, expires_ts: ts, commit_ts: None },
            RangeMessage::Done { txn },
            RangeMessage::Load(Bytes::from_static(b"load")),
            RangeMessage::Transfer { to: at(3) },
            RangeMessage::Prevent { txn, expires_ts: ts },
            RangeMessage::Prevented { txn, expires_ts: ts },
            RangeMessage::Release { txn, ballot, commit_ts: ts },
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

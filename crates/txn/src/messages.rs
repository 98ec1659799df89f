//! The messages of two-phase commit.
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
//! not count for this one.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{
    CommitRequest, Decode, Encode, Evaluation, Participant, Reader, Rejection, TxnId, WireError,
};

use crate::{Prepared, part::decode_deadline_ts};

/// A message between a coordinator and a participant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnMessage {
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
    /// The coordinator ends a read-only vote.
    Release {
        /// The transaction.
        txn: TxnId,
        /// The count of votes for which it was cast.
        ballot: Ballot,
        /// Later commits of the participant's range must be above this timestamp.
        commit_ts: Timestamp,
    },
    /// The participant's range has applied the decision to commit.
    Done {
        /// The transaction.
        txn: TxnId,
    },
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
pub struct ReadOnlyVote {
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
    /// True if the vote may be read-only.
    pub accepts_read_only: bool,
}

/// A participant's vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The transaction.
    pub txn: TxnId,
    /// The transaction is not decided to commit after this timestamp.
    pub expires_ts: Timestamp,
    /// The prepare timestamp, or why the part is not prepared.
    pub vote: Result<Timestamp, Rejection>,
    /// The result of the prepared part's conditions and arithmetic. From version 20 on.
    pub evaluation: Evaluation,
    /// See [`Prepare::deadline_ts`](crate::Prepare::deadline_ts).
    pub deadline_ts: Timestamp,
    /// `None` if the part is prepared in the log.
    pub read_only: Option<ReadOnlyVote>,
    /// True if an older transaction waits for its locks. It may hold locks that this one waits for
    /// in another range.
    pub blocks_older: bool,
    /// True if the participant has voted before, and has waited for the decision since.
    pub is_repeated: bool,
}

impl Vote {
    /// Returns a first vote, which is not read-only.
    pub fn new(txn: TxnId, expires_ts: Timestamp, vote: Result<Timestamp, Rejection>) -> Self {
        let (evaluation, deadline_ts) = (Evaluation::PLAIN, Timestamp::MAX);
        let (read_only, blocks_older, is_repeated) = Default::default();
        Self {
            txn,
            expires_ts,
            vote,
            evaluation,
            deadline_ts,
            read_only,
            blocks_older,
            is_repeated,
        }
    }

    /// Returns the first vote for a prepared part.
    pub(crate) fn of(Prepared { prepare, prepare_ts, evaluation, .. }: &Prepared) -> Self {
        Self {
            evaluation: evaluation.clone(),
            deadline_ts: prepare.deadline_ts,
            ..Self::new(prepare.txn, prepare.expires_ts, Ok(*prepare_ts))
        }
    }
}

impl PrepareRequest {
    #[inline]
    pub(crate) fn into_commit(self) -> CommitRequest {
        let Self { txn, expires_ts, part: Participant { settled_below, commit, .. }, .. } = self;
        CommitRequest { txn, settled_below, expires_ts, commit }
    }
}

impl TxnMessage {
    /// Returns the answer of a retired range. It had no prepared transaction and no decision that a
    /// participant lacked, and it never proposes another entry.
    pub fn answer_of_retired(&self) -> Option<Self> {
        match *self {
            Self::Prepare(ref request) => Some(Self::Vote(Vote::new(
                request.txn,
                request.expires_ts,
                Err(Rejection::WrongRange),
            ))),
            Self::Prevent { txn, expires_ts } => Some(Self::Prevented { txn, expires_ts }),
            Self::Decision { txn, commit_ts: Some(_), .. } => Some(Self::Done { txn }),
            // The transaction may have committed, at the end of the vote at the latest.
            Self::Vote(Vote {
                txn, read_only: Some(ReadOnlyVote { ballot, until_ts }), ..
            }) => Some(Self::Release { txn, ballot, commit_ts: until_ts }),
            Self::Vote(Vote { txn, expires_ts, vote: Ok(_), .. }) => {
                Some(Self::Decision { txn, expires_ts, commit_ts: None })
            }
            _ => None,
        }
    }

    /// Returns the timestamp that the message proposes for a commit, or [`Timestamp::ZERO`].
    pub fn proposed_ts(&self) -> Timestamp {
        let proposed = match self {
            Self::Vote(vote) => vote.vote.ok(),
            Self::Decision { commit_ts, .. } => *commit_ts,
            Self::Release { commit_ts, .. } => Some(*commit_ts),
            Self::Prepare(_)
            | Self::Done { .. }
            | Self::Prevent { .. }
            | Self::Prevented { .. } => None,
        };
        proposed.unwrap_or_default()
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

impl Encode for TxnMessage {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Prepare(request) => {
                out.put_u8(1);
                request.txn.encode(out);
                out.put_u64_le(request.expires_ts.to_bits());
                request.part.encode(out);
                request.ballot.encode(out);
                out.put_u8(u8::from(request.accepts_read_only));
            }
            Self::Vote(Vote {
                txn,
                expires_ts,
                vote,
                evaluation,
                deadline_ts,
                read_only,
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
                out.put_u8(u8::from(read_only.is_some()));
                if let Some(ReadOnlyVote { ballot, until_ts }) = *read_only {
                    ballot.encode(out);
                    out.put_u64_le(until_ts.to_bits());
                }
                out.extend_from_slice(&[*blocks_older, *is_repeated, vote.is_ok()].map(u8::from));
                match vote {
                    Ok(prepare_ts) => out.put_u64_le(prepare_ts.to_bits()),
                    Err(rejection) => rejection.encode(out),
                }
            }
            Self::Decision { txn, expires_ts, commit_ts } => {
                out.put_u8(3);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
                out.put_u8(u8::from(commit_ts.is_some()));
                if let Some(commit_ts) = commit_ts {
                    out.put_u64_le(commit_ts.to_bits());
                }
            }
            Self::Done { txn } => {
                out.put_u8(4);
                txn.encode(out);
            }
            Self::Prevent { txn, expires_ts } => {
                out.put_u8(5);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            Self::Prevented { txn, expires_ts } => {
                out.put_u8(6);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            Self::Release { txn, ballot, commit_ts } => {
                out.put_u8(7);
                txn.encode(out);
                ballot.encode(out);
                out.put_u64_le(commit_ts.to_bits());
            }
        }
    }
}

impl TxnMessage {
    /// Decodes a message after its first byte. Other messages between ranges share these tags.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the tag is unknown, or the message is malformed. Not retryable.
    #[inline(always)]
    pub fn decode_after(tag: u8, reader: &mut Reader) -> Result<Self, WireError> {
        Ok(match tag {
            1 => Self::Prepare(Box::new(PrepareRequest {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                part: Participant::decode(reader)?,
                ballot: Ballot::decode(reader)?,
                accepts_read_only: reader.bool()?,
            })),
            tag @ (2 | 14 | 20) => Self::Vote(Vote {
                deadline_ts: if tag == 20 { decode_deadline_ts(reader)? } else { Timestamp::MAX },
                evaluation: match (tag != 2).then(|| Evaluation::decode(reader)).transpose()? {
                    Some(evaluation) if tag == 14 && evaluation == Evaluation::PLAIN => {
                        return Err(WireError::Invalid("a plain vote has the long form"));
                    }
                    evaluation => evaluation.unwrap_or(Evaluation::PLAIN),
                },
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                read_only: if reader.bool()? {
                    let ballot = Ballot::decode(reader)?;
                    Some(ReadOnlyVote { ballot, until_ts: Timestamp::from_bits(reader.u64()?) })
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
            3 => Self::Decision {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                commit_ts: if reader.bool()? {
                    Some(Timestamp::from_bits(reader.u64()?))
                } else {
                    None
                },
            },
            4 => Self::Done { txn: TxnId::decode(reader)? },
            5 => Self::Prevent {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            6 => Self::Prevented {
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            7 => Self::Release {
                txn: TxnId::decode(reader)?,
                ballot: Ballot::decode(reader)?,
                commit_ts: Timestamp::from_bits(reader.u64()?),
            },
            tag => return Err(WireError::UnknownTag { what: "message to a range", tag }),
        })
    }
}

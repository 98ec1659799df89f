//! Responses to client requests.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{
    Basis, ChangeFeedRefusal, ChangeFeedReply, ClusterVersion, CompactionProgress, Decode, Encode,
    LockWait, MAX_PIECE_BYTES, MAX_READ_ITEMS, NodeVersions, Page, RangeId, Reader, Rejection,
    SessionReply, ShardStatus, WireError, codec::put_bytes, program::PackedPage,
};

/// The response to a [`Request`](crate::Request).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The id of the request.
    pub request_id: u64,
    /// The outcome of the request.
    pub outcome: Outcome,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The commit took effect. It is durable and replicated.
    Committed {
        /// The timestamp of the versions that it wrote.
        commit_ts: Timestamp,
        /// How long the response waited for `commit_ts` to pass, in microseconds.
        waited_us: u32,
    },
    /// Like `Committed`, for a commit that [wants results](crate::Commit::wants_results). A retry
    /// gets `Committed`, because results are not remembered. From version 20 on.
    Computed {
        /// The timestamp of the versions that it wrote.
        commit_ts: Timestamp,
        /// How long the response waited for `commit_ts` to pass, in microseconds.
        waited_us: u32,
        /// Each key whose last write is computed, with its integer.
        results: Vec<(Bytes, i64)>,
    },
    /// Like `ConditionFailed`, for a commit over several ranges. A retry is aborted. From version
    /// 20 on.
    PartsFailed {
        /// The range of each part that has failed, and the index of the condition in that part.
        conditions: Vec<(RangeId, u16)>,
        /// No version that was evaluated is above this timestamp.
        as_of_ts: Timestamp,
    },
    /// A condition did not hold. Nothing was changed, and no retry under this id will change it.
    ConditionFailed {
        /// Index of the condition in the request. The writes are counted after the conditions: one
        /// whose integer can't be computed fails in the same way.
        condition: u16,
        /// The timestamp of the range's last commit when the conditions were evaluated.
        as_of_ts: Timestamp,
    },
    /// The value of a key, with the timestamp of its version or tombstone.
    Value {
        /// The state that was read.
        basis: Basis,
        /// The timestamp of the version or tombstone. If the replica keeps neither: zero for
        /// [`Basis::AsOf`], otherwise the horizon of the garbage collection.
        version_ts: Timestamp,
        /// The value, or `None` if the key has none.
        value: Option<Bytes>,
    },
    /// A page of a scan.
    Page {
        /// The state that was read.
        basis: Basis,
        /// The rows, and where to resume. Boxed, because each outcome is moved many times.
        page: Box<Page>,
    },
    /// Only answers [`Operation::ReadMany`](crate::Operation::ReadMany). For each item, it has a
    /// `Value`, a `Page`, [`Rejection::LockHeld`], or `None` if the item must be read alone.
    Many(Vec<Option<Self>>),
    /// Only answers [`Operation::RunProgram`](crate::Operation::RunProgram).
    Packed(Box<PackedPage>),
    /// This replica holds no locks for the claim of the request.
    RolledBack,
    /// The versions at the requested timestamp are protected from garbage collection, or the locks
    /// of the claim are held for some more seconds, or the chunk is staged.
    Kept,
    /// The range map, encoded by the control plane.
    RangeMap(Bytes),
    /// The nodes and a part of the range map, encoded by the control plane. From version 20 on.
    MapPart(Bytes),
    /// The state of the shard, as encoded by [`ShardStatus`](crate::ShardStatus::to_bytes).
    Status(Bytes),
    /// The change of the range map, or the first entry of a change of the members, is committed.
    /// Or a leadership transfer or a finalization has begun.
    ControlDone,
    /// The versions of the shard. Only answers [`Operation::Versions`](crate::Operation::Versions).
    Versions(NodeVersions),
    /// A chunk of the shard's state for a recovery, encoded by the control plane. From version 20
    /// on.
    Inventory(Bytes),
    /// Only answers [`Operation::ChangeFeed`](crate::Operation::ChangeFeed).
    ChangeFeed(Box<ChangeFeedReply>),
    /// Only answers [`Operation::Compact`](crate::Operation::Compact).
    Compaction(CompactionProgress),
    /// Only answers [`Operation::Policy`](crate::Operation::Policy), in the encoding of the crate
    /// `palisade-access`.
    Policy(Bytes),
    /// Only answers [`Operation::Identity`](crate::Operation::Identity), in the same encoding.
    Identity(Bytes),
    /// Only answers [`Operation::LockWaits`](crate::Operation::LockWaits). It has at most
    /// [`MAX_LOCK_WAITS`](crate::MAX_LOCK_WAITS).
    LockWaits(Vec<LockWait>),
    /// Only answers [`Operation::SqlSessions`](crate::Operation::SqlSessions).
    SqlSessions(SessionReply),
    /// [`Rejection::NotPermitted`], with a sentence that names the user and the missing right. From
    /// version 21 on.
    Denied(Bytes),
    /// The request was rejected.
    Rejected(Rejection),
}

impl Outcome {
    /// Returns the length of its longest value or buffer, if that exceeds [`MAX_PIECE_BYTES`].
    pub fn large_value_bytes(&self) -> Option<usize> {
        let longest = match self {
            Self::Value { value, .. } => value.as_ref().map(Bytes::len),
            Self::Page { page, .. } => page.rows.iter().map(|row| row.value.len()).max(),
            Self::Packed(page) => Some(page.rows.bytes()),
            _ => None,
        };
        longest.filter(|bytes| *bytes > MAX_PIECE_BYTES)
    }

    /// Returns the state that the answer to a read describes, unless it has found nothing.
    pub fn basis(&self) -> Option<Basis> {
        match self {
            Self::Value { basis, .. } | Self::Page { basis, .. } => Some(*basis),
            Self::Many(answers) => answers.iter().flatten().find_map(Self::basis),
            Self::Packed(page) => Some(Basis::AsOf(page.at_ts)),
            _ => None,
        }
    }

    /// Returns the outcome that a client of an earlier version gets, if it can't decode this one.
    fn replacement_for(&self, version: ClusterVersion) -> Option<Self> {
        let is_oldest = version == ClusterVersion::OLDEST;
        let knows_version_21 = version > ClusterVersion::RECORDED_VERSIONS;
        Some(match self {
            Self::Status(status) => {
                let mut status = ShardStatus::from_bytes(status).ok()?;
                status.ascending_keys = None;
                if !knows_version_21 {
                    status.lapses.clear();
                }
                status.clock.take_if(|_| is_oldest);
                Self::Status(status.to_bytes())
            }
            _ if knows_version_21 => return None,
            Self::Denied(_) => Self::Rejected(Rejection::NotPermitted),
            Self::Rejected(Rejection::OutOfResources) => Self::Rejected(Rejection::LogFull),
            Self::Rejected(Rejection::Installing) => Self::Rejected(Rejection::Locked),
            _ if is_oldest => Self::Rejected(Rejection::value_size(self.large_value_bytes()?)),
            _ => return None,
        })
    }

    /// Returns the timestamp of the state that this outcome reveals, or `None` if it reveals none.
    /// The response must wait until that timestamp has passed.
    pub fn visible_ts(&self) -> Option<Timestamp> {
        match self {
            Self::Committed { commit_ts, .. } | Self::Computed { commit_ts, .. } => {
                Some(*commit_ts)
            }
            Self::PartsFailed { as_of_ts, .. } => Some(*as_of_ts),
            // It states no fact. The reader's commit has a later timestamp.
            Self::Value { basis: Basis::Speculative(_), .. } => None,
            Self::Value { basis: Basis::AsOf(at_ts), .. } => Some(*at_ts),
            Self::ConditionFailed { as_of_ts: ts, .. } | Self::Value { version_ts: ts, .. } => {
                Some(*ts)
            }
            Self::Page { page, .. } => Some(page.as_of_ts),
            Self::Packed(page) => Some(page.at_ts),
            Self::Many(answers) => answers.iter().flatten().filter_map(Self::visible_ts).max(),
            Self::ChangeFeed(reply) => match **reply {
                ChangeFeedReply::Position(position_ts) => Some(position_ts),
                _ => None,
            },
            _ => None,
        }
    }
}

impl From<ChangeFeedRefusal> for Outcome {
    fn from(refusal: ChangeFeedRefusal) -> Self {
        Self::ChangeFeed(Box::new(ChangeFeedReply::Refused(refusal)))
    }
}

impl Response {
    /// Appends the encoding for a client whose connection has this version.
    pub fn encode_for(&self, version: ClusterVersion, out: &mut BytesMut) {
        if version < ClusterVersion::EXTENDED_LOAD
            && let Some(outcome) = self.outcome.replacement_for(version)
        {
            return Self { request_id: self.request_id, outcome }.encode(out);
        }
        self.encode(out);
    }
}

impl Encode for Response {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.request_id);
        match &self.outcome {
            Outcome::Committed { commit_ts, waited_us } => {
                out.put_u8(1);
                out.put_u64_le(commit_ts.to_bits());
                out.put_u32_le(*waited_us);
            }
            Outcome::Value { .. } | Outcome::Page { .. } | Outcome::Rejected(_) => {
                encode_answer(Some(&self.outcome), out);
            }
            Outcome::Many(answers) => {
                out.put_u8(45);
                out.put_u16_le(answers.len().try_into().expect("a request has fewer items"));
                answers.iter().for_each(|answer| encode_answer(answer.as_ref(), out));
            }
            Outcome::Packed(page) => {
                out.put_u8(46);
                page.encode(out);
            }
            Outcome::Computed { commit_ts, waited_us, results } => {
                out.put_u8(32);
                out.put_u64_le(commit_ts.to_bits());
                out.put_u32_le(*waited_us);
                out.put_u16_le(results.len().try_into().expect("writes are counted by a u16"));
                for (key, integer) in results {
                    put_bytes(out, key);
                    out.put_i64_le(*integer);
                }
            }
            Outcome::PartsFailed { conditions, as_of_ts } => {
                out.put_u8(33);
                out.put_u16_le(conditions.len().try_into().expect("parts are counted by a u16"));
                for (range, condition) in conditions {
                    out.put_u32_le(range.0);
                    out.put_u16_le(*condition);
                }
                out.put_u64_le(as_of_ts.to_bits());
            }
            Outcome::RolledBack => out.put_u8(3),
            Outcome::ConditionFailed { condition, as_of_ts } => {
                out.put_u8(8);
                out.put_u16_le(*condition);
                out.put_u64_le(as_of_ts.to_bits());
            }
            Outcome::Kept => out.put_u8(10),
            Outcome::RangeMap(map) => {
                out.put_u8(4);
                put_bytes(out, map);
            }
            Outcome::MapPart(part) => {
                out.put_u8(26);
                put_bytes(out, part);
            }
            Outcome::Status(status) => {
                out.put_u8(5);
                put_bytes(out, status);
            }
            Outcome::Inventory(inventory) => {
                out.put_u8(24);
                put_bytes(out, inventory);
            }
            Outcome::ChangeFeed(reply) => {
                out.put_u8(60);
                reply.encode(out);
            }
            Outcome::Compaction(progress) => {
                out.put_u8(25);
                progress.encode(out);
            }
            Outcome::Policy(reply) => {
                out.put_u8(34);
                put_bytes(out, reply);
            }
            Outcome::LockWaits(waits) => {
                out.put_u8(43);
                out.put_u16_le(waits.len().try_into().expect("a shard reports fewer"));
                waits.iter().for_each(|wait| wait.encode(out));
            }
            Outcome::SqlSessions(reply) => {
                out.put_u8(44);
                reply.encode(out);
            }
            Outcome::Identity(identity) => {
                out.put_u8(35);
                put_bytes(out, identity);
            }
            Outcome::Denied(sentence) => {
                out.put_u8(36);
                put_bytes(out, sentence);
            }
            Outcome::ControlDone => out.put_u8(6),
            Outcome::Versions(versions) => {
                out.put_u8(11);
                versions.encode(out);
            }
        }
    }
}

/// Appends the answer to one read, or the lack of one.
#[inline(always)]
fn encode_answer(answer: Option<&Outcome>, out: &mut BytesMut) {
    match answer {
        None => out.put_u8(0),
        Some(Outcome::Value { basis, version_ts, value }) => {
            out.put_u8(2);
            basis.encode(out);
            out.put_u64_le(version_ts.to_bits());
            out.put_u8(u8::from(value.is_some()));
            if let Some(value) = value {
                put_bytes(out, value);
            }
        }
        Some(Outcome::Rejected(rejection)) => {
            out.put_u8(7);
            rejection.encode(out);
        }
        Some(Outcome::Page { basis, page }) => {
            out.put_u8(9);
            basis.encode(out);
            page.encode(out);
        }
        Some(other) => unreachable!("{other:?} answers no read"),
    }
}

#[inline(always)]
fn decode_value(reader: &mut Reader) -> Result<Outcome, WireError> {
    Ok(Outcome::Value {
        basis: Basis::decode(reader)?,
        version_ts: Timestamp::from_bits(reader.u64()?),
        value: if reader.bool()? { Some(reader.bytes()?) } else { None },
    })
}

fn decode_page(reader: &mut Reader) -> Result<Outcome, WireError> {
    Ok(Outcome::Page { basis: Basis::decode(reader)?, page: Box::new(Page::decode(reader)?) })
}

/// Decodes the answers of [`Outcome::Many`].
fn decode_answers(reader: &mut Reader) -> Result<Vec<Option<Outcome>>, WireError> {
    let count = usize::from(reader.u16()?);
    let mut answers = Vec::with_capacity(count.min(MAX_READ_ITEMS));
    for _ in 0..count {
        answers.push(match reader.u8()? {
            0 => None,
            2 => Some(decode_value(reader)?),
            7 => Some(Outcome::Rejected(Rejection::decode(reader)?)),
            9 => Some(decode_page(reader)?),
            tag => return Err(WireError::UnknownTag { what: "answer to an item", tag }),
        });
    }
    Ok(answers)
}

impl Decode for Response {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let request_id = reader.u64()?;
        let outcome = match reader.u8()? {
            1 => Outcome::Committed {
                commit_ts: Timestamp::from_bits(reader.u64()?),
                waited_us: reader.u32()?,
            },
            2 => decode_value(reader)?,
            9 => decode_page(reader)?,
            45 => Outcome::Many(decode_answers(reader)?),
            46 => Outcome::Packed(Box::new(PackedPage::decode(reader)?)),
            32 => Outcome::Computed {
                commit_ts: Timestamp::from_bits(reader.u64()?),
                waited_us: reader.u32()?,
                results: (0..reader.u16()?)
                    .map(|_| Ok((reader.bytes()?, reader.u64()?.cast_signed())))
                    .collect::<Result<_, WireError>>()?,
            },
            33 => Outcome::PartsFailed {
                conditions: (0..reader.u16()?)
                    .map(|_| Ok((RangeId(reader.u32()?), reader.u16()?)))
                    .collect::<Result<_, WireError>>()?,
                as_of_ts: Timestamp::from_bits(reader.u64()?),
            },
            3 => Outcome::RolledBack,
            10 => Outcome::Kept,
            8 => Outcome::ConditionFailed {
                condition: reader.u16()?,
                as_of_ts: Timestamp::from_bits(reader.u64()?),
            },
            4 => Outcome::RangeMap(reader.bytes()?),
            26 => Outcome::MapPart(reader.bytes()?),
            5 => Outcome::Status(reader.bytes()?),
            6 => Outcome::ControlDone,
            24 => Outcome::Inventory(reader.bytes()?),
            25 => Outcome::Compaction(CompactionProgress::decode(reader)?),
            60 => Outcome::ChangeFeed(Box::new(ChangeFeedReply::decode(reader)?)),
            34 => Outcome::Policy(reader.bytes()?),
            35 => Outcome::Identity(reader.bytes()?),
            43 => {
                let count = reader.u16()?;
                Outcome::LockWaits(reader.list(count.into())?)
            }
            44 => Outcome::SqlSessions(SessionReply::decode(reader)?),
            36 => Outcome::Denied(reader.bytes()?),
            11 => Outcome::Versions(NodeVersions::decode(reader)?),
            7 => Outcome::Rejected(Rejection::decode(reader)?),
            tag => return Err(WireError::UnknownTag { what: "outcome", tag }),
        };
        Ok(Self { request_id, outcome })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        CompactionState, LockGrant, LockToken, NodeId, PeerAddress, RangeId, Row, ShardId, Span,
        decode_exact,
    };

    fn some_wait() -> LockWait {
        let start_ts = Timestamp::from_physical_us(5);
        let blocker = crate::Party { id: crate::Pseudonym(1), start_ts, patience: None };
        let patience = Some(crate::Patience { label: 7, is_repeatable: true });
        let waiter = crate::Party { patience, ..blocker };
        LockWait { range: RangeId(2), waiter, number: 3, waited_us: 4, blocker, is_queued: true }
    }

    #[test]
    fn only_a_client_of_version_20_receives_a_large_value() {
        use crate::{FrameDecoder, FrameKind, MAX_FRAME_BYTES, decode_exact, write_frame};
        let (version_ts, value) = (Timestamp::ZERO, Some(vec![0; MAX_FRAME_BYTES].into()));
        let outcome = Outcome::Value { basis: Basis::AsOf(version_ts), version_ts, value };
        let (response, mut decoder) =
            (Response { request_id: 1, outcome }, FrameDecoder::default());
        let pass = |version, to: &mut FrameDecoder| {
            write_frame(to.buffer(), FrameKind::Response, |out| response.encode_for(version, out));
            decode_exact::<Response>(to.next_frame().unwrap().unwrap().payload).unwrap().outcome
        };
        let refusal = Outcome::Rejected(Rejection::value_size(MAX_FRAME_BYTES));
        assert_eq!(pass(ClusterVersion::OLDEST, &mut decoder), refusal);
        decoder.expect_responses();
        assert_eq!(pass(ClusterVersion::NEWEST, &mut decoder), response.outcome);
    }

    #[test]
    fn response_encoding_round_trips() {
        let at = PeerAddress { node: NodeId(2), shard: ShardId(1) };
        let rejections = [
            Rejection::NotServing { hint: None },
            Rejection::NotServing { hint: Some(at) },
            Rejection::NotHere,
            Rejection::Overloaded,
            Rejection::Draining,
            Rejection::Unknown,
            Rejection::LogFull,
            Rejection::OutOfResources,
            Rejection::StateTooLarge,
            Rejection::KeySize { bytes: 0 },
            Rejection::ValueSize { bytes: u32::MAX },
            Rejection::WrongRange,
            Rejection::Expired,
            Rejection::IdReused,
            Rejection::TooManyOutcomes,
            Rejection::LifetimeTooLong,
            Rejection::InvalidChange,
            Rejection::NotNow,
            Rejection::ClockUncertain,
            Rejection::CommitSize { parts: 5, bytes: 6 },
            Rejection::Aborted,
            Rejection::Locked,
            Rejection::Installing,
            Rejection::Collected,
            Rejection::NotYet,
            Rejection::Damaged,
            Rejection::Restoring,
            Rejection::Restored,
            Rejection::Deadlock { label: 7 },
            Rejection::NotConfigured,
        ];
        let token = LockToken { range: RangeId(3), term: 7, number: 4 };
        let grant = LockGrant { start_ts: Timestamp::from_physical_us(3), token };
        let ts = Timestamp::from_physical_us(5);
        let outcomes = [
            Outcome::Committed { commit_ts: ts, waited_us: 7 },
            Outcome::ConditionFailed { condition: 3, as_of_ts: ts },
            Outcome::Page {
                basis: Basis::Latest,
                page: Box::new(Page {
                    as_of_ts: ts,
                    rows: Vec::new(),
                    deletes: vec![("k".into(), ts)],
                    deleted_spans: vec![(Span::key(b"s"), ts); 2],
                    resume: None,
                }),
            },
            Outcome::Page {
                basis: Basis::AsOf(ts),
                page: Box::new(Page {
                    as_of_ts: ts,
                    rows: vec![Row { key: "k".into(), version_ts: ts, value: "v".into() }; 2],
                    deletes: Vec::new(),
                    deleted_spans: Vec::new(),
                    resume: Some("r".into()),
                }),
            },
            Outcome::Value { basis: Basis::AsOf(ts), version_ts: ts, value: None },
            Outcome::Value { basis: Basis::Locked(grant), version_ts: ts, value: Some("v".into()) },
            Outcome::Value { basis: Basis::Speculative(grant), version_ts: ts, value: None },
            Outcome::RolledBack,
            Outcome::Kept,
            Outcome::RangeMap(Bytes::from_static(b"m")),
            Outcome::MapPart(Bytes::from_static(b"p")),
            Outcome::Status(Bytes::from_static(b"s")),
            Outcome::ControlDone,
            Outcome::Policy(Bytes::from_static(b"u")),
            Outcome::Identity(Bytes::from_static(b"i")),
            Outcome::LockWaits(vec![some_wait()]),
            Outcome::SqlSessions(SessionReply::Listed {
                sessions: vec![crate::SqlSession {
                    advisory_locks: vec![-1],
                    ..Default::default()
                }],
                has_more: true,
            }),
            Outcome::Denied(Bytes::from_static(b"d")),
            Outcome::Compaction(CompactionProgress {
                ticket: 1,
                state: CompactionState::Incomplete,
                file_bytes: 9,
                retained_bytes: 4,
            }),
        ];
        for outcome in outcomes.into_iter().chain(rejections.map(Outcome::Rejected)) {
            let response = Response { request_id: 1, outcome };
            let mut out = BytesMut::new();
            response.encode(&mut out);
            assert_eq!(decode_exact::<Response>(out.freeze()).unwrap(), response);
        }
    }
}

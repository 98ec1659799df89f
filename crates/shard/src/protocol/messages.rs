//! The messages that shards of different nodes exchange, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_replication::{Entry, EntryKind, Heartbeat, SnapshotPart, chain, raft};
use palisade_txn::Command;
use palisade_wire::{
    ClusterVersion, Decode, Encode, MapQuery, MapReply, NodeVersions, RangeId, Reader, Request,
    Response, WireError,
};

use crate::{
    protocol::{policy_messages::PolicyClaim, range_messages::RangeEnvelope},
    registration::rollback::Marks,
    room::log_room::{Growth, Intake, Removal},
};

/// A message from one shard to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerMessage {
    /// The sender's session: the number of its start.
    pub session: u64,
    /// The sender's hybrid logical clock.
    pub sent_ts: Timestamp,
    /// The versions of the sender, with heartbeats and changes of the range map. `None` with other
    /// content, and on a connection of version 19.
    pub versions: Option<NodeVersions>,
    /// The content.
    pub body: PeerBody,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerBody {
    /// State of the sending shard, with a heartbeat.
    Hello(Box<Hello>),
    /// A message of a Raft group.
    Raft {
        /// The range of both replicas.
        range: RangeId,
        /// The protocol's message.
        message: raft::Message,
    },
    /// A message of a chain.
    Chain {
        /// The range of both replicas.
        range: RangeId,
        /// The protocol's message.
        message: chain::Message,
    },
    /// A message of a snapshot transfer.
    Snapshot {
        /// The range of both replicas.
        range: RangeId,
        /// A part, or an acknowledgement.
        message: SnapshotMessage,
    },
    /// A message about the safe time of a range.
    SafeTime {
        /// The range of both replicas.
        range: RangeId,
        /// The question, or the answer.
        message: SafeTimeMessage,
    },
    /// The checksum of a replica's state: see `replica::comparison`.
    StateSum {
        /// The range of both replicas.
        range: RangeId,
        /// The checksum.
        sum: StateSum,
    },
    /// Changed range descriptors, encoded, for a receiver whose range map is older.
    Ranges(Bytes),
    /// Asks for a part of the receiver's range map. From version 20 on.
    MapQuery(MapQuery),
    /// The reply to a [`PeerBody::MapQuery`].
    MapReply(MapReply),
    /// Asks for the receiver's policy. From version 20 on.
    PolicyQuery,
    /// The reply to a [`PeerBody::PolicyQuery`]: an encoded policy that is committed.
    Policy(Bytes),
    /// A request of a client that the sender passes on.
    Request {
        /// The session of the receiver, as the sender knows it.
        to_session: u64,
        /// The request, under an id that the sender uses once, in this and all later sessions.
        request: Box<Request>,
    },
    /// The response to a request that the receiver has passed on.
    Response(Response),
    /// A piece of such a response that has a large value. From version 20 on.
    ResponsePiece(ResponsePiece),
    /// Requests the next [`PeerBody::ResponsePiece`].
    NextPiece {
        /// The id under which the request was passed on.
        request_id: u64,
        /// The number of bytes that have arrived.
        offset: u32,
    },
    /// Messages between ranges, each for any shard of the receiver's node: one, or from version 21
    /// on a *bundle* of up to 64.
    Envelopes(Vec<RangeEnvelope>),
}

impl PeerMessage {
    /// Removes the fields that a connection of this version does not have. Whole messages need no
    /// such step: a shard sends only those of the cluster version.
    pub fn restrict_to(&mut self, connection: ClusterVersion) {
        if connection < ClusterVersion::RECORDED_VERSIONS {
            self.versions = None;
        }
    }
}

impl PeerBody {
    /// Returns true if the message states the versions of its sender.
    pub(crate) fn needs_versions(&self) -> bool {
        matches!(self, Self::Hello(_) | Self::Ranges(_) | Self::MapReply(_))
    }

    /// Returns true if the message passes only between shards that have checked each other's logs.
    /// A refused shard still receives the range map, by which its clients find the other nodes.
    pub(crate) fn needs_link(&self) -> bool {
        !matches!(self, Self::Hello(_) | Self::Ranges(_) | Self::MapQuery(_) | Self::MapReply(_))
    }

    /// Returns the range that the content is about, or `None` if it is about the whole shard.
    pub(crate) fn range(&self) -> Option<RangeId> {
        match self {
            Self::Raft { range, .. }
            | Self::Chain { range, .. }
            | Self::Snapshot { range, .. }
            | Self::SafeTime { range, .. }
            | Self::StateSum { range, .. } => Some(*range),
            Self::Hello(_)
            | Self::Ranges(_)
            | Self::MapQuery(_)
            | Self::MapReply(_)
            | Self::PolicyQuery
            | Self::Policy(_)
            | Self::Request { .. }
            | Self::ResponsePiece(_)
            | Self::NextPiece { .. }
            | Self::Response(_)
            | Self::Envelopes(_) => None,
        }
    }

    /// Returns the highest timestamp that its entries propose for a commit, or [`Timestamp::ZERO`].
    pub(crate) fn proposed_ts(&self) -> Timestamp {
        let entries = match self {
            // The entries of the control plane's range are no commits.
            _ if self.range() == Some(RangeId::CONTROL) => &[],
            Self::Raft { message, .. } => message.body.entries(),
            Self::Chain { message, .. } => message.body.entries(),
            _ => &[],
        };
        let commits = entries.iter().filter(|entry| entry.kind != EntryKind::Members);
        let proposed = commits.map(|entry| Command::proposed_ts_of(&entry.payload));
        proposed.max().unwrap_or_default()
    }

    /// Returns true if a range may serve no reads until the entries of this message are written:
    /// those that a new leader or head has taken over, and those of range 0, which repair chains.
    pub(crate) fn is_part_of_failover(&self) -> bool {
        match self {
            Self::Raft { range, message } => {
                *range == RangeId::CONTROL || message.precedes_own_term()
            }
            Self::Chain { message, .. } => message.has_inherited_entries(),
            _ => false,
        }
    }

    /// Returns true if the only entry is the empty one with which a Raft leader begins its term.
    pub(crate) fn only_begins_term(&self) -> bool {
        let Self::Raft { message, .. } = self else { return false };
        let is_first = |entry: &Entry| entry.term == message.term && entry.payload.is_empty();
        message.precedes_own_term() && matches!(message.body.entries(), [entry] if is_first(entry))
    }

    /// Removes the entries after the first one from a Raft message, as far as they take more than
    /// `max_bytes`.
    pub(crate) fn keep_entries(&mut self, max_bytes: usize) {
        if let Self::Raft { message, .. } = self {
            message.body.keep_entries(Some(max_bytes));
        }
    }

    /// Returns about how many bytes the content takes in the log of the receiver.
    pub(crate) fn log_bytes(&self) -> u64 {
        match self {
            Self::Raft { message, .. } => message.body.log_bytes(),
            Self::Chain { message, .. } => message.body.log_bytes(),
            Self::Snapshot { message: SnapshotMessage::Part { part, .. }, .. } => {
                part.payload.len() as u64
            }
            Self::Request { request, .. } => request.operation.bytes() as u64,
            // Each further step counts too, so that the bound of the inbox limits their number.
            Self::Envelopes(envelopes) => {
                let steps_bytes = size_of_val(envelopes.get(1..).unwrap_or_default()) as u64;
                steps_bytes + envelopes.iter().map(RangeEnvelope::log_bytes).sum::<u64>()
            }
            Self::Hello(_)
            | Self::Ranges(_)
            | Self::MapQuery(_)
            | Self::MapReply(_)
            | Self::PolicyQuery
            | Self::Policy(_)
            | Self::Snapshot { .. }
            | Self::SafeTime { .. }
            | Self::StateSum { .. }
            | Self::ResponsePiece(_)
            | Self::NextPiece { .. }
            | Self::Response(_) => 0,
        }
    }

    /// Returns true if the receiver writes the content to its log.
    pub(crate) fn is_to_be_written(&self) -> bool {
        match self {
            Self::Raft { message, .. } => message.body.has_entries(),
            Self::Chain { message, .. } => message.body.has_entries(),
            Self::Snapshot { message, .. } => matches!(message, SnapshotMessage::Part { .. }),
            // The shard decides about the room when it serves a request.
            Self::Hello(_)
            | Self::Ranges(_)
            | Self::MapQuery(_)
            | Self::MapReply(_)
            | Self::PolicyQuery
            | Self::Policy(_)
            | Self::SafeTime { .. }
            | Self::StateSum { .. }
            | Self::Request { .. }
            | Self::ResponsePiece(_)
            | Self::NextPiece { .. }
            | Self::Response(_)
            | Self::Envelopes(_) => false,
        }
    }
}

/// A piece of an encoded [`Response`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponsePiece {
    /// The id under which the request was passed on.
    pub request_id: u64,
    /// The number of bytes before it.
    pub offset: u32,
    /// True if it completes the response.
    pub is_last: bool,
    /// Up to [`MAX_PIECE_BYTES`](palisade_wire::MAX_PIECE_BYTES) bytes.
    pub content: Bytes,
}

/// State that two shards exchange periodically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Checksum of the shape of the sender's cluster. Another shape is another cluster.
    pub shape_checksum: u32,
    /// Random number drawn when the sender's log was created.
    pub incarnation: u64,
    /// The incarnation that the sender has durably registered for the receiver, or 0.
    pub registered: u64,
    /// True if the sender takes part in its groups.
    pub is_admitted: bool,
    /// Number of ranges whose writes the sender sequences; `u32::MAX` if it should lead no more.
    pub leaderships: u32,
    /// Number of changes in the sender's range map.
    pub ranges_version: u64,
    /// The heartbeat, for all groups that the two shards share.
    pub heartbeat: Heartbeat,
    /// How far the logs of both shards have come. `None` at cluster version 19.
    pub marks: Option<Marks>,
    /// The policy of a shard 0. It is sent only together with `marks`.
    pub policy: Option<PolicyClaim>,
    /// The commits that the sender has room for. Before version 21 it always states all.
    pub intake: Intake,
}

/// The checksum of a replica's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSum {
    /// Index of the last entry that was applied to the state.
    pub index: u64,
    /// The input of the checksum. Only checksums of the same input are compared.
    pub of: SumOf,
    /// The checksum.
    pub crc: u32,
}

/// The input of a [`StateSum`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SumOf {
    /// The bytes of a snapshot, at cluster version 19.
    Snapshot,
    /// The values in the state, from version 20 on.
    Content,
}

/// A message of a snapshot transfer from one replica to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotMessage {
    /// A part of the snapshot.
    Part {
        /// Identifies the transfer.
        stream: u64,
        /// The part.
        part: SnapshotPart,
    },
    /// Acknowledges the first `parts` parts.
    Received {
        /// The transfer that this acknowledges.
        stream: u64,
        /// Number of parts received without gaps.
        parts: u32,
        /// True if the snapshot is installed durably, or was not needed.
        done: bool,
    },
    /// Requests a snapshot, because the sender can't read all of its state. Has no stream.
    Wanted {
        /// Index of the last entry that the sender has applied. An older state is of no use.
        applied_index: u64,
    },
    /// Asks how far back the receiver's history reaches. From version 22 on.
    HistoryQuery,
    /// The reply to a [`SnapshotMessage::HistoryQuery`].
    HistoryReply {
        /// The beginning of the history that the sender holds for change feeds, or
        /// [`Timestamp::MAX`] if it has none.
        first_ts: Timestamp,
    },
}

/// Messages between a follower that serves reads at timestamps and the replica that sequences the
/// writes. An answer never becomes invalid, so it need not match a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafeTimeMessage {
    /// Asks for the safe time.
    Ask,
    /// With all entries up to `index` applied, the state up to `closed_ts` is complete.
    Answer {
        /// The last index that must be applied.
        index: u64,
        /// The new safe time.
        closed_ts: Timestamp,
    },
}

/// The tag of the sender's versions, which precede the tag of the content.
const VERSIONS: u8 = 11;

/// The tag of a [`Hello`] that ends with [`Marks`] and an optional [`PolicyClaim`].
const MARKED_HELLO: u8 = 13;

/// The tag of an [`Intake`] other than [`Intake::ALL`]. It precedes the tag of its [`Hello`].
const INTAKE: u8 = 20;

/// The tag of several [`PeerBody::Envelopes`].
const BUNDLE: u8 = 21;

/// The kinds of growth, by their numbers in an [`Intake`].
const GROWTHS: [Growth; 4] =
    [Growth::Accepted, Growth::Later, Growth::Refused, Growth::OutOfResources];

fn encode_intake(Intake { growth, removal }: Intake, out: &mut BytesMut) {
    let number = GROWTHS.iter().position(|kind| *kind == growth).expect("all kinds are listed");
    out.put_slice(&[INTAKE, number as u8, removal as u8]);
}

/// Decodes the fields of an [`Intake`], and the tag after them.
fn decode_intake(reader: &mut Reader) -> Result<(Intake, u8), WireError> {
    let growth = GROWTHS.get(usize::from(reader.u8()?));
    let removal = [Removal::Step, Removal::Keys, Removal::Spans].get(usize::from(reader.u8()?));
    let intake = growth.zip(removal).map(|(&growth, &removal)| Intake { growth, removal });
    let (intake, tag) = (intake.filter(|intake| *intake != Intake::ALL), reader.u8()?);
    let intake = intake.filter(|_| matches!(tag, 3 | MARKED_HELLO));
    Ok((intake.ok_or(WireError::Invalid("a peer states an impossible lack of room"))?, tag))
}

impl Encode for PeerMessage {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.session);
        out.put_u64_le(self.sent_ts.to_bits());
        if let Some(versions) = self.versions {
            out.put_u8(VERSIONS);
            versions.encode(out);
        }
        match &self.body {
            PeerBody::Raft { range, message } => {
                out.put_u8(1);
                out.put_u32_le(range.0);
                message.encode(out);
            }
            PeerBody::Chain { range, message } => {
                out.put_u8(2);
                out.put_u32_le(range.0);
                message.encode(out);
            }
            PeerBody::Hello(hello) => {
                if hello.intake != Intake::ALL {
                    encode_intake(hello.intake, out);
                }
                out.put_u8(if hello.marks.is_some() { MARKED_HELLO } else { 3 });
                out.put_u32_le(hello.shape_checksum);
                out.put_u64_le(hello.incarnation);
                out.put_u64_le(hello.registered);
                out.put_u8(u8::from(hello.is_admitted));
                out.put_u32_le(hello.leaderships);
                out.put_u64_le(hello.ranges_version);
                hello.heartbeat.encode(out);
                if let Some(marks) = hello.marks {
                    marks.encode(out);
                    out.put_u8(u8::from(hello.policy.is_some()));
                    hello.policy.inspect(|claim| claim.encode(out));
                }
            }
            PeerBody::Snapshot { range, message } => {
                out.put_u8(4);
                out.put_u32_le(range.0);
                message.encode(out);
            }
            PeerBody::Ranges(descriptors) => {
                out.put_u8(5);
                descriptors.encode(out);
            }
            PeerBody::MapQuery(query) => {
                out.put_u8(14);
                query.encode(out);
            }
            PeerBody::MapReply(reply) => {
                out.put_u8(15);
                reply.encode(out);
            }
            PeerBody::PolicyQuery => out.put_u8(18),
            PeerBody::Policy(policy) => {
                out.put_u8(19);
                policy.encode(out);
            }
            PeerBody::Request { to_session, request } => {
                out.put_u8(7);
                out.put_u64_le(*to_session);
                request.encode(out);
            }
            PeerBody::Response(response) => {
                out.put_u8(8);
                response.encode(out);
            }
            PeerBody::ResponsePiece(ResponsePiece { request_id, offset, is_last, content }) => {
                out.put_u8(16);
                out.put_u64_le(*request_id);
                out.put_u32_le(*offset);
                out.put_u8(u8::from(*is_last));
                content.encode(out);
            }
            PeerBody::NextPiece { request_id, offset } => {
                out.put_u8(17);
                out.put_u64_le(*request_id);
                out.put_u32_le(*offset);
            }
            PeerBody::Envelopes(envelopes) => {
                match u8::try_from(envelopes.len()).expect("a bundle is short") {
                    1 => out.put_u8(9),
                    count => out.put_slice(&[BUNDLE, count]),
                }
                envelopes.iter().for_each(|envelope| envelope.encode(out));
            }
            PeerBody::StateSum { range, sum } => {
                out.put_u8(match sum.of {
                    SumOf::Snapshot => 10,
                    SumOf::Content => 12,
                });
                out.put_u32_le(range.0);
                out.put_u64_le(sum.index);
                out.put_u32_le(sum.crc);
            }
            PeerBody::SafeTime { range, message } => {
                out.put_u8(6);
                out.put_u32_le(range.0);
                match message {
                    SafeTimeMessage::Ask => out.put_u8(1),
                    SafeTimeMessage::Answer { index, closed_ts } => {
                        out.put_u8(2);
                        out.put_u64_le(*index);
                        out.put_u64_le(closed_ts.to_bits());
                    }
                }
            }
        }
    }
}

impl Decode for PeerMessage {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let session = reader.u64()?;
        let sent_ts = Timestamp::from_bits(reader.u64()?);
        let (versions, tag) = match reader.u8()? {
            VERSIONS => (Some(NodeVersions::decode(reader)?), reader.u8()?),
            tag => (None, tag),
        };
        let (intake, tag) = if tag == INTAKE { decode_intake(reader)? } else { (Intake::ALL, tag) };
        let body = match tag {
            1 => PeerBody::Raft {
                range: RangeId(reader.u32()?),
                message: raft::Message::decode(reader)?,
            },
            2 => PeerBody::Chain {
                range: RangeId(reader.u32()?),
                message: chain::Message::decode(reader)?,
            },
            3 | MARKED_HELLO => PeerBody::Hello(Box::new(Hello {
                shape_checksum: reader.u32()?,
                incarnation: reader.u64()?,
                registered: reader.u64()?,
                is_admitted: reader.bool()?,
                leaderships: reader.u32()?,
                ranges_version: reader.u64()?,
                heartbeat: Heartbeat::decode(reader)?,
                marks: (tag == MARKED_HELLO).then(|| Marks::decode(reader)).transpose()?,
                policy: (tag == MARKED_HELLO && reader.bool()?)
                    .then(|| PolicyClaim::decode(reader))
                    .transpose()?,
                intake,
            })),
            4 => PeerBody::Snapshot {
                range: RangeId(reader.u32()?),
                message: SnapshotMessage::decode(reader)?,
            },
            5 => PeerBody::Ranges(reader.bytes()?),
            14 => PeerBody::MapQuery(MapQuery::decode(reader)?),
            15 => PeerBody::MapReply(MapReply::decode(reader)?),
            18 => PeerBody::PolicyQuery,
            19 => PeerBody::Policy(reader.payload()?),
            6 => PeerBody::SafeTime {
                range: RangeId(reader.u32()?),
                message: match reader.u8()? {
                    1 => SafeTimeMessage::Ask,
                    2 => SafeTimeMessage::Answer {
                        index: reader.u64()?,
                        closed_ts: Timestamp::from_bits(reader.u64()?),
                    },
                    tag => return Err(WireError::UnknownTag { what: "safe time message", tag }),
                },
            },
            7 => PeerBody::Request {
                to_session: reader.u64()?,
                request: Box::new(Request::decode(reader)?),
            },
            8 => PeerBody::Response(Response::decode(reader)?),
            16 => PeerBody::ResponsePiece(ResponsePiece {
                request_id: reader.u64()?,
                offset: reader.u32()?,
                is_last: reader.bool()?,
                content: reader.payload()?,
            }),
            17 => PeerBody::NextPiece { request_id: reader.u64()?, offset: reader.u32()? },
            tag @ (10 | 12) => PeerBody::StateSum {
                range: RangeId(reader.u32()?),
                sum: StateSum {
                    index: reader.u64()?,
                    of: if tag == 10 { SumOf::Snapshot } else { SumOf::Content },
                    crc: reader.u32()?,
                },
            },
            9 => PeerBody::Envelopes(vec![RangeEnvelope::decode(reader)?]),
            BUNDLE => PeerBody::Envelopes(RangeEnvelope::decode_bundle(reader)?),
            tag => return Err(WireError::UnknownTag { what: "peer message", tag }),
        };
        Ok(Self { session, sent_ts, versions, body })
    }
}

impl Encode for SnapshotMessage {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Part { stream, part } => {
                out.put_u8(1);
                out.put_u64_le(*stream);
                out.put_u64_le(part.index);
                out.put_u64_le(part.term);
                out.put_u32_le(part.part);
                out.put_u8(u8::from(part.last));
                part.payload.encode(out);
            }
            Self::Received { stream, parts, done } => {
                out.put_u8(2);
                out.put_u64_le(*stream);
                out.put_u32_le(*parts);
                out.put_u8(u8::from(*done));
            }
            Self::Wanted { applied_index } => {
                out.put_u8(3);
                out.put_u64_le(*applied_index);
            }
            Self::HistoryQuery => out.put_u8(4),
            Self::HistoryReply { first_ts } => {
                out.put_u8(5);
                out.put_u64_le(first_ts.to_bits());
            }
        }
    }
}

impl Decode for SnapshotMessage {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => {
                let stream = reader.u64()?;
                let part = SnapshotPart {
                    index: reader.count()?,
                    term: reader.count()?,
                    part: reader.u32()?,
                    last: reader.bool()?,
                    payload: reader.payload()?,
                };
                if part.part == 0 && part.last {
                    return Err(WireError::Invalid("a snapshot has no state"));
                }
                Ok(Self::Part { stream, part })
            }
            2 => Ok(Self::Received {
                stream: reader.u64()?,
                parts: reader.u32()?,
                done: reader.bool()?,
            }),
            3 => Ok(Self::Wanted { applied_index: reader.count()? }),
            4 => Ok(Self::HistoryQuery),
            5 => Ok(Self::HistoryReply { first_ts: Timestamp::from_bits(reader.u64()?) }),
            tag => Err(WireError::UnknownTag { what: "snapshot message", tag }),
        }
    }
}

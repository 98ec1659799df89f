//! What a node tells about its sessions of SQL, and the signals that it passes to them.

use std::{net::SocketAddr, ops::Range};

use bytes::{BufMut, BytesMut};
use serde::{Deserialize, Serialize};

use crate::{Decode, Encode, NodeId, Reader, WireError, codec::put_bytes, decode_cold};

const IDS_PER_NODE: u32 = 1_000_000;

/// Nodes whose ids differ by this number share their process ids.
const NODE_BLOCKS: u32 = 2000;

/// Returns the process ids of the sessions at a node, or in a process that is no node. All fit
/// an `i32`, and none is 0.
///
/// # Examples
///
/// ```
/// use palisade_wire::{NodeId, process_ids};
///
/// assert_eq!(process_ids(Some(NodeId(3))), 3_000_001..4_000_000);
/// ```
pub fn process_ids(node: Option<NodeId>) -> Range<u32> {
    let first = IDS_PER_NODE * node.map_or(NODE_BLOCKS, |node| u32::from(node.0) % NODE_BLOCKS);
    first + 1..first + IDS_PER_NODE
}

/// A request about the sessions of one node. From version 22 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionRequest {
    /// Lists the next sessions that the caller may see.
    List {
        /// They have higher process ids than this one.
        after: u32,
    },
    /// Passes on a cancel request of PostgreSQL's protocol.
    Cancel {
        /// The session.
        process_id: u32,
        /// What only the client of that session knows.
        secret: u32,
    },
    /// Cancels the statement of a session, or ends that session.
    Signal {
        /// The session.
        process_id: u32,
        /// True ends the session.
        terminates: bool,
    },
}

/// The answer to a [`SessionRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionReply {
    /// Some sessions, in the order of their process ids.
    Listed {
        /// Not empty if there are more.
        sessions: Vec<SqlSession>,
        /// True if further ones follow.
        has_more: bool,
    },
    /// The session has got the signal.
    Signalled,
    /// There is no such session.
    NotFound,
    /// The session is that of another user.
    Denied,
}

/// What all who may read its database see of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlSession {
    /// See [`process_ids`].
    pub process_id: u32,
    /// The id of its database.
    pub database_id: u32,
    /// The name of its database.
    pub database: String,
    /// The name of its user.
    pub user: String,
    /// Its setting `application_name`.
    pub application: String,
    /// True from the start of a statement until its transaction has ended or failed.
    pub is_in_transaction: bool,
    /// The advisory locks that it holds. A pair of keys has the bit 64, and no higher one.
    pub advisory_locks: Vec<i128>,
    /// The advisory lock that it waits for.
    pub awaited_lock: Option<i128>,
    /// `None` for the session of another user.
    pub details: Option<SessionDetails>,
}

/// What only its user and administrators see of a session. Times are microseconds since 2000.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionDetails {
    /// The address of its client, if it has a connection.
    pub client: Option<SocketAddr>,
    /// The time of its login.
    pub started_us: i64,
    /// What it does.
    pub state: SessionState,
    /// Since when it does that.
    pub state_since_us: i64,
    /// The start of its open transaction.
    pub transaction_since_us: Option<i64>,
    /// The start of its present or last statement.
    pub statement_since_us: Option<i64>,
    /// The beginning of that statement.
    pub statement: String,
}

/// What a session does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionState {
    /// It waits for its client, outside of a transaction block.
    #[default]
    Idle,
    /// It runs a statement.
    Active,
    /// It waits for its client within a transaction block.
    IdleInTransaction,
    /// It waits for its client within a block that has failed.
    IdleInFailedTransaction,
}

impl SessionRequest {
    /// Returns the answer of a process without sessions.
    pub fn reply_without_sessions(self) -> SessionReply {
        match self {
            Self::List { .. } => SessionReply::Listed { sessions: Vec::new(), has_more: false },
            Self::Cancel { .. } | Self::Signal { .. } => SessionReply::NotFound,
        }
    }
}

impl SessionState {
    /// Returns its name in PostgreSQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Active => "active",
            Self::IdleInTransaction => "idle in transaction",
            Self::IdleInFailedTransaction => "idle in transaction (aborted)",
        }
    }
}

impl Encode for SessionRequest {
    fn encode(&self, out: &mut BytesMut) {
        let (tag, process_id, argument) = match *self {
            Self::List { after } => (1, after, 0),
            Self::Cancel { process_id, secret } => (2, process_id, secret),
            Self::Signal { process_id, terminates } => (3, process_id, terminates.into()),
        };
        out.put_u8(tag);
        out.put_u32_le(process_id);
        out.put_u32_le(argument);
    }
}

impl Decode for SessionRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match (reader.u8()?, reader.u32()?, reader.u32()?) {
            (1, after, 0) => Ok(Self::List { after }),
            (2, process_id, secret) => Ok(Self::Cancel { process_id, secret }),
            (3, process_id, flag @ ..2) => Ok(Self::Signal { process_id, terminates: flag == 1 }),
            (tag, ..) => Err(WireError::UnknownTag { what: "request about sessions", tag }),
        }
    }
}

impl Encode for SessionReply {
    fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, &postcard::to_vec(self).expect("it always encodes"));
    }
}

impl Decode for SessionReply {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        decode_cold(&reader.bytes()?)
    }
}

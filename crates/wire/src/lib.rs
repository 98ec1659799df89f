//! Frames and messages that travel between processes: versioned, length-limited, checksummed.
//!
//! Invariants:
//! - Decoding any bytes returns a message or a typed [`WireError`]. It never panics, and it never
//!   reserves memory for a length above the frame limit.
//! - A frame is returned only whole, and with its checksum verified.
//!
//! Left out: sockets, and the meaning of the messages. The replication protocols define their own
//! messages; this crate only frames them.

mod arithmetic;
mod blind_writes;
mod bytes_like;
mod change_feed;
mod checks;
mod checksum;
mod clock_status;
mod cluster_version;
mod codec;
mod commit;
mod compaction;
mod deadline;
mod durations;
pub mod escape;
mod evaluation;
mod expiry;
mod frame;
mod generation;
mod handshake;
mod ids;
mod increment;
mod key_span;
mod lapse;
mod limits;
mod load_status;
mod map_transfer;
mod node_problem;
mod outcome;
mod participant;
mod patience;
mod postcard_error;
pub mod program;
mod protection;
mod read;
mod read_many;
mod rejection;
mod request;
mod restore_mark;
mod scan;
mod shared_copy;
mod shared_frame;
mod span;
mod sql_row;
mod sql_session;
mod stage;
mod status;
mod storage_status;
mod strength;
mod system_keys;
mod wait_graph;

pub use arithmetic::Arithmetic;
pub use blind_writes::BlindWrites;
pub use bytes_like::BytesLike;
pub use change_feed::{
    ChangeFeedPhase, ChangeFeedRecord, ChangeFeedRefusal, ChangeFeedReply, ChangeFeedRequest,
    ChangeFeedStep, MAX_CHANGE_FEEDS,
};
pub use checks::{check_bounds, check_key, check_transaction_size, check_value};
pub use checksum::{crc, crc_hasher};
pub use clock_status::{ClockProblem, ClockState, ClockStatus, ControlLease};
pub use cluster_version::{ClusterVersion, NodeVersions, VERSIONS, VersionInfo};
pub use codec::{
    Decode, Encode, Reader, WireError, decode_cold, decode_exact, put_bytes, take_bytes,
};
pub use commit::{Commit, CommitRequest, Condition, Expected, NewValue, Write, Writes};
pub use compaction::{CompactionProgress, CompactionState};
pub use deadline::{Deadline, DeadlineChange, MAX_STORED_VALUE_BYTES, ROW_HEADER_BYTES, RowHeader};
pub use durations::{DURATION_BUCKETS, Durations};
pub use evaluation::Evaluation;
pub use expiry::{
    ATTACHED, Expiry, ExpiryRecord, InvalidLeaseId, LEASE_ENDED, LEASE_LIVE, LeaseId,
    MAX_EXPIRING_KEY_BYTES, MAX_LEASE_TTL, MIN_LEASE_TTL, RecordKey,
};
pub use frame::{
    FRAME_HEADER_BYTES, Frame, FrameDecoder, FrameKind, PROTOCOL_VERSION, write_frame,
};
pub use generation::{Generation, Origin};
pub use handshake::{
    Accepted, Acceptor, AccessKey, AccessRole, ChannelBinding, ClientHello, ClusterSecret,
    Initiator, KeyError, KeyId, Keyring, LoginRefusal, NONCE_BYTES, Nonce, Offer, PROOF_BYTES,
    PeerHello, Proof, Refusal, Token, TokenHash, TokenHello, Welcome,
};
pub use ids::{Mode, NodeId, PeerAddress, RangeId, RangeIds, SessionId, ShardId, TxnId};
pub use increment::{ColumnChange, Increment, MAX_INCREMENT_COLUMNS, MAX_INCREMENTED_BYTES};
pub use key_span::{KeySpan, Prefix};
pub use lapse::{Duty, Lapse};
pub use limits::{
    DEFAULT_SNAPSHOT_AGE_S, MAX_CHUNKS, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_COUNT,
    MAX_ENTRY_BYTES, MAX_FRAME_BYTES, MAX_IDLE_US, MAX_KEY_BYTES, MAX_LEASED_KEY_BYTES,
    MAX_LIFETIME_US, MAX_LOCKS, MAX_OLDEST_PARTICIPANTS, MAX_PARTICIPANTS, MAX_PIECE_BYTES,
    MAX_PREPARE_BYTES, MAX_READ_LEASES, MAX_SNAPSHOT_AGE_US, MAX_TRANSACTION_BYTES,
    MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, READ_LEASE_US,
};
pub use load_status::{AscendingKeys, LoadStatus};
pub use map_transfer::{MapPage, MapQuery, MapReply};
pub use node_problem::NodeProblem;
pub use outcome::{Outcome, Response};
pub use participant::{CommitProtocol, Participant, ParticipantCount, check_parts};
pub use patience::{LockChange, Patience};
pub use postcard_error::PostcardError;
pub use protection::Protection;
pub use read::{Basis, LeaseStep, LockClaim, LockGrant, LockToken, Locking, MAX_HOLD_US, ReadKind};
pub use read_many::{MAX_READ_ITEMS, MAX_READ_ITEMS_BYTES, ReadItem, ReadTarget};
pub use rejection::Rejection;
pub use request::{Operation, Request};
pub use restore_mark::RestoreMark;
pub use scan::{MAX_PAGE_BYTES, MAX_PAGE_ROWS, Page, Row, ScanRequest};
pub use shared_copy::{MAX_SHORT_COPY_BYTES, shared_copy};
pub use shared_frame::{Messages, OpenFrame};
pub use span::Span;
pub use sql_session::{
    SessionDetails, SessionReply, SessionRequest, SessionState, SqlSession, process_ids,
};
pub use stage::StageRequest;
pub use status::{
    Admission, DecisionStatus, ExecutorStatus, NodeStatus, PeerStatus, RangeStatus, Role,
    ShardStatus, Stage,
};
pub use storage_status::StorageStatus;
pub use strength::Strength;
pub use system_keys::{
    INVITATION_PREFIX, SQL_PREFIX, SYSTEM_PREFIX, is_system_key, system_span, without_system_keys,
};
pub use wait_graph::{
    COMMIT_LOCK_NUMBER, Cycle, LockWait, MAX_LOCK_WAITS, MAX_PATIENT_COMMIT_WAIT_US, Party,
    Pseudonym, Remedy, WaitGraph,
};

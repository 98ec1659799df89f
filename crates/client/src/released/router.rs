//! The routing core of a client: a state machine without I/O.
//!
//! It sends each call to the replica that serves it, and retries it under the same transaction id
//! until it is answered or its deadline passes. Each started call completes once.
//!
//! This is the interface of release 2, and gains no calls. Its requests and responses
//! are those of the internal crates, which a driver needs to encode them.

use std::sync::OnceLock;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{LockClaim, PeerAddress, RangeId, Response, RestoreMark, SessionId};

use super::{commit::Commit, options::CommitProtocol, topology::Topology};
use crate::routing;

pub use crate::routing::{
    CallId, FIRST_WINDOW, Locks, ReadMode, RouterEffect, ScanSpan, fresh_session,
};

/// The initial state of a [`Router`]. All times are microseconds of one monotonic clock.
pub struct RouterConfig {
    /// The cluster, as one of its shards reported it.
    pub topology: Topology,
    /// The session of the first commits.
    pub session: SessionId,
    /// This machine's time. Used while no shard has reported a time that it is certain of.
    pub now_ts: Timestamp,
    /// The monotonic time.
    pub now_us: u64,
    /// Requests of a range that may be in flight at a shard at first. Production uses
    /// [`FIRST_WINDOW`].
    pub first_window: u32,
    /// Chooses among replicas.
    pub random: fastrand::Rng,
    /// Returns a session that no other client uses, or `None` if that is not possible now.
    pub fresh_session: Box<dyn FnMut() -> Option<SessionId> + Send + Sync>,
}

/// A call of a client. The sizes of its keys and values must have been checked.
#[derive(Clone, Debug)]
pub enum Call {
    /// Commits writes, in one range or in several.
    Commit {
        /// The conditions and writes. Not empty, unless `locks` is set. Without conditions if it
        /// covers several ranges.
        commit: Commit,
        /// The locks that the commit relies on, if it ends a transaction that holds any.
        locks: Option<Locks>,
        /// How the commit becomes certain if it covers several ranges.
        protocol: CommitProtocol,
    },
    /// Reads one key.
    Get {
        /// The key.
        key: Bytes,
        /// The consistency of the read.
        mode: ReadMode,
    },
    /// Reads one page of a scan.
    Scan {
        /// The span that is still to be read.
        span: ScanSpan,
        /// The consistency of the read.
        mode: ReadMode,
    },
    /// Ends a transaction without a commit, and releases its locks.
    Rollback(Locks),
    /// Releases the locks of a transaction in one range. The router makes it of a
    /// [`Call::Rollback`].
    Release {
        /// The claim of the transaction in that range.
        claim: LockClaim,
        /// The range.
        range: RangeId,
    },
    /// Keeps the locks of a transaction in one range, while it is busy in others.
    KeepLocks {
        /// The claim of the transaction in that range.
        claim: LockClaim,
        /// The range.
        range: RangeId,
    },
    /// Returns the topology that the router knows. Sends nothing.
    Topology,
    /// Fetches the topology that some shard knows.
    FetchTopology,
    /// Transfers the leadership of a range.
    Transfer {
        /// The range.
        range: RangeId,
        /// The next leader.
        to: PeerAddress,
    },
    /// Begins or ends a restore of a range.
    MarkRestore {
        /// The range.
        range: RangeId,
        /// The beginning or the end.
        mark: RestoreMark,
    },
    /// Fetches the status of one shard.
    Status(PeerAddress),
    /// Changes the range map. The control plane defines the encoding.
    Control(Bytes),
}

/// An input of [`Router::step`].
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "its fields are frozen")]
pub enum RouterInput {
    /// A call starts.
    Start {
        /// The id by which the call completes.
        id: CallId,
        /// The call.
        call: Call,
        /// The time at which the call ends without an outcome.
        deadline_us: u64,
        /// The time limit of the call, from which the expiry of a commit is computed.
        timeout_us: u64,
        /// True if the call is a part of a restore.
        is_restore: bool,
    },
    /// A shard answered. Comes before the `Disconnected` of its connection.
    Answer {
        /// The shard.
        from: PeerAddress,
        /// The answer.
        response: Response,
    },
    /// Bytes of an answer that is not complete yet came from a shard, or bytes of a request that
    /// is not sent completely went to it.
    Progressed(PeerAddress),
    /// The connection to a shard is open.
    Connected {
        /// The shard.
        at: PeerAddress,
        /// How long its answer to the handshake took, in microseconds.
        round_trip_us: u64,
    },
    /// The connection to a shard is closed. Requests that were sent on it may not have arrived.
    Disconnected(PeerAddress),
    /// The request of a [`RouterEffect::Send`] was not sent and will not be.
    NotSent {
        /// The shard.
        to: PeerAddress,
        /// The id of the request.
        request_id: u64,
    },
    /// The shards must keep the versions at this timestamp, that of an open snapshot, for
    /// some more seconds.
    KeepVersions(Timestamp),
    /// The ranges must keep the locks of these claims for some more seconds. Claims without a token
    /// are ignored.
    KeepLocks(Vec<LockClaim>),
    /// Time has passed; see [`Router::next_due_us`].
    Tick,
}

/// Routes requests to replicas, and retries them until they have an outcome.
///
/// # Examples
///
/// ```
/// # use palisade_client::{Timestamp, router::*};
/// # smol::block_on(async { let client = palisade::open("mem:").await?;
/// let router = Router::new(RouterConfig {
///     topology: client.topology().await?,
///     session: fresh_session()?,
///     now_ts: Timestamp::ZERO,
///     now_us: 0,
///     first_window: FIRST_WINDOW,
///     random: fastrand::Rng::with_seed(1),
///     fresh_session: Box::new(|| fresh_session().ok()),
/// });
/// assert_eq!(router.shards().len(), 1);
/// # Ok::<(), palisade::Error>(()) }).unwrap();
/// ```
pub struct Router {
    internal: routing::Router,
    /// The topology after the last step, once it was asked for.
    topology: OnceLock<Topology>,
}

impl Router {
    /// Creates a router without connections.
    ///
    /// # Panics
    ///
    /// If the topology lists more than 65,536 shards of one node, which no node can have.
    pub fn new(config: RouterConfig) -> Self {
        let RouterConfig { topology, session, now_ts, now_us, .. } = config;
        let RouterConfig { first_window, random, fresh_session, .. } = config;
        let topology = topology.internal();
        let config = routing::RouterConfig {
            topology,
            session,
            now_ts,
            now_us,
            first_window,
            random,
            fresh_session,
        };
        let mut internal = routing::Router::new(config);
        internal.expect_old_nodes();
        Self { internal, topology: OnceLock::new() }
    }

    /// Processes an input at the monotonic time `now_us`, and appends its effects.
    ///
    /// # Panics
    ///
    /// If a commit has neither parts nor locks.
    pub fn step(&mut self, input: RouterInput, now_us: u64, effects: &mut Vec<RouterEffect>) {
        self.topology.take();
        self.internal.step(input.internal(), now_us, effects);
    }

    /// Returns the time at which the next `Tick` is due, or `None` if nothing waits for time to
    /// pass. Each step may change it. The tick may find that nothing is due yet.
    pub fn next_due_us(&self) -> Option<u64> {
        self.internal.next_due_us()
    }

    /// Returns how many requests were retried since the last call.
    pub fn take_retries(&mut self) -> u64 {
        self.internal.take_retries()
    }

    /// Returns the cluster, as the router knows it. The first call after a step copies it.
    pub fn topology(&self) -> &Topology {
        self.topology.get_or_init(|| Topology::of(self.internal.topology().clone()))
    }

    /// Returns all shards of the cluster. The driver keeps a connection to each.
    pub fn shards(&self) -> &[PeerAddress] {
        self.internal.shards()
    }
}

impl Call {
    fn internal(self) -> routing::Call {
        use routing::Call as Internal;
        match self {
            Self::Commit { commit, locks, protocol } => {
                Internal::Commit { commit: commit.internal(), locks, protocol: protocol.internal() }
            }
            Self::Get { key, mode } => Internal::Get { key, mode },
            Self::Scan { span, mode } => Internal::Scan { span, mode },
            Self::Rollback(locks) => Internal::Rollback(locks),
            Self::Release { claim, range } => Internal::Release { claim, range },
            Self::KeepLocks { claim, range } => Internal::KeepLocks { claim, range },
            Self::Topology => Internal::Topology,
            Self::FetchTopology => Internal::FetchTopology,
            Self::Transfer { range, to } => Internal::Transfer { range, to },
            Self::MarkRestore { range, mark } => Internal::MarkRestore { range, mark },
            Self::Status(at) => Internal::Status(at),
            Self::Control(change) => Internal::Control(change),
        }
    }
}

impl RouterInput {
    fn internal(self) -> routing::RouterInput {
        use routing::RouterInput as Internal;
        match self {
            Self::Start { id, call, deadline_us, timeout_us, is_restore } => {
                Internal::Start { id, call: call.internal(), deadline_us, timeout_us, is_restore }
            }
            Self::Answer { from, response } => Internal::Answer { from, response },
            Self::Progressed(at) => Internal::Progressed(at),
            Self::Connected { at, round_trip_us } => Internal::Connected { at, round_trip_us },
            Self::Disconnected(at) => Internal::Disconnected(at),
            Self::NotSent { to, request_id } => Internal::NotSent { to, request_id },
            Self::KeepVersions(at_ts) => Internal::KeepVersions(at_ts),
            Self::KeepLocks(claims) => Internal::KeepLocks(claims),
            Self::Tick => Internal::Tick,
        }
    }
}

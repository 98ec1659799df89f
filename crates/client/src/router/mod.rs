//! The routing core of a client: a state machine without I/O.
//!
//! It sends each call to the replica that serves it, and retries it under the same transaction id
//! until it is answered or its deadline passes. Each started call completes once.
//!
//! This is the interface of release 2, and gains no calls. Its requests and responses
//! are those of the internal crates, which a driver needs to encode them.

mod calls;

use std::sync::OnceLock;

use palisade_clock::Timestamp;
use palisade_router::{self as routing, RouterError};
use palisade_wire::{LockClaim, Outcome, PeerAddress, Request, Response, SessionId};

use crate::{ClientError, Rejection, Topology};

pub use crate::entropy::fresh_session;
pub use calls::{Call, CallId, Locks, ReadMode, ScanSpan};

/// The default of [`RouterConfig::first_window`].
pub const FIRST_WINDOW: u32 = routing::FIRST_WINDOW;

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

/// An effect of [`Router::step`]. The driver carries the effects out in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterEffect {
    /// Sends a request on an open connection. If that fails, the driver reports
    /// [`RouterInput::NotSent`].
    Send {
        /// The shard.
        to: PeerAddress,
        /// The request.
        request: Request,
    },
    /// Opens a connection to a shard that was added to the cluster, and keeps it open.
    Connect(PeerAddress),
    /// Closes the connection to a shard that does not answer, and opens another. The driver reports
    /// [`RouterInput::Disconnected`] at once.
    Reconnect(PeerAddress),
    /// Ends a call.
    Complete {
        /// The id of the call.
        id: CallId,
        /// The outcome of the call, or its error.
        result: Result<Outcome, ClientError>,
    },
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
        let mut internal = Vec::new();
        self.internal.step(input.internal(), now_us, &mut internal);
        effects.extend(internal.into_iter().map(RouterEffect::of));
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

impl RouterEffect {
    fn of(effect: routing::RouterEffect) -> Self {
        use routing::RouterEffect as Internal;
        let released = |error| match error {
            RouterError::ReadFirst => ClientError::Rejected(Rejection::WrongRange),
            other => ClientError::of_router(other),
        };
        match effect {
            Internal::Send { to, request } => Self::Send { to, request },
            Internal::Connect(at) => Self::Connect(at),
            Internal::Reconnect(at) => Self::Reconnect(at),
            Internal::Complete { id, result } => {
                Self::Complete { id: CallId(id.0), result: result.map_err(released) }
            }
        }
    }
}

impl RouterInput {
    fn internal(self) -> routing::RouterInput {
        use routing::RouterInput as Internal;
        match self {
            Self::Start { id, call, deadline_us, timeout_us, is_restore } => {
                let (id, call) = (routing::CallId(id.0), call.internal());
                Internal::Start { id, call, deadline_us, timeout_us, is_restore }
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

//! Counts and logs the connections that a shard refuses, ends, or can't open.
//!
//! Each cause is logged at most once in ten seconds for each port, so a flood neither fills the log
//! nor hides another cause.

use std::{cell::RefCell, collections::BTreeMap, fmt, io};

use palisade_tls::TlsError;
use palisade_wire::{ClusterVersion, PeerAddress, Refusal, WireError};
use thiserror::Error;

/// Time between two log lines about one cause, in microseconds.
const REPORT_US: u64 = 10_000_000;

/// Why a connection does not open, or ends.
#[derive(Debug, Error)]
pub(crate) enum ConnectionError {
    #[error("the other side has closed it")]
    Closed,
    #[error(transparent)]
    Io(io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the other side speaks TLS, and this node has no [tls] section")]
    TlsNotConfigured,
    /// In the words of the side that connects.
    #[error("refused with the words: {0}")]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Invalid(#[from] WireError),
    #[error("a handshake or a frame has not arrived in time")]
    TimedOut,
    #[error("too many handshakes are in progress, and this was the oldest of its address")]
    Evicted,
    #[error("the client does not read its answers")]
    Unread,
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> Self {
        match TlsError::of_io(&error) {
            Some(cause) => Self::Tls(cause),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Self::Closed,
            None => Self::Io(error),
        }
    }
}

impl ConnectionError {
    /// The error for a frame of a kind that has no place on its connection.
    pub(crate) const UNEXPECTED: Self = Self::Invalid(WireError::Invalid("an unexpected frame"));

    /// Returns true if the other side runs, and one side does not accept the other.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Tls(_))
    }

    /// Returns true if this error of a TLS handshake means that the peer speaks no TLS. `oldest` is
    /// the lowest version that the peer may have.
    pub(super) fn shows_no_tls(&self, oldest: ClusterVersion) -> bool {
        match self {
            Self::Tls(TlsError::NoTls) => true,
            // For some lengths of a `ClientHello`, a program of version 19 sends no answer.
            Self::Closed => oldest == ClusterVersion::OLDEST,
            _ => false,
        }
    }

    /// Returns the label of the cause in metrics.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Closed | Self::Io(_) => "unreachable",
            Self::Tls(cause) => cause.name(),
            Self::TlsNotConfigured => TlsError::NoTls.name(),
            Self::Invalid(_) => "invalid_frame",
            Self::TimedOut | Self::Evicted => "timeout",
            Self::Unread => "unread_answers",
            Self::Refused(refusal) => match refusal {
                Refusal::OtherCluster { .. } => "other_cluster",
                Refusal::OtherAddress => "other_address",
                Refusal::OtherVersion { .. } => "other_version",
                Refusal::KeyNeeded
                | Refusal::UnknownKey
                | Refusal::NoProof
                | Refusal::WrongProof => "key",
                Refusal::Removed => "removed",
                Refusal::TooManyConnections { .. } => "too_many_connections",
                Refusal::PeerPort => "other_port",
                Refusal::Login(refusal) => refusal.name(),
            },
        }
    }
}

/// Where a connection ends at this shard.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    Client,
    Peer,
    /// This shard has dialed a peer.
    Outgoing,
}

impl Side {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Peer => "peer",
            Self::Outgoing => "outgoing",
        }
    }
}

/// The names of a side and of a cause.
pub(crate) type Cause = (&'static str, &'static str);

/// The failed connections of a shard.
#[derive(Debug)]
pub(crate) struct Refusals {
    at: PeerAddress,
    tallies: RefCell<BTreeMap<Cause, Tally>>,
}

#[derive(Debug, Default)]
struct Tally {
    count: u64,
    /// The count at the last log line.
    logged: u64,
    /// When the next line may be logged, on the monotonic clock.
    due_us: u64,
}

impl Refusals {
    pub(crate) fn new(at: PeerAddress) -> Self {
        Self { at, tallies: RefCell::default() }
    }

    /// Counts and logs a failed connection with `other`, unless `other` has opened and ended it.
    pub(crate) fn report(
        &self,
        side: Side,
        other: impl fmt::Display,
        error: &ConnectionError,
        now_us: u64,
    ) {
        let what = match (side, error) {
            (Side::Outgoing, _) => "cannot connect to",
            (_, ConnectionError::Closed | ConnectionError::Io(_)) => return,
            (Side::Client, _) => "closed the client port to",
            (Side::Peer, _) => "closed the peer port to",
        };
        let mut tallies = self.tallies.borrow_mut();
        let tally = tallies.entry((side.name(), error.name())).or_default();
        tally.count += 1;
        if now_us >= tally.due_us {
            let (at, others) = (self.at, tally.count - tally.logged - 1);
            (tally.logged, tally.due_us) = (tally.count, now_us + REPORT_US);
            tracing::warn!("{at}: {what} {other}: {error}; {others} more since the last report");
        }
    }

    /// Returns the number of failed connections since the start, by side and cause.
    pub(crate) fn counts(&self) -> Vec<(Cause, u64)> {
        self.tallies.borrow().iter().map(|(cause, tally)| (*cause, tally.count)).collect()
    }
}

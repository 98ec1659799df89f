//! The options of a client.

use std::time::Duration;

use palisade_router::DEFAULT_TIMEOUT_US;
use palisade_wire::{self as wire, AccessKey};

/// Options of a client. [`ClientBuilder`](crate::ClientBuilder) has these and all later ones.
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions {
    /// Id of the cluster. Nodes of another cluster are ignored. `None`, the default, accepts any
    /// cluster.
    pub cluster_id: Option<u64>,
    /// Time limit of a call. Past it, the call ends with
    /// [`ClientError::Deadline`](crate::ClientError::Deadline). 10 seconds by default. A commit
    /// whose outcome is unknown may still take effect until 5 seconds after its time limit, and 10
    /// minutes after its start at the latest. Longer limits than 100 years, such as
    /// [`Duration::MAX`], count as 100 years.
    ///
    /// The default limit starts again whenever a large commit makes progress: for that commit, and
    /// for reads outside of transactions that wait for its rows. Any other limit is firm.
    pub timeout: Duration,
    /// Key for a cluster that has a secret, from `palisade key derive`. Clusters without a secret
    /// are then refused. `None`, the default, for a cluster without a secret.
    pub key: Option<AccessKey>,
    /// How commits over several ranges become certain. [`CommitProtocol::Parallel`] by default; the
    /// other one is there to be compared with it.
    pub commit_protocol: CommitProtocol,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            cluster_id: None,
            timeout: Duration::from_micros(DEFAULT_TIMEOUT_US),
            key: None,
            commit_protocol: CommitProtocol::default(),
        }
    }
}

/// The protocol of a commit over several ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitProtocol {
    /// All ranges prepare their parts at once. The client has its answer when all parts are
    /// replicated.
    #[default]
    Parallel,
    /// Two-phase commit. The client has its answer when the decision is replicated too, which
    /// begins after the other ranges have replicated their parts.
    Classic,
}

impl CommitProtocol {
    pub(crate) fn internal(self) -> wire::CommitProtocol {
        match self {
            Self::Parallel => wire::CommitProtocol::Parallel,
            Self::Classic => wire::CommitProtocol::Classic,
        }
    }
}

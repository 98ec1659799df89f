//! The duties of a node beside its requests, and their lapses, which make a cluster unhealthy.

use serde::{Deserialize, Serialize};

/// Work that a node must keep up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// The ranges that a shard leads commit and apply their entries.
    Commits,
    /// Prepared transactions are decided.
    Transactions,
    /// A shard has room for values.
    Writes,
    /// Expired keys and leases are deleted.
    Expiry,
    /// Change feeds keep their changes.
    ChangeFeeds,
    /// Events reach the audit log.
    Audit,
    /// The node has a usable certificate for its next start.
    Certificate,
}

impl Duty {
    /// All duties.
    pub const ALL: [Self; 7] = [
        Self::Commits,
        Self::Transactions,
        Self::Writes,
        Self::Expiry,
        Self::ChangeFeeds,
        Self::Audit,
        Self::Certificate,
    ];

    /// Returns the name in metrics, in `snake_case`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Commits => "commits",
            Self::Transactions => "transactions",
            Self::Writes => "writes",
            Self::Expiry => "expiry",
            Self::ChangeFeeds => "change_feeds",
            Self::Audit => "audit",
            Self::Certificate => "certificate",
        }
    }

    /// Returns a lapse of this duty.
    pub fn lapse(self, detail: impl Into<String>) -> Lapse {
        Lapse { duty: self.name().to_owned(), detail: detail.into() }
    }
}

/// A duty that a shard does not keep up. The shard judges that, so a program also reports the
/// duties of later ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lapse {
    /// A [`Duty::name`].
    pub duty: String,
    /// What is wrong, as a sentence about the shard or its node.
    pub detail: String,
}

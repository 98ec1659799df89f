//! The tables `[limits]` and `[audit]` of a node's configuration.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Limits on the clients of each shard. 0 means no limit. Administrators have none.
///
/// All holders of the client key count as one user, but only for a limit that is set.
///
/// # Examples
///
/// ```
/// let mut config = palisade_server::Config::default();
/// config.limits.connections_per_address = Some(1024);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// Open connections of a user. `None` means a quarter of those of the port.
    pub connections_per_user: Option<u64>,
    /// Open connections from an IPv4 address or an IPv6 /64. `None` means no limit.
    pub connections_per_address: Option<u64>,
    /// Bytes of a user's partial frames, unanswered requests and unread answers, at least 64 KiB.
    /// `None` means 32 MiB.
    pub in_flight_bytes_per_user: Option<u64>,
    /// The same for an address. `None` means no limit.
    pub in_flight_bytes_per_address: Option<u64>,
}

/// Returns a configured limit, or `None` if there is none.
pub(crate) fn limit_of(configured: Option<u64>) -> Option<usize> {
    configured.filter(|limit| *limit > 0).and_then(|limit| limit.try_into().ok())
}

/// Settings of the audit log.
///
/// # Examples
///
/// ```
/// let mut config = palisade_server::Config::default();
/// config.audit.file = Some("/var/log/palisade/audit.log".into());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditConfig {
    /// Whether the log is written. `None` means that it is if the node has a secret or a `file`.
    pub enabled: Option<bool>,
    /// The file. `None` means `audit.log` in the data directory.
    pub file: Option<PathBuf>,
    /// The size at which a file is rotated, in bytes. At least 64 KiB.
    pub file_bytes: u64,
    /// How many rotated files are kept, from 1 to 1,000.
    pub kept_files: u16,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { enabled: None, file: None, file_bytes: 16 << 20, kept_files: 3 }
    }
}

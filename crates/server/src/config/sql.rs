//! The section `[sql]`.

use palisade_map::Endpoint;
use palisade_wire::ClusterVersion;
use serde::{Deserialize, Serialize};

use crate::memory::available_bytes;

/// A cluster that began before this version has run SQL without a limit on its memory.
const FIRST_LIMITED: ClusterVersion = ClusterVersion(22);

/// The listener for the protocol of PostgreSQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SqlConfig {
    /// The interface and the port.
    pub address: Endpoint,
    /// The sessions of one user who is no administrator. `None` and 0 mean no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_user: Option<usize>,
    /// The memory of all sessions. By default, a quarter of that of the machine or the container,
    /// or all of it in a cluster that began before version 22.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    /// Statements that take longer are logged, or none if this is 0. One second by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_statement_ms: Option<u64>,
    /// The temporary files of all statements. By default, a 16th of the data directory's disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spill_limit_bytes: Option<u64>,
}

impl SqlConfig {
    /// Returns the defaults for an address.
    pub fn new(address: Endpoint) -> Self {
        Self {
            address,
            connections_per_user: None,
            memory_limit_bytes: None,
            slow_statement_ms: None,
            spill_limit_bytes: None,
        }
    }

    /// Returns the memory of all sessions in a cluster that began at `first_version`, in bytes.
    pub(crate) fn memory_bytes(&self, first_version: ClusterVersion) -> u64 {
        let parts = if first_version < FIRST_LIMITED { 1 } else { 4 };
        self.memory_limit_bytes.unwrap_or_else(|| available_bytes() / parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_memory_refuses_nothing_that_an_earlier_cluster_could_do() {
        let config = SqlConfig::new("127.0.0.1:7900".parse().unwrap());
        let [old, new] =
            [ClusterVersion::SQL, ClusterVersion::NEWEST].map(|it| config.memory_bytes(it));
        assert_eq!([old, new], [available_bytes(), available_bytes() / 4]);
        let stated = SqlConfig { memory_limit_bytes: Some(7), ..config };
        assert_eq!(stated.memory_bytes(ClusterVersion::SQL), 7);
    }
}

//! The section `[sql]`.

use palisade_map::Endpoint;
use serde::{Deserialize, Serialize};

/// The listener for the protocol of PostgreSQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SqlConfig {
    /// The interface and the port.
    pub address: Endpoint,
    /// The sessions of one user who is no administrator. `None` and 0 mean no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_user: Option<usize>,
    /// Statements that take longer are logged, or none if this is 0. One second by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_statement_ms: Option<u64>,
}

impl SqlConfig {
    /// Returns the defaults for an address.
    pub fn new(address: Endpoint) -> Self {
        Self { address, connections_per_user: None, slow_statement_ms: None }
    }
}

//! The counts of one operation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A kind of cost. Each is summed over the client and all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Count {
    Instructions,
    Allocations,
    CopiedBytes,
    LogEntries,
    LogBytes,
    /// Between nodes.
    Messages,
    /// From the client.
    Requests,
}

impl Count {
    pub(crate) const ALL: [Self; 7] = [
        Self::Instructions,
        Self::Allocations,
        Self::CopiedBytes,
        Self::LogEntries,
        Self::LogBytes,
        Self::Messages,
        Self::Requests,
    ];

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Instructions => "instructions",
            Self::Allocations => "allocations",
            Self::CopiedBytes => "copied bytes",
            Self::LogEntries => "log entries",
            Self::LogBytes => "log bytes",
            Self::Messages => "messages",
            Self::Requests => "requests",
        }
    }

    /// Returns true if another toolchain gives another count. The compiler decides which moves of a
    /// value are copies.
    pub(crate) fn depends_on_toolchain(self) -> bool {
        matches!(self, Self::Instructions | Self::CopiedBytes)
    }
}

/// The mean costs of an operation: whole numbers from 100 on, and three decimals below.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Costs(pub(crate) BTreeMap<Count, f64>);

impl Costs {
    pub(crate) fn per_operation(totals: [(Count, u64); 7], operations: usize) -> Self {
        let rounded =
            |mean: f64| if mean < 100.0 { (mean * 1e3).round() / 1e3 } else { mean.round() };
        Self(totals.map(|(count, total)| (count, rounded(total as f64 / operations as f64))).into())
    }
}

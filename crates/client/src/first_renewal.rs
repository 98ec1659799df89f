//! The delay before the first renewal of a snapshot.

use std::time::Duration;

/// When the shards are first told of an open snapshot. No part of the public API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstRenewal {
    /// Its versions may be about to be collected.
    AtOnce,
    /// Its timestamp is that of the present, and shards keep all versions for a second. Most such
    /// snapshots end before anything is sent.
    Deferred,
}

impl FirstRenewal {
    /// Returns how long the renewal waits.
    pub const fn delay(self) -> Duration {
        match self {
            Self::AtOnce => Duration::ZERO,
            Self::Deferred => Duration::from_millis(200),
        }
    }
}

//! The text of `palisade --version`.

use std::sync::LazyLock;

use palisade_wal::NEWEST_FORMAT;
use palisade_wire::{ClusterVersion, PROTOCOL_VERSION};

/// The release, its commit, and the formats that decide which other programs it can work with.
pub(crate) static TEXT: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{}\ncommit: {}\ndata format: {NEWEST_FORMAT}\nprotocol: {PROTOCOL_VERSION}\n\
         cluster versions: {} to {}",
        env!("CARGO_PKG_VERSION"),
        env!("BUILD_COMMIT"),
        ClusterVersion::OLDEST,
        ClusterVersion::NEWEST
    )
});

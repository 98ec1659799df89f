//! The text of `palisade --version`.

use std::sync::LazyLock;

use palisade_wal::NEWEST_FORMAT;
use palisade_wire::{ClusterVersion, PROTOCOL_VERSION};

use crate::{Failure, failed};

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

/// Returns the commit that the program was built from, if the build has recorded it.
pub(crate) fn commit() -> Option<String> {
    let commit = env!("BUILD_COMMIT");
    (commit != "unknown" && !commit.starts_with("not recorded")).then(|| commit.to_owned())
}

/// Fails unless the cluster may hold the system keys of invitations and of schedules of backups.
pub(crate) async fn require_operator_records(client: &palisade::Client) -> Result<(), Failure> {
    if client.internal().cluster_version().await? < ClusterVersion::OPERATOR_RECORDS {
        return Err(failed("this needs all nodes upgraded: run `palisade upgrade finalize`"));
    }
    Ok(())
}

//! The versions of a node, which its shards share, and the thread that raises its data directory.

use std::{sync::Arc, thread, time::Duration};

use palisade_shard::Shard;
use palisade_sync::Watermark;
use palisade_wal::{DataDir, DataDirError};
use palisade_wire::ClusterVersion;

/// Pause after a failed write of the directory's format.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The versions of a node. None of them decreases.
#[derive(Debug, Default)]
pub(crate) struct SharedVersions {
    /// The data directory durably refuses older programs.
    directory: Watermark,
    /// The newest version that a shard uses.
    cluster: Watermark,
    /// The version to which a shard wants the directory raised.
    wanted: Watermark,
}

impl SharedVersions {
    /// Returns the oldest version of a peer that may connect.
    pub(crate) fn oldest_peer(&self) -> ClusterVersion {
        version_of(&self.directory)
    }

    /// Returns the oldest version of a client that may connect.
    pub(crate) fn oldest_client(&self) -> ClusterVersion {
        version_of(&self.cluster).info().oldest_client
    }

    /// Passes the versions to a shard, before its turn.
    pub(crate) fn pass_to(&self, shard: &mut Shard) {
        shard.set_node_versions(version_of(&self.directory), version_of(&self.cluster));
    }

    /// Takes in the versions of a shard, after its turn.
    pub(crate) fn take_from(&self, shard: &Shard) {
        raise(&self.wanted, shard.wanted_directory());
        let cluster = shard.versions().cluster;
        if raise(&self.cluster, cluster) {
            tracing::info!("the cluster version is {cluster}");
        }
    }

    /// Starts the thread that raises the directory when a shard wants that: a shard must not wait
    /// for the disk itself. Call it before the shards write. A directory without data gets the
    /// `first_version` of its cluster.
    ///
    /// # Errors
    ///
    /// [`DataDirError`] if the format can't be read or written.
    pub(crate) fn follow(
        self: &Arc<Self>,
        data_dir: Arc<DataDir>,
        first_version: Option<ClusterVersion>,
    ) -> Result<(), DataDirError> {
        let version = first_version.unwrap_or(ClusterVersion::of_data_format(data_dir.format()?));
        data_dir.set_format(version.info().data_format)?;
        raise(&self.directory, version);
        let versions = self.clone();
        thread::spawn(move || {
            while version_of(&versions.directory) < ClusterVersion::NEWEST {
                let next = versions.directory.get() + 1;
                if versions.wanted.wait_for(next, Duration::from_secs(3_600)) {
                    versions.raise_directory(&data_dir);
                }
            }
        });
        Ok(())
    }

    fn raise_directory(&self, data_dir: &DataDir) {
        let wanted = version_of(&self.wanted);
        match data_dir.set_format(wanted.info().data_format) {
            Ok(()) => {
                raise(&self.directory, wanted);
                tracing::info!("the data directory refuses programs below version {wanted}");
            }
            Err(error) => {
                tracing::error!("{error}; version {wanted} waits for this write");
                thread::sleep(RETRY_PAUSE);
            }
        }
    }
}

fn version_of(mark: &Watermark) -> ClusterVersion {
    ClusterVersion(u8::try_from(mark.get()).expect("it is raised only to versions"))
}

/// Returns true if this call has raised the mark. Reads first, because every turn calls it.
fn raise(mark: &Watermark, to: ClusterVersion) -> bool {
    let to = u64::from(to.0);
    mark.get() < to && mark.advance(to) < to
}

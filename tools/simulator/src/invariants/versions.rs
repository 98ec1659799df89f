//! An older program can't start on data of a newer version, which it would misread.

use palisade_control::ControlCommand;
use palisade_replication::{Append, EntryKind};
use palisade_shard::Shard;
use palisade_wire::{ClusterVersion, NodeId, RangeId};

/// The newest version that a leader has proposed.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    proposed: Option<ClusterVersion>,
}

impl Versions {
    pub(crate) const NAME: &str = "older programs never find newer data";

    /// Checks a turn of a shard on `node`, with its writes. `directory_of` returns the version of a
    /// node's directory, or `None` if the node is lost.
    pub(crate) fn check(
        &mut self,
        (node, shard): (NodeId, &Shard),
        appends: &[(RangeId, Append)],
        directory_of: impl Fn(NodeId) -> Option<ClusterVersion>,
    ) -> Result<(), String> {
        let allows = |node: NodeId, version| match directory_of(node) {
            Some(directory) if directory < version => Err(format!(
                "version {version} is in use, and the directory of {node} has {directory}"
            )),
            _ => Ok(()),
        };
        for (_, append) in appends.iter().filter(|(range, _)| *range == RangeId::CONTROL) {
            if let Append::Entry(entry) = append
                && entry.kind == EntryKind::Command
                && let Ok(ControlCommand::Finalize(version)) =
                    ControlCommand::from_bytes(&entry.payload)
                && self.proposed < Some(version)
            {
                self.proposed = Some(version);
                let mut nodes = shard.range_map().nodes().iter().filter(|known| !known.is_removed);
                nodes.try_for_each(|known| allows(known.node, version))?;
            }
        }
        if appends.iter().any(|(_, append)| matches!(append, Append::EntryCopy(_))) {
            allows(node, ClusterVersion::RECORDED_VERSIONS)?;
        }
        allows(node, shard.versions().cluster)?;
        // A shard that takes part may receive the proposed entry at any time.
        self.proposed
            .filter(|_| shard.is_admitted())
            .map_or(Ok(()), |version| allows(node, version))
    }
}

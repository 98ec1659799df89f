//! The values of `--mode`.

use clap::ValueEnum;
use palisade_server::ModeConfig;
use palisade_wire::Mode;

/// The replication mode of a range.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ModeArgument {
    Raft,
    Chain,
}

impl From<ModeArgument> for Mode {
    fn from(mode: ModeArgument) -> Self {
        match mode {
            ModeArgument::Raft => Self::Raft,
            ModeArgument::Chain => Self::Chain,
        }
    }
}

/// The replication modes of a new cluster.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ClusterModeArgument {
    Raft,
    Chain,
    Mixed,
}

impl From<ClusterModeArgument> for ModeConfig {
    fn from(mode: ClusterModeArgument) -> Self {
        match mode {
            ClusterModeArgument::Raft => Self::Raft,
            ClusterModeArgument::Chain => Self::Chain,
            ClusterModeArgument::Mixed => Self::Mixed,
        }
    }
}

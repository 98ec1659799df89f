//! Why an experiment has no verdict.

use std::{io, path::PathBuf};

use palisade_client::ClientError;
use palisade_cluster::ClusterError;
use palisade_load::LoadError;
use thiserror::Error;

/// Why a text is no experiment. The message names the line, the key or the fault.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct InvalidExperiment(pub(crate) String);

/// Why an experiment could not be carried out. A refuted hypothesis is no error.
#[derive(Debug, Error)]
pub enum ChaosError {
    /// The cluster did not start, or a process could not be controlled.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A call failed before the first fault.
    #[error("the cluster could not be prepared: {0}")]
    Client(#[from] ClientError),
    /// The keys could not be written before the first fault.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// A result could not be written.
    #[error("cannot write {}: {source}", path.display())]
    Output {
        /// The file or the directory.
        path: PathBuf,
        /// The error that the kernel returned.
        source: io::Error,
    },
}

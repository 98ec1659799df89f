//! The error of a run.

use palisade_client::ClientError;
use palisade_cluster::ClusterError;
use palisade_load::LoadError;
use palisade_tpcc::TpccError;
use thiserror::Error;

/// Why a run did not finish.
#[derive(Debug, Error)]
pub enum TrialError {
    /// The cluster did not start or serve, or a node could not be killed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The keys could not be written before the load, or read back after it.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The tables of TPC-C could not be loaded or checked.
    #[error(transparent)]
    Tpcc(#[from] TpccError),
    /// A request outside the load failed.
    #[error("a request outside the load has failed: {0}")]
    Client(#[from] ClientError),
    /// The ranges could not be changed before the load.
    #[error("the ranges for the load were not changed: {0}")]
    Ranges(ClientError),
    /// A split or a mode switch during the load has failed.
    #[error("the ranges for the load were not changed: {0}")]
    Fault(String),
    /// No range for the keys is in the mode, or the number of keys is 0.
    #[error(
        "the cluster has no range in mode {0} for the keys of the load: choose another --mode, or \
         create such ranges with --presplit"
    )]
    NoRange(String),
    /// The keys need at least this many bytes.
    #[error("the keys of this load need at least {0} bytes: raise --key-bytes")]
    KeySize(usize),
    /// A data set lacks the rows of the workload.
    #[error(
        "this workload needs {needed}, and the loaded rows are {loaded}: run `palisade bench load` \
         with it under another --prefix"
    )]
    OtherTables {
        /// The rows of the data set.
        loaded: String,
        /// The rows of the workload.
        needed: String,
    },
    /// The load from other machines has failed.
    #[error("{0}")]
    Agents(String),
    /// The runtime for the client of large transactions could not be created.
    #[error("the client for large transactions did not start: {0}")]
    Runtime(std::io::Error),
}

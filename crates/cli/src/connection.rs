//! How a command reaches a running cluster.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use palisade_client::{Client, ClientOptions};

use crate::{Failure, failed, key};

/// Time limit of a call.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Client addresses of the cluster, comma-separated; at least one must answer
    #[arg(long, value_delimiter = ',', required = true)]
    connect: Vec<SocketAddr>,
    /// File with a key from `palisade key derive`, for a cluster that has a secret
    #[arg(long)]
    key_file: Option<PathBuf>,
}

impl Connection {
    pub(crate) fn new(connect: Vec<SocketAddr>, key_file: Option<PathBuf>) -> Self {
        Self { connect, key_file }
    }

    pub(crate) fn options(&self) -> Result<ClientOptions, Failure> {
        let key = key::read(self.key_file.as_deref())?;
        Ok(ClientOptions { timeout: TIMEOUT, key, ..ClientOptions::default() })
    }

    pub(crate) async fn open(&self) -> Result<Client, Failure> {
        let client = Client::connect(&self.connect, self.options()?).await.map_err(failed)?;
        // Connections open in the background. This is enough time to reach a live node.
        tokio::time::sleep(Duration::from_millis(200)).await;
        Ok(client)
    }
}

//! The database of a benchmark, unless it starts a cluster.

use std::path::PathBuf;

use clap::Args;
use palisade_bench::{Dataset, Servers, Testbed};

use super::values::refuse;
use crate::{
    Failure,
    address::Address,
    connection::Connection,
    credentials::Credentials,
    database::{Access, Database},
    failed,
};

/// Leaves room for the rest of each key.
const MAX_PREFIX_BYTES: usize = 256;

#[derive(Debug, Args)]
pub(super) struct Target {
    /// HOST:PORT of the nodes of a running cluster, comma-separated, or file:DIRECTORY or mem:
    /// [default: a new cluster; for the steps of `bench` as for `palisade get`]
    #[arg(long, value_name = "ADDRESS")]
    connect: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// For file:DIRECTORY, the file with its encryption key
    #[arg(long, value_name = "FILE")]
    storage_key_file: Option<PathBuf>,
    /// The beginning of all keys in a running cluster or a directory [default: palisade-bench/]
    #[arg(long, value_parser = prefix)]
    pub(super) prefix: Option<String>,
}

/// The value of `--connect`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    NewCluster,
    Memory,
    /// A running cluster or a directory, which may have the data of an application.
    Existing,
}

impl Target {
    /// Returns the target of `bench` without a step, which ignores the environment's address.
    pub(super) fn kind(&self) -> Result<Kind, Failure> {
        if !self.connect.is_empty() && self.address()? != Some(Address::Memory) {
            return Ok(Kind::Existing);
        }
        refuse(
            self.prefix.is_some() || self.credentials.is_given() || self.storage_key_file.is_some(),
            "--prefix, credentials and key files need --connect with a cluster or file:DIRECTORY",
        )?;
        Ok(if self.connect.is_empty() { Kind::NewCluster } else { Kind::Memory })
    }

    /// Returns the directory of the data, which is empty unless it is known to be on this machine.
    pub(super) fn directory(&self) -> Result<PathBuf, Failure> {
        Ok(if let Some(Address::Directory(path)) = self.address()? { path } else { PathBuf::new() })
    }

    pub(super) fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or(Dataset::DEFAULT_PREFIX)
    }

    /// Opens an existing database, runs `work`, and closes it.
    pub(super) async fn with<T>(
        &self,
        access: Access,
        work: impl AsyncFnOnce(&mut Testbed) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (address, connection) = (self.address()?, self.connection());
        refuse(
            address == Some(Address::Memory),
            "mem: ends with each command: run `palisade bench --connect mem:`",
        )?;
        let work_on = async |servers| {
            let mut testbed = Testbed::open(servers).await.map_err(failed)?;
            let result = work(&mut testbed).await;
            testbed.set_agents(None).await;
            result
        };
        if let Some(Address::Directory(_)) = address {
            let database = Database::new(connection, self.storage_key_file.clone());
            return database
                .with(access, async |it| work_on(Servers::Embedded(it.clone())).await)
                .await;
        }
        refuse(
            self.storage_key_file.is_some(),
            "--storage-key-file needs --connect file:DIRECTORY",
        )?;
        work_on(Servers::Running(connection.endpoints()?, self.credentials.builder()?)).await
    }

    /// Returns the data set that `bench load` has completed under the prefix.
    pub(super) async fn kept_dataset(&self, testbed: &Testbed) -> Result<Option<Dataset>, Failure> {
        let all = Dataset::list(testbed.client(), self.prefix()).await.map_err(failed)?;
        Ok(all.into_iter().find(Dataset::is_kept))
    }

    fn address(&self) -> Result<Option<Address>, Failure> {
        self.connection().given_address()
    }

    fn connection(&self) -> Connection {
        Connection::new(self.connect.clone(), self.credentials.clone())
    }
}

pub(crate) fn prefix(text: &str) -> Result<String, String> {
    match text.len() {
        1..=MAX_PREFIX_BYTES => Ok(text.to_owned()),
        _ => Err(format!("must have 1 to {MAX_PREFIX_BYTES} bytes")),
    }
}

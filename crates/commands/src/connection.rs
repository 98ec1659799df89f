//! How a command reaches a running cluster.

use std::{
    env,
    sync::{Arc, OnceLock},
    time::Duration,
};

use clap::Args;
use palisade::{DatabaseBuilder, Error};
use palisade_client::{
    Client, ClientError, ClientOptions, ClientState, Refusal, Rejection, resolver::look_up_any,
};
use palisade_map::{Endpoint, Host};
use palisade_server::DEFAULT_CLIENT_PORT;

use crate::{Failure, address::Address, credentials::Credentials, failed, time};

const ADDRESS_VARIABLE: &str = "PALISADE_CONNECT";

/// Time limit of connecting, and of a call that operates the cluster.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct Connection {
    #[arg(long, value_name = "ADDRESS", display_order = 100, help = format!(
        "HOST:PORT of nodes, comma-separated, or a palisade:// address; for data and backups also \
         file:DIRECTORY or mem: [default: ${ADDRESS_VARIABLE}, then \
         127.0.0.1:{DEFAULT_CLIENT_PORT}]"
    ))]
    connect: Vec<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    /// Time limit of connecting and of each call, such as 500ms or 30s
    #[arg(long, value_name = "DURATION", display_order = 104, value_parser = time::limit)]
    pub(crate) timeout: Option<Duration>,
}

impl Connection {
    pub(crate) fn new(connect: Vec<String>, credentials: Credentials) -> Self {
        Self { connect, credentials, timeout: None }
    }

    /// Returns the time limit of a read or a write.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.timeout.unwrap_or(ClientOptions::default().timeout)
    }

    /// Returns the address in the flags or in the environment, or `None` if the default applies.
    pub(crate) fn given_address(&self) -> Result<Option<Address>, Failure> {
        let (source, parsed) = match env::var(ADDRESS_VARIABLE) {
            _ if !self.connect.is_empty() => ("--connect", Address::parse(&self.connect)),
            Ok(value) if !value.is_empty() => (ADDRESS_VARIABLE, Address::parse(&[value])),
            Ok(_) | Err(env::VarError::NotPresent) => return Ok(None),
            Err(error) => (ADDRESS_VARIABLE, Err(error.to_string())),
        };
        parsed.map(Some).map_err(|cause| Failure::Usage(format!("{source}: {cause}")))
    }

    fn nodes(&self) -> Result<Vec<Endpoint>, Failure> {
        match self.given_address()? {
            None => Ok(vec![Host::LOOPBACK.with_port(DEFAULT_CLIENT_PORT)]),
            Some(Address::Cluster(nodes)) => Ok(nodes),
            Some(other) => Err(Failure::Usage(format!(
                "this command needs a cluster, and {other} is a database of a single process: use \
                 --connect HOST:PORT"
            ))),
        }
    }

    /// Returns the endpoints of the nodes, of which one at least can be resolved.
    pub(crate) fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        let nodes = self.nodes()?;
        look_up_any(&nodes).map_err(|(name, source)| failed(Error::Name { name, source }))?;
        Ok(nodes)
    }

    /// Connects for reads and writes, which wait for the connections that they need.
    pub(crate) async fn open_for_data(&self) -> Result<Client, Failure> {
        let address = Address::Cluster(self.nodes()?).to_string();
        let builder = self.credentials.builder()?.timeout(self.timeout.unwrap_or(TIMEOUT));
        match DatabaseBuilder::from(builder).open(&address).await {
            Err(error @ Error::Client(ClientError::Unreachable { .. }))
                if self.given_address()?.is_none() =>
            {
                Err(failed(format!(
                    "{error}. Start a local cluster with `palisade dev`, or name a database with \
                     --connect or {ADDRESS_VARIABLE}"
                )))
            }
            Err(error @ Error::Client(ClientError::InvalidCredentials(_))) => {
                Err(Failure::Usage(error.to_string()))
            }
            Err(error @ Error::Client(ClientError::Refused(Refusal::KeyNeeded)))
                if self.credentials.ca_file().is_some() =>
            {
                Err(failed(format!("{error}. Log in with --key-file, --token-file or --cert-file")))
            }
            opened => {
                let client = opened.map_err(failed)?;
                FIRST_CLIENT.get_or_init(|| client.internal().state());
                Ok(client)
            }
        }
    }

    /// Connects for requests of the status, which count an unconnected node as dead.
    pub(crate) async fn open(&self) -> Result<Client, Failure> {
        let client = self.open_for_data().await?;
        client.internal().wait_until_dialed().await;
        Ok(client)
    }
}

/// The client of the command, which knows the details of a missing right.
static FIRST_CLIENT: OnceLock<Arc<ClientState>> = OnceLock::new();

/// Returns an error's message with the node's own words for a missing right, if it has any.
pub(crate) fn name_missing_right(message: String) -> String {
    let Some(denial) = FIRST_CLIENT.get().and_then(|state| state.last_denial()) else {
        return message;
    };
    let named = format!("not permitted: {denial} (see `palisade user whoami`)");
    message.replace(&Rejection::NotPermitted.to_string(), &named)
}

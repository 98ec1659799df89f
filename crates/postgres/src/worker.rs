//! What the connections of one thread share.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};

use palisade_base::Planted;
use palisade_client::{Client, ClientBuilder, Token};
use palisade_map::Endpoint;
use palisade_sql::{Code, Error, Fault, MemoryBudget, Shared, Store, cancel_in_cluster, of_client};
use palisade_wire::NodeId;
use rustls::ServerConfig;
use tokio::sync::{OnceCell, watch};

use crate::{
    account::Account, connections::Connections, metrics::Metrics, pending_logins::PendingLogins,
};

/// The connections of all threads that have not logged in, at most. With the sessions, that is less
/// than the limit on sockets.
const MAX_PENDING_LOGINS: usize = 960;

/// The database that is served.
#[derive(Debug)]
pub enum Source {
    /// One that is open. All users have the rights of this client.
    Client(Client),
    /// A cluster, to which each thread connects.
    Cluster {
        /// It has no credential.
        builder: Box<ClientBuilder>,
        /// The first addresses.
        addresses: Vec<Endpoint>,
        /// True if the password of a user must be a token of that user.
        needs_token: bool,
    },
}

/// The node in whose process a listener runs.
#[derive(Debug)]
pub struct Node {
    /// It is a part of each process id.
    pub id: NodeId,
    /// Builds the clients that pass cancel requests on. Those have no login of their own.
    pub builder: ClientBuilder,
}

/// Returns the configuration with the present certificate.
pub type TlsSource = Box<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The settings of a listener.
pub struct Options {
    /// The database.
    pub source: Source,
    /// `None` in a process that is no node.
    pub node: Option<Node>,
    /// What its sessions share, and where others find them.
    pub shared: Shared,
    /// `None` refuses TLS.
    pub tls: Option<TlsSource>,
    /// The number of threads, at least 1.
    pub threads: usize,
    /// The sessions of a user who has logged in with a token, and is no administrator.
    pub connections_per_user: Option<usize>,
    /// The budget that all threads share. Without one, only the limits of each statement apply.
    pub memory: Option<MemoryBudget>,
    /// Statements that take longer are logged.
    pub slow_statement: Option<Duration>,
    /// Where it counts.
    pub metrics: Metrics,
    /// For tests.
    pub planted: Planted<Fault>,
}

impl Options {
    /// Returns the settings without TLS and without a log.
    pub fn new(source: Source, threads: usize, metrics: Metrics) -> Self {
        Self {
            source,
            node: None,
            shared: Shared::default(),
            tls: None,
            threads,
            connections_per_user: None,
            memory: None,
            slow_statement: None,
            metrics,
            planted: Planted::default(),
        }
    }
}

pub(crate) struct Worker {
    pub(crate) options: Arc<Options>,
    pub(crate) connections: Connections,
    pub(crate) pending_logins: PendingLogins,
    pub(crate) is_stopping: watch::Sender<bool>,
    /// The client for cancel requests.
    relay: OnceCell<Client>,
    /// By the hash of their token.
    accounts: RefCell<BTreeMap<Option<String>, Weak<Account>>>,
}

impl Worker {
    pub(crate) fn new(
        options: Arc<Options>,
        connections: Connections,
        is_stopping: watch::Sender<bool>,
    ) -> Self {
        let pending_logins =
            PendingLogins::new((MAX_PENDING_LOGINS / options.threads.max(1)).max(1));
        Self {
            options,
            connections,
            pending_logins,
            is_stopping,
            relay: OnceCell::new(),
            accounts: RefCell::default(),
        }
    }

    pub(crate) fn needs_token(&self) -> bool {
        matches!(self.options.source, Source::Cluster { needs_token: true, .. })
    }

    /// Cancels the statement of a session at any node. Has no effect if that runs none.
    pub(crate) async fn cancel(&self, process_id: u32, secret: u32) {
        if self.options.shared.sessions.cancel(process_id, secret) {
            return;
        }
        let connect = async || match (&self.options.source, &self.options.node) {
            (Source::Client(client), _) => Ok(client.clone()),
            (Source::Cluster { builder, addresses, .. }, node) => {
                let builder = node.as_ref().map_or(&**builder, |node| &node.builder);
                builder.connect_local_to(addresses.clone()).await
            }
        };
        if let Ok(client) = self.relay.get_or_try_init(connect).await {
            cancel_in_cluster(client, process_id, secret).await;
        }
    }

    /// Returns a client with the rights of a token, or with those of the listener.
    pub(crate) async fn client(&self, token: Option<&Token>) -> Result<Client, Error> {
        if let Some(account) = self.known_account(token) {
            return Ok(account.client.clone());
        }
        match &self.options.source {
            Source::Client(client) => Ok(client.clone()),
            Source::Cluster { builder, addresses, .. } => {
                let builder =
                    token.cloned().into_iter().fold((**builder).clone(), ClientBuilder::token);
                builder.connect_local_to(addresses.clone()).await.map_err(|error| {
                    match of_client(error) {
                        error if error.code == Code::InsufficientPrivilege => {
                            Error::new(Code::InvalidPassword, "password authentication failed")
                        }
                        error => Error::new(Code::CannotConnect, &error.message),
                    }
                })
            }
        }
    }

    /// Returns the account for the connections with a token, given the [client](Self::client) of
    /// that token.
    pub(crate) async fn account(
        &self,
        token: Option<&Token>,
        client: Client,
    ) -> Result<Rc<Account>, Error> {
        if let Some(account) = self.known_account(token) {
            // The login reports any other error with its own cause.
            _ = account.check_data().await;
            if account.refusal().is_none() {
                return Ok(account);
            }
        }
        let store =
            Store::connect(&client, self.options.shared.clone(), self.options.planted).await?;
        let account = self
            .known_account(token)
            .unwrap_or_else(|| Account::new(client, store, token.is_some()));
        let mut accounts = self.accounts.borrow_mut();
        accounts.retain(|_, account| account.strong_count() > 0);
        accounts.insert(key_of(token), Rc::downgrade(&account));
        Ok(account)
    }

    fn known_account(&self, token: Option<&Token>) -> Option<Rc<Account>> {
        let account = self.accounts.borrow().get(&key_of(token)).and_then(Weak::upgrade);
        account.filter(|account| account.refusal().is_none())
    }
}

fn key_of(token: Option<&Token>) -> Option<String> {
    token.map(|token| token.hash().to_hex())
}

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
use palisade_sql::{Code, Error, Fault, Shared, Store};
use rustls::ServerConfig;

use crate::{cancellation::Connections, metrics::Metrics, statement_times::StatementTimes};

/// How long a client stays connected after the last connection that has used it.
const LINGER: Duration = Duration::from_secs(10);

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

/// Returns the configuration with the present certificate.
pub type TlsSource = Box<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The settings of a listener.
pub struct Options {
    /// The database.
    pub source: Source,
    /// `None` refuses TLS.
    pub tls: Option<TlsSource>,
    /// The number of threads, at least 1.
    pub threads: usize,
    /// Statements that take longer are logged.
    pub slow_statement: Option<Duration>,
    /// Where it counts.
    pub metrics: Metrics,
    /// Where it adds up the time of each statement.
    pub times: StatementTimes,
    /// For tests.
    pub planted: Planted<Fault>,
}

impl Options {
    /// Returns the settings without TLS and without a log.
    pub fn new(source: Source, threads: usize, metrics: Metrics) -> Self {
        Self {
            source,
            tls: None,
            threads,
            slow_statement: None,
            metrics,
            times: StatementTimes::default(),
            planted: Planted::default(),
        }
    }
}

pub(crate) struct Worker {
    pub(crate) options: Arc<Options>,
    pub(crate) connections: Connections,
    shared: Shared,
    /// By the hash of their token.
    stores: RefCell<BTreeMap<Option<String>, Weak<Store>>>,
}

impl Worker {
    pub(crate) fn new(options: Arc<Options>, connections: Connections, shared: Shared) -> Self {
        Self { options, connections, shared, stores: RefCell::default() }
    }

    pub(crate) fn needs_token(&self) -> bool {
        matches!(self.options.source, Source::Cluster { needs_token: true, .. })
    }

    /// Returns the store for the connections with a token, or without one.
    pub(crate) async fn store(&self, token: Option<Token>) -> Result<Rc<Store>, Error> {
        let key = token.as_ref().map(|it| it.hash().to_hex());
        let known = || self.stores.borrow().get(&key).and_then(Weak::upgrade);
        if let Some(store) = known() {
            return Ok(store);
        }
        let client = match &self.options.source {
            Source::Client(client) => client.clone(),
            Source::Cluster { builder, addresses, .. } => {
                let builder = token.into_iter().fold((**builder).clone(), ClientBuilder::token);
                builder.connect_local_to(addresses.clone()).await.map_err(
                    |error| match Error::from(error) {
                        error if error.code == Code::InsufficientPrivilege => {
                            Error::new(Code::InvalidPassword, "password authentication failed")
                        }
                        error => Error::new(Code::CannotConnect, &error.message),
                    },
                )?
            }
        };
        let store = known().unwrap_or_else(|| {
            Rc::new(Store::new(&client, self.shared.clone(), self.options.planted))
        });
        let mut stores = self.stores.borrow_mut();
        stores.retain(|_, it| it.strong_count() > 0);
        stores.insert(key, Rc::downgrade(&store));
        Ok(store)
    }
}

/// Keeps the client of a connection that has ended, which still has to release its locks.
pub(crate) fn linger(store: Rc<Store>) {
    tokio::task::spawn_local(async move {
        tokio::time::sleep(LINGER).await;
        drop(store);
    });
}

//! Gives each thread of a load a client of Palisade.

use std::sync::Arc;

use palisade_client::{Client, ClientBuilder, ClientError, resolver::Endpoint};
use parking_lot::Mutex;

/// The way to a database of Palisade. Clones share their count of retries.
#[derive(Clone, Debug)]
pub struct Connector {
    route: Route,
    /// True if each client of a load calls [`Connector::connect`], instead of each thread.
    pub is_per_client: bool,
}

#[derive(Clone, Debug)]
enum Route {
    Cluster { nodes: Vec<Endpoint>, builder: Box<ClientBuilder>, clients: Arc<Mutex<Vec<Client>>> },
    Shared(Client),
}

impl Connector {
    /// Gives each thread its own connections to a cluster.
    pub fn cluster(nodes: Vec<Endpoint>, builder: ClientBuilder) -> Self {
        let route = Route::Cluster { nodes, builder: Box::new(builder), clients: Arc::default() };
        Self { route, is_per_client: false }
    }

    /// Gives each thread a clone of one client, such as that of an embedded database.
    pub fn shared(client: Client) -> Self {
        Self { route: Route::Shared(client), is_per_client: false }
    }

    /// Returns a client for this thread.
    ///
    /// # Errors
    ///
    /// As for [`ClientBuilder::connect_local`].
    ///
    /// # Panics
    ///
    /// For a cluster, panics outside a `LocalSet`, which runs the connections.
    pub async fn connect(&self) -> Result<Client, ClientError> {
        match &self.route {
            Route::Shared(client) => Ok(client.clone()),
            Route::Cluster { nodes, builder, clients } => {
                let client = builder.connect_local_to(nodes.clone()).await?;
                client.internal().wait_until_dialed().await;
                clients.lock().push(client.clone());
                Ok(client)
            }
        }
    }

    /// Returns how many requests all clients have sent again.
    pub fn retries(&self) -> u64 {
        match &self.route {
            Route::Shared(client) => client.stats().retries,
            Route::Cluster { clients, .. } => {
                clients.lock().iter().map(|it| it.stats().retries).sum()
            }
        }
    }
}

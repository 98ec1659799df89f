//! Connects clients to a cluster.

use std::{net::SocketAddr, sync::Arc};

use palisade_map::Endpoint;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::coop::unconstrained,
};

use crate::{
    Client, ClientBuilder, ClientError, ClientOptions, ClientState,
    entropy::fresh_session,
    remote::{
        access::Access, dialer::Dialer, driver::Driver, handle::Remote,
        opened_snapshots::OpenedSnapshots, resolver::Resolver,
    },
    transport::Target,
};

/// Capacity of the queue of calls to the driver. Further callers wait until it has room.
const MAX_CALLS: usize = 32 * 1024;

impl Client {
    /// Connects to a cluster. Asks the addresses in their order, up to 50 ms apart, until one
    /// answers. That node names the other nodes. The client follows changes of the nodes, and asks
    /// the addresses again if it loses most of them. The connections run on a thread of their own.
    ///
    /// A shard that the client can't reach is reached through these addresses, so one forwarded
    /// port or a load balancer is enough. `palisade::open` also takes host names.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Unreachable`]: no address answers within the timeout of `options`.
    ///   Retryable.
    /// - [`ClientError::Refused`]: a node refuses the connection, such as one without the right
    ///   key, and no other address answers. Not retryable.
    /// - [`ClientError::LoginRefused`]: a node requires TLS, refuses the user, or is at a limit for
    ///   it. Retryable if the refusal is.
    /// - [`ClientError::WrongPort`]: another service answers, and no node does. Not retryable.
    /// - [`ClientError::TooManyConnections`] and [`ClientError::NoResources`]: a node, or this
    ///   process, is at a limit. Retryable.
    /// - [`ClientError::NoEntropy`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// Nothing is changed in any case.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example() -> Result<(), ClientError> {
    /// use std::{net::SocketAddr, time::Duration};
    ///
    /// let nodes = [SocketAddr::from(([127, 0, 0, 1], 7000))];
    /// let options = ClientOptions { timeout: Duration::from_secs(3), ..ClientOptions::default() };
    /// let client = Client::connect(&nodes, options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn connect(
        addresses: &[SocketAddr],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        ClientBuilder::from(options).connect(addresses).await
    }

    /// Connects like [`Client::connect`], but runs the connections in the caller's thread, as a
    /// task of the current [`LocalSet`](tokio::task::LocalSet). Calls then cross no threads, which
    /// is faster for a single-threaded program. Calls progress, and end by their deadlines, only
    /// while the set is polled. Clones may be used on other threads.
    ///
    /// # Errors
    ///
    /// As for [`Client::connect`], and [`ClientError::Closed`] (not retryable) if the set was
    /// dropped.
    ///
    /// # Panics
    ///
    /// Outside a `LocalSet`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example() -> Result<(), ClientError> {
    /// let nodes = [std::net::SocketAddr::from(([127, 0, 0, 1], 7000))];
    /// let calls = async {
    ///     let client = Client::connect_local(&nodes, ClientOptions::default()).await?;
    ///     client.put("key", "value").await
    /// };
    /// tokio::task::LocalSet::new().run_until(calls).await?;
    /// # Ok(()) }
    /// ```
    pub async fn connect_local(
        addresses: &[SocketAddr],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        ClientBuilder::from(options).connect_local(addresses).await
    }

    async fn start(
        seeds: Vec<Endpoint>,
        builder: &ClientBuilder,
        start: impl FnOnce(Driver) -> Result<(), ClientError>,
    ) -> Result<Self, ClientError> {
        let (calls, queued) = mpsc::channel(MAX_CALLS);
        let (ready, is_ready) = oneshot::channel();
        let (state, snapshot_opened) =
            (Arc::new(ClientState::default()), Arc::new(OpenedSnapshots::default()));
        let (access, (dialing, dialed)) = (Access::load(builder)?, watch::channel(()));
        start(Driver {
            dialer: Dialer { seeds, access, resolver: Resolver::default() },
            timeout: builder.options.timeout,
            session: fresh_session()?,
            queued,
            state: state.clone(),
            snapshot_opened: snapshot_opened.clone(),
            ready,
            dialing,
        })?;
        // The caller may block in a task of tokio: see `RemoteCall`.
        let dialer = unconstrained(is_ready).await.map_err(|_| ClientError::Closed)??;
        let remote = Remote { calls, snapshot_opened, dialer, dialed };
        Self::new(Target::Remote(remote), state, builder)
    }
}

impl ClientBuilder {
    /// Connects to a cluster, like [`Client::connect`].
    ///
    /// # Errors
    ///
    /// As for [`Client::connect`], and [`ClientError::InvalidCredentials`] or
    /// [`ClientError::Tls`], which are not retryable.
    pub async fn connect(&self, addresses: &[SocketAddr]) -> Result<Client, ClientError> {
        self.connect_to(endpoints(addresses)).await
    }

    /// Connects like [`ClientBuilder::connect`], also to host names. No part of the public API.
    #[doc(hidden)]
    pub async fn connect_to(&self, seeds: Vec<Endpoint>) -> Result<Client, ClientError> {
        Client::start(seeds, self, Driver::spawn).await
    }

    /// Connects to a cluster, like [`Client::connect_local`].
    ///
    /// # Errors
    ///
    /// As for [`Client::connect_local`].
    ///
    /// # Panics
    ///
    /// Outside a `LocalSet`.
    pub async fn connect_local(&self, addresses: &[SocketAddr]) -> Result<Client, ClientError> {
        self.connect_local_to(endpoints(addresses)).await
    }

    /// Connects like [`ClientBuilder::connect_local`], also to host names. No part of the public
    /// API.
    #[doc(hidden)]
    pub async fn connect_local_to(&self, seeds: Vec<Endpoint>) -> Result<Client, ClientError> {
        Client::start(seeds, self, Driver::spawn_local).await
    }
}

fn endpoints(addresses: &[SocketAddr]) -> Vec<Endpoint> {
    addresses.iter().copied().map(Endpoint::from).collect()
}

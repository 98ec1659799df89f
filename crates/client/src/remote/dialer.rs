//! Chooses the way to a shard: a pipe within the process, its advertised address, or a tunnel
//! through a gateway.
//!
//! A gateway is any shard that answers at a *seed*, an address with which the client was opened.
//! Behind a forwarded port or a load balancer, the client reaches no other address:
//!
//! ```text
//! client ──► 10.0.0.3:7000                                 no answer within the head start
//! client ──► localhost:5000 ──► shard n0/0 ──► shard n2/0  a tunnel
//! ```
//!
//! The router sees one connection for each shard in both cases. With TLS, a seed is verified for
//! its own host or the configured server name. The end of a tunnel is verified for its advertised
//! host, in a session that the gateway can't read.

use std::{
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
use futures_util::{
    StreamExt,
    future::{Either, join_all, ok, select},
    stream::FuturesUnordered,
};
use palisade_map::{Endpoint, Host, Topology};
use palisade_wire::{PeerAddress, Refusal};
use tokio::time::{sleep, timeout};

use super::{
    access::Access,
    connect_error::{ConnectError, DialError},
    handshake::{Opened, greet, open},
    pipe_stream::PipeStream,
    resolver::Resolver,
};

/// Time limit for the lookup of a name, and for a connection with its handshake.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// The same with TLS, which adds a round trip and signatures.
const TLS_STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for a gateway to open a tunnel. It takes two round trips between nodes.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(3);

/// The gateways that one try asks. A single one may be cut off from the shard.
const MAX_GATEWAYS: usize = 3;

/// Head start of each way over the next one, so that the first is usually the only one tried.
const HEAD_START: Duration = Duration::from_millis(50);

/// The first and the longest pause between two tries to replace a tunnel.
const FIRST_DIRECT_PAUSE: Duration = Duration::from_millis(100);
const MAX_DIRECT_PAUSE: Duration = Duration::from_secs(60);

/// Opens the connections of a client.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    pub(crate) seeds: Vec<Endpoint>,
    pub(crate) access: Access,
    pub(crate) resolver: Resolver,
}

/// What the seeds have done in one try to open a tunnel.
#[derive(Debug, Default)]
struct SeedCounts {
    asked: AtomicUsize,
    failed_tls: AtomicUsize,
}

impl Dialer {
    /// Connects to the shard `at`: by a pipe, at its advertised `endpoint`, or through a gateway.
    pub(crate) fn open<'a>(
        &'a self,
        at: PeerAddress,
        endpoint: &'a Endpoint,
    ) -> BoxFuture<'a, Result<Opened, DialError>> {
        Box::pin(self.open_direct_or_tunnel(at, endpoint))
    }

    async fn open_direct_or_tunnel(
        &self,
        at: PeerAddress,
        endpoint: &Endpoint,
    ) -> Result<Opened, DialError> {
        if self.access.own_node.as_ref().is_some_and(|own| own.id() == at.node) {
            // No gateway is nearer.
            return self.open_direct(at, endpoint).await;
        }
        let mut direct = pin!(self.open_direct(at, endpoint));
        let mut tunnel = pin!(self.open_tunnel(at, &endpoint.host));
        let direct = match timeout(HEAD_START, &mut direct).await {
            Ok(direct) => direct,
            Err(_) => match select(direct, &mut tunnel).await {
                Either::Left((direct, _)) => direct,
                Either::Right((Ok(tunnel), _)) => return Ok(tunnel),
                Either::Right((Err(tunnel), direct)) => {
                    return direct.await.map_err(|direct| direct.or(tunnel));
                }
            },
        };
        match direct {
            Err(direct) if direct.cause.is_of_address() => {
                tunnel.await.map_err(|tunnel| direct.or(tunnel))
            }
            direct => direct,
        }
    }

    /// Connects to the shard `at`, by a pipe or at its advertised `endpoint`.
    pub(crate) async fn open_direct(
        &self,
        at: PeerAddress,
        endpoint: &Endpoint,
    ) -> Result<Opened, DialError> {
        let host = &endpoint.host;
        if let Some(pipe) = self.access.own_node.as_ref().and_then(|own| own.connect(at)) {
            let (pipe, address) = (Box::new(PipeStream(pipe)), (Ipv4Addr::LOCALHOST, 0).into());
            let greeting =
                async { greet(pipe, address, host, &self.access).await?.check_shard(at) };
            return step(address, host, self.step_timeout(), greeting).await;
        }
        self.open_at(endpoint, host, |opened| async move { opened.check_shard(at) }).await
    }

    fn step_timeout(&self) -> Duration {
        if self.access.tls.is_some() { TLS_STEP_TIMEOUT } else { STEP_TIMEOUT }
    }

    /// Dials the present `address` of a shard at growing intervals, until it answers there.
    pub(crate) async fn wait_for_direct(
        &self,
        at: PeerAddress,
        address: impl Fn() -> Option<Endpoint>,
    ) -> Opened {
        let mut pause = FIRST_DIRECT_PAUSE;
        loop {
            sleep(pause).await;
            if let Some(endpoint) = address()
                && let Ok(opened) = self.open_direct(at, &endpoint).await
            {
                return opened;
            }
            pause = (2 * pause).min(MAX_DIRECT_PAUSE);
        }
    }

    /// Returns true if a failed try has cost a node a TLS handshake or the check of a login.
    pub(crate) fn was_costly(&self, failure: &DialError) -> bool {
        match failure.cause {
            ConnectError::Tls(_) | ConnectError::Refused(Refusal::Login(_)) => true,
            ConnectError::Refused(_) => self.access.tls.is_some(),
            _ => false,
        }
    }

    /// Returns the host for which an endpoint is verified, which may be a seed.
    pub(crate) fn host_of<'a>(&'a self, endpoint: &'a Endpoint) -> &'a Host {
        let seed_host = self.access.tls.as_ref().and_then(|tls| tls.seed_host.as_ref());
        seed_host.filter(|_| self.seeds.contains(endpoint)).unwrap_or(&endpoint.host)
    }

    /// Connects to the addresses of an endpoint, and returns the first success of `then`. With TLS,
    /// the node is verified for `host`.
    pub(crate) async fn open_at<T, F: Future<Output = Result<T, ConnectError>>>(
        &self,
        endpoint: &Endpoint,
        host: &Host,
        then: impl Fn(Opened) -> F,
    ) -> Result<T, DialError> {
        let Ok(Ok(addresses)) = timeout(STEP_TIMEOUT, self.resolver.resolve(endpoint)).await else {
            return Err(DialError::new(endpoint, ConnectError::NoName));
        };
        let then = &then;
        let tries = addresses.into_iter().map(|address| {
            step(address, host, self.step_timeout(), async move {
                then(open(address, host, &self.access).await?).await
            })
        });
        first_success(tries.collect()).await
    }

    async fn open_tunnel(&self, at: PeerAddress, host: &Host) -> Result<Opened, DialError> {
        let counts = SeedCounts::default();
        let mut tries: Vec<_> =
            self.seeds.iter().map(|it| self.open_through(it, at, host, &counts)).collect();
        // That spreads the tunnels over the gateways.
        fastrand::shuffle(&mut tries);
        first_success(tries).await
    }

    /// Opens a tunnel through a seed, unless enough gateways were asked for it.
    async fn open_through(
        &self,
        seed: &Endpoint,
        at: PeerAddress,
        host: &Host,
        SeedCounts { asked, failed_tls }: &SeedCounts,
    ) -> Result<Opened, DialError> {
        let no_answer = DialError::new(seed, ConnectError::NoAnswer);
        if asked.load(Ordering::Relaxed) >= MAX_GATEWAYS {
            return Err(no_answer);
        }
        let gateway = match self.open_at(seed, self.host_of(seed), ok).await {
            // One seed may be misconfigured while the others restart.
            Err(failure) if failure.cause.is_of_tls() => {
                let is_last = failed_tls.fetch_add(1, Ordering::Relaxed) + 1 == self.seeds.len();
                return Err(if is_last { failure } else { no_answer });
            }
            // An outdated seed says nothing about the shard.
            Err(failure) if failure.cause.is_of_address() => return Err(no_answer),
            opened => opened?,
        };
        asked.fetch_add(1, Ordering::Relaxed);
        step(gateway.address, host, TUNNEL_TIMEOUT, gateway.extend_to(at, host, &self.access)).await
    }

    /// Looks up the names in a topology, and waits for them a moment.
    pub(crate) async fn resolve_names(&self, topology: &Topology) {
        let endpoints = topology.nodes.iter().filter_map(|node| node.client.first());
        // The dials report a name that fails.
        let _ = timeout(HEAD_START, join_all(endpoints.map(|it| self.resolver.resolve(it)))).await;
    }
}

/// Limits the time of a step at an address.
async fn step<T>(
    address: SocketAddr,
    host: &Host,
    limit: Duration,
    work: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, DialError> {
    let result = timeout(limit, work).await.unwrap_or(Err(ConnectError::NoAnswer));
    result.map_err(|cause| DialError { address, host: host.clone(), cause })
}

/// Starts tries in their order, and returns the results as they come. A try that hangs does not
/// delay the others. All have started within [`STEP_TIMEOUT`], however many there are.
pub(crate) fn stagger<F: Future>(
    tries: Vec<F>,
) -> FuturesUnordered<impl Future<Output = F::Output>> {
    let count = u32::try_from(tries.len()).unwrap_or(u32::MAX);
    let head_start = HEAD_START.min(STEP_TIMEOUT / count.max(1));
    let delay = |(attempt, place): (F, u32)| async move {
        if place > 0 {
            sleep(head_start * place).await;
        }
        attempt.await
    };
    tries.into_iter().zip(0..count).map(delay).collect()
}

async fn first_success<T>(
    tries: Vec<impl Future<Output = Result<T, DialError>>>,
) -> Result<T, DialError> {
    let (mut results, mut failures) = (stagger(tries), Vec::new());
    while let Some(result) = results.next().await {
        match result {
            Ok(value) => return Ok(value),
            Err(failure) => failures.push(failure),
        }
    }
    Err(failures.into_iter().reduce(DialError::or).expect("there is a seed, and it has an address"))
}

//! Where a node listens, and how it reaches other hosts.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as Probe, TcpStream},
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_lite::FutureExt;
use palisade_client::resolver::{Resolver, look_up};
use palisade_map::{Endpoint, NodeAddress, NodeLocation, Topology};
use palisade_wire::ShardId;
use thiserror::Error;

use crate::{
    Config,
    reactor::{Connection, connect, sleep},
    tls::NodeTls,
};

/// How long to wait for a port that is in use.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time limit for the first lookup of a name, and for a connection to each of its addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The node cannot listen on an address. Retryable once the port is free.
#[derive(Debug, Error)]
#[error("cannot listen on {address}: {source}; {}", self.advice())]
pub struct ListenError {
    pub(crate) address: Endpoint,
    pub(crate) source: io::Error,
}

impl ListenError {
    fn advice(&self) -> &'static str {
        match self.source.kind() {
            io::ErrorKind::AddrInUse => "stop what uses the port, or configure another",
            io::ErrorKind::PermissionDenied => "configure a port from 1024 on",
            _ => {
                "the host must be an address of this machine. Behind a forwarded port, set \
                 listen.host to one, or to 0.0.0.0"
            }
        }
    }
}

/// The addresses and the TLS of a node, and the names that it has resolved. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    /// Where the first shard listens, for clients and for peers.
    first: [SocketAddr; 2],
    /// Where this process reaches these ports.
    own_ip: IpAddr,
    resolver: Resolver,
    pub(crate) tls: Option<NodeTls>,
}

impl Network {
    /// Resolves the node's own host, and checks that the ports of all shards are free.
    pub(crate) fn new(config: &Config, tls: Option<NodeTls>) -> Result<Self, ListenError> {
        let NodeLocation { host, client_port, peer_port, .. } = config.listen_location();
        let client = own_address(&host.with_port(client_port))?;
        if client.ip().is_loopback() && !host.is_loopback() {
            tracing::warn!(
                "{host} is {} on this machine, which no other machine reaches: set listen.host",
                client.ip()
            );
        }
        let first = [client, with_port(client, peer_port)];
        let network =
            Self { first, own_ip: reachable_ip(client.ip()), resolver: Resolver::default(), tls };
        for address in (0..config.shards).flat_map(|at| network.listen_addresses(ShardId(at))) {
            check_free(address)
                .map_err(|source| ListenError { address: address.into(), source })?;
        }
        // The node never dials its own name, which `for_oldest_client` needs.
        network.resolver.last_ip(&config.own().host);
        Ok(network)
    }

    /// Returns where a shard listens, for clients and for peers.
    pub(crate) fn listen_addresses(&self, shard: ShardId) -> [SocketAddr; 2] {
        self.first.map(|first| with_port(first, first.port() + shard.0))
    }

    /// Returns where this process reaches the client port of one of its own shards.
    pub(crate) fn own_client_address(&self, shard: ShardId) -> Endpoint {
        let mut address = self.listen_addresses(shard)[0];
        address.set_ip(self.own_ip);
        address.into()
    }

    /// Connects to the first address of an endpoint that accepts.
    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> io::Result<Connection> {
        let timeout = async {
            sleep(CONNECT_TIMEOUT).await;
            Err(io::Error::new(io::ErrorKind::TimedOut, "the name service does not answer"))
        };
        let mut failure = None;
        for address in self.resolver.resolve(endpoint).or(timeout).await? {
            match connect(address, CONNECT_TIMEOUT).await {
                Ok(connection) => return Ok(connection),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.expect("a name has an address"))
    }

    /// Encodes a shard's topology for a client of version 19: without names or a layout.
    /// Returns `None` if such a client can't follow the map.
    pub(crate) fn for_oldest_client(&self, topology: &Bytes) -> Option<Bytes> {
        let mut named = Topology::from_bytes(topology).ok()?;
        named.ranges = named.ranges.without_layout()?;
        let mut decoded = named.clone();
        decoded.replace_names(|host| self.resolver.last_ip(host));
        // Such a client keeps the first address of a node, and adds a node that is listed later.
        let is_resolved =
            |node: &NodeAddress| node.client.iter().all(|it| !it.host.is_unspecified());
        if decoded != named && decoded.nodes.iter().any(is_resolved) {
            decoded.nodes.retain(is_resolved);
        }
        Some(decoded.to_bytes())
    }
}

/// Returns the first address of an endpoint that belongs to this machine.
///
/// # Errors
///
/// [`ListenError`], if the name has no address.
pub fn own_address(endpoint: &Endpoint) -> Result<SocketAddr, ListenError> {
    let addresses =
        look_up(endpoint).map_err(|source| ListenError { address: endpoint.clone(), source })?;
    let own = addresses.iter().find(|address| Probe::bind(with_port(**address, 0)).is_ok());
    // Without one, listening reports the cause.
    Ok(*own.unwrap_or(&addresses[0]))
}

/// Returns the address at which this machine reaches a listener. One on `::` also accepts IPv4, and
/// can be bound although IPv6 is off.
fn reachable_ip(listened: IpAddr) -> IpAddr {
    match listened {
        _ if !listened.is_unspecified() => listened,
        IpAddr::V6(_) if Probe::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() => {
            Ipv6Addr::LOCALHOST.into()
        }
        _ => Ipv4Addr::LOCALHOST.into(),
    }
}

fn with_port(mut address: SocketAddr, port: u16) -> SocketAddr {
    address.set_port(port);
    address
}

/// Fails if another process listens on an address. The executor's listeners share their port
/// (`SO_REUSEPORT`), so connections would go to both processes.
///
/// Waits up to [`PORT_TIMEOUT`] for a port in use: when a process ends, the kernel closes the
/// listeners of its rings in the background.
fn check_free(address: SocketAddr) -> io::Result<()> {
    let deadline = Instant::now() + PORT_TIMEOUT;
    loop {
        match find_listener(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                thread::sleep(Duration::from_millis(10));
            }
            result => return result,
        }
    }
}

fn find_listener(address: SocketAddr) -> io::Result<()> {
    match Probe::bind(address) {
        Ok(_) => Ok(()),
        // Closed connections of an earlier process keep the port busy for a minute. Only a process
        // that accepts connections is a conflict.
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            match TcpStream::connect_timeout(&address, PORT_TIMEOUT) {
                Ok(_) => Err(error),
                Err(_) => Ok(()),
            }
        }
        Err(error) => Err(error),
    }
}

//! Resolves host names without blocking the caller's thread, on any executor. Internal.
//!
//! Each use of a name starts a new lookup, unless the last one ended a moment ago. Callers receive
//! the last addresses meanwhile, and also after a lookup has failed. So an outage of the name
//! service separates no nodes. An outdated address is harmless, because the handshake identifies
//! the shard.
//!
//! Invariant: at most one thread looks a name up.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

pub use palisade_map::Endpoint;
use palisade_map::Host;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Least time between two lookups of a name. A node that is down is dialed ten times as often.
const LOOKUP_PAUSE: Duration = Duration::from_millis(500);

/// The names that were used, with their last addresses. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Resolver(Arc<Mutex<BTreeMap<Host, watch::Sender<Lookup>>>>);

#[derive(Debug)]
struct Lookup {
    /// The last addresses, or the last error if there never were any. `None` before either.
    found: Option<Result<Vec<SocketAddr>, String>>,
    /// When the next lookup may start. `None` while one runs.
    due: Option<Instant>,
}

impl Lookup {
    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        if result.is_ok() || !matches!(self.found, Some(Ok(_))) {
            self.found = Some(result.map_err(|error| error.to_string()));
        }
        self.due = Some(Instant::now() + LOOKUP_PAUSE);
    }
}

impl Resolver {
    /// Returns the addresses of an endpoint, as [`look_up`] does. Waits only for the first lookup
    /// of a name, which has no time limit.
    ///
    /// # Errors
    ///
    /// The resolver's error, if the name was never resolved. Retryable.
    pub async fn resolve(&self, endpoint: &Endpoint) -> io::Result<Vec<SocketAddr>> {
        if endpoint.host.ip().is_some() {
            return Ok(vec![endpoint.socket_address()]);
        }
        let mut lookup = self.refresh(&endpoint.host);
        loop {
            let found = lookup.borrow_and_update().found.clone();
            if let Some(found) = found {
                let mut addresses = found.map_err(io::Error::other)?;
                addresses.iter_mut().for_each(|address| address.set_port(endpoint.port));
                return Ok(addresses);
            }
            lookup.changed().await.map_err(io::Error::other)?;
        }
    }

    /// Returns the first address of a host without waiting, or `0.0.0.0` if none is known yet.
    pub fn last_ip(&self, host: &Host) -> IpAddr {
        host.ip().unwrap_or_else(|| match &self.refresh(host).borrow().found {
            Some(Ok(addresses)) => addresses[0].ip(),
            _ => host.ip_or_unspecified(),
        })
    }

    /// Starts a lookup, if one is due.
    fn refresh(&self, host: &Host) -> watch::Receiver<Lookup> {
        let now = Instant::now();
        let first = || watch::Sender::new(Lookup { found: None, due: Some(now) });
        let lookup = self.0.lock().entry(host.clone()).or_insert_with(first).clone();
        if lookup.send_if_modified(|lookup| lookup.due.take_if(|due| *due <= now).is_some()) {
            let (endpoint, running) = (host.with_port(0), lookup.clone());
            let started =
                thread::Builder::new().name("palisade-names".to_owned()).spawn(move || {
                    let result = look_up(&endpoint);
                    running.send_modify(|lookup| lookup.finish(result));
                });
            if let Err(error) = started {
                lookup.send_modify(|lookup| lookup.finish(Err(error)));
            }
        }
        lookup.subscribe()
    }
}

/// Returns the addresses of an endpoint: at least one, and those of IPv4 first. Blocks until the
/// system's resolver answers.
///
/// # Errors
///
/// The resolver's error. Retryable.
pub fn look_up(endpoint: &Endpoint) -> io::Result<Vec<SocketAddr>> {
    let host = endpoint.host.to_string();
    let mut addresses: Vec<_> = (host, endpoint.port).to_socket_addrs()?.collect();
    if addresses.is_empty() {
        return Err(io::Error::other("the name has no address"));
    }
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    Ok(addresses)
}

/// Looks seeds up until one is resolved. One is enough, because the name of a node that is down may
/// have been removed. Blocks the calling thread.
///
/// # Errors
///
/// The first seed and the resolver's error, if the lookup fails for all. Retryable.
pub fn look_up_any(seeds: &[Endpoint]) -> Result<(), (String, io::Error)> {
    let Some((first, others)) = seeds.split_first() else { return Ok(()) };
    match look_up(first) {
        Err(error) if others.iter().all(|seed| look_up(seed).is_err()) => {
            Err((first.to_string(), error))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_lookup_keeps_the_last_addresses() {
        let address = |last| vec![SocketAddr::from(([127, 0, 0, last], 0))];
        let mut lookup = Lookup { found: None, due: None };
        lookup.finish(Err(io::Error::other("unknown")));
        assert_eq!(lookup.found, Some(Err("unknown".to_owned())));
        lookup.finish(Ok(address(1)));
        lookup.finish(Ok(address(2)));
        lookup.finish(Err(io::Error::other("unknown")));
        assert_eq!(lookup.found, Some(Ok(address(2))));
    }
}

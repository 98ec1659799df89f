//! Shaped links between the nodes of a cluster: TCP proxies on one thread, which need no root.
//!
//! ```text
//!             uplink of 0           link 0 → 1
//! node 0 ──▶ bandwidth, count ─┬─▶ delay, loss, cut ──▶ node 1
//!                              └─▶ delay, loss, cut ──▶ node 2
//! ```
//!
//! - A byte takes the link from its sender to its receiver, regardless of which of them dialed.
//! - A connection delivers a prefix of the bytes that were sent, in order.
//! - A node has no other way to its peers. It dials a founder of the cluster only at the address in
//!   its own configuration, and that is a proxy.
//!
//! Left out: the connections of clients, and congestion control.

mod link;
mod pipe;
mod proxy;
#[cfg(test)]
mod tests;
mod timer;
mod uplink;

use std::{sync::Arc, time::Duration};

use link::Link;
pub use link::LinkShape;
pub use proxy::Proxy;
pub(crate) use proxy::{ProxyThread, Route};
use uplink::Uplink;

/// Changes the links between the nodes of a running cluster. Clones control the same links, from
/// any thread. The methods panic if a node is not in the cluster.
///
/// ```no_run
/// # use std::time::Duration;
/// # use palisade_cluster::{Cluster, ClusterOptions};
/// let options = ClusterOptions { shaped_links: true, ..ClusterOptions::new("palisade".into()) };
/// let cluster = Cluster::start(options)?;
/// let network = cluster.network().expect("the links are shaped");
/// network.set_delay(Duration::from_millis(1));
/// network.change_link(0, 1, |link| link.is_cut = true);
/// # Ok::<_, palisade_cluster::ClusterError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Network {
    uplinks: Vec<Arc<Uplink>>,
    /// By sender, then by receiver.
    links: Vec<Vec<Arc<Link>>>,
}

impl Network {
    pub(crate) fn new(nodes: u16) -> Self {
        let uplinks: Vec<Arc<Uplink>> = (0..nodes).map(|_| Arc::default()).collect();
        let from = |uplink: &Arc<Uplink>| (0..nodes).map(|_| Link::new(uplink.clone())).collect();
        Self { links: uplinks.iter().map(from).collect(), uplinks }
    }

    pub(crate) fn link(&self, from: u16, to: u16) -> Arc<Link> {
        self.links[usize::from(from)][usize::from(to)].clone()
    }

    /// Changes the link from one node to another, and not the opposite one. Bytes in flight keep
    /// their delay.
    pub fn change_link(&self, from: u16, to: u16, change: impl FnOnce(&mut LinkShape)) {
        self.link(from, to).change(change);
    }

    /// Sets the delay of all links. A round trip takes twice as long.
    pub fn set_delay(&self, delay: Duration) {
        self.links.iter().flatten().for_each(|link| link.change(|shape| shape.delay = delay));
    }

    /// Limits the bytes that a node sends to all of its peers together. Its busy connections get
    /// equal shares. `None` lifts the limit.
    ///
    /// # Panics
    ///
    /// If the limit is 0.
    pub fn set_bandwidth(&self, node: u16, bytes_per_s: Option<u64>) {
        assert_ne!(bytes_per_s, Some(0), "cut the links instead");
        self.uplinks[usize::from(node)].set_limit(bytes_per_s);
    }

    /// Makes the open connections that `from` has dialed to `to` deliver nothing more, and keeps
    /// them open, like a firewall that has lost its state. New connections work.
    pub fn silence_connections(&self, from: u16, to: u16) {
        self.link(from, to).silence();
    }

    /// Returns the bytes that each node has sent to its peers so far, without TCP and IP headers.
    pub fn sent_bytes(&self) -> Vec<u64> {
        self.uplinks.iter().map(|uplink| uplink.sent_bytes()).collect()
    }
}

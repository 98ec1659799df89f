//! Three nodes and a client that alternate on one thread, in virtual time.
//!
//! ```text
//! the callers start calls ── the client sends ── the nodes step until one has a reply
//!      └───────────────────────── the client receives ───────────────────────┘
//! ```
//!
//! No node runs before all calls are sent, so calls that start together are one batch. A step takes
//! as long as a message or a sync.

use std::{
    fmt::Write,
    fs,
    net::{SocketAddr, TcpListener},
    pin::pin,
    task::{Context, Poll, Waker},
};

use palisade_server::{Config, ConfigFile};
use palisade_shard::TICK_US;
use tokio::{
    runtime::{Builder, Runtime},
    task::{LocalSet, coop::unconstrained, yield_now},
};

use crate::{
    clock,
    failure::Failure,
    node::{Files, Node},
};

const NODES: usize = 3;

/// The time of a step, and of a request. They pace flushes, ticks and the history as on real nodes:
/// about 2,000 puts a second at a batch of 1, and 35,000 at a batch of 64.
const STEP_US: u64 = 100;
const REQUEST_US: u64 = 20;

/// More exchanges than a driver and a listener have between two requests to a node.
const LISTENER_EXCHANGES: usize = 12;

/// No run takes this long, unless it is stuck.
const LIMIT_US: u64 = 300_000_000;

/// The nodes, and the executor of the client's tasks.
pub(crate) struct Cluster {
    tasks: LocalSet,
    executor: Runtime,
    nodes: Vec<Node>,
    pub(crate) addresses: Vec<SocketAddr>,
    /// How often the callers may exchange messages among themselves before time passes.
    own_exchanges: usize,
}

impl Cluster {
    /// Starts nodes with the default settings in the working directory, and stops all clocks.
    pub(crate) fn start(ranges: usize) -> Result<Self, Failure> {
        let listeners = (0..NODES).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners: Vec<_> = listeners.collect::<Result<_, _>>()?;
        let addresses: Vec<_> =
            listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?;
        let configs = (0..NODES).map(|node| configure(node, &addresses, ranges));
        let configs: Vec<_> = configs.collect::<Result<_, _>>()?;
        let files: Vec<_> = configs.iter().map(Files::create).collect::<Result<_, _>>()?;
        clock::stop();
        let parts = configs.iter().zip(files).zip(listeners);
        let nodes = parts.map(|((config, files), listener)| Node::new(config, files, listener));
        Ok(Self {
            tasks: LocalSet::new(),
            executor: Builder::new_current_thread().enable_all().build()?,
            nodes: nodes.collect::<Result<_, _>>()?,
            addresses,
            own_exchanges: 0,
        })
    }

    /// Lets no time pass while a driver and a listener exchange statements that need no node.
    pub(crate) fn wait_for_listener(&mut self) {
        self.own_exchanges = LISTENER_EXCHANGES;
    }

    /// Runs the client and the nodes until the callers have ended. Polls those after each exchange,
    /// so they need no wake-up.
    pub(crate) fn run<T>(
        &mut self,
        callers: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut callers = pin!(unconstrained(callers));
        let end_us = clock::now_us() + LIMIT_US;
        self.tasks.block_on(&self.executor, async {
            let mut quiet_exchanges = 0;
            while clock::now_us() < end_us {
                let mut context = Context::from_waker(Waker::noop());
                if let Poll::Ready(result) = callers.as_mut().poll(&mut context) {
                    return result;
                }
                yield_now().await;
                if receive(&mut self.nodes)? || quiet_exchanges == self.own_exchanges {
                    serve(&mut self.nodes)?;
                    quiet_exchanges = 0;
                } else {
                    quiet_exchanges += 1;
                }
                // The first one polls the sockets, and the second one lets their tasks run.
                yield_now().await;
                yield_now().await;
            }
            Err("the run has not ended in its virtual time".into())
        })
    }
}

/// Returns true if a request has arrived.
fn receive(nodes: &mut [Node]) -> Result<bool, Failure> {
    let mut requests = 0;
    for node in nodes {
        node.accept_clients()?;
        let own = node.receive_requests()?;
        clock::advance(own * REQUEST_US);
        requests += own;
    }
    Ok(requests > 0)
}

/// Steps the nodes until one has a reply, or for a tick: the client may wait for a timer.
fn serve(nodes: &mut [Node]) -> Result<(), Failure> {
    for _ in 0..TICK_US / STEP_US {
        if nodes.iter().any(Node::has_replies) {
            break;
        }
        clock::advance(STEP_US);
        nodes.iter_mut().try_for_each(Node::step)?;
        for pair in [[0, 1], [0, 2], [1, 2]] {
            let [one, other] = nodes.get_disjoint_mut(pair).expect("there are three nodes");
            one.receive_from(other)?;
            other.receive_from(one)?;
        }
    }
    Ok(nodes.iter_mut().try_for_each(Node::send_replies)?)
}

/// Writes and reads the file of a node. Nothing listens at its peer ports.
fn configure(node: usize, addresses: &[SocketAddr], ranges: usize) -> Result<Config, Failure> {
    let mut text = format!("cluster_id = 1\nnode = {node}\ndata_dir = \"data-{node}\"\n");
    if ranges > 1 {
        // As in `palisade bench`, this keeps ranges that commit together from merging.
        writeln!(text, "ranges_per_mode = {}", ranges / 2)?;
    }
    for (node, address) in addresses.iter().enumerate() {
        writeln!(text, "[[nodes]]\nnode = {node}\nhost = \"{}\"", address.ip())?;
        writeln!(text, "client_port = {}\npeer_port = {}", address.port(), 1 + node)?;
    }
    let path = format!("node-{node}.toml");
    fs::write(&path, text)?;
    Ok(ConfigFile::read(path.as_ref())?.config)
}

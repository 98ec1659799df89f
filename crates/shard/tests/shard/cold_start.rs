//! Three shards start thousands of ranges, on processors too slow to run each tick in time.

use std::collections::VecDeque;

use palisade_map::{Bootstrap, NodeAddress};
use palisade_shard::{Inbox, Input, PeerBody, PeerMessage, Runtime, ShardConfig, TICK_US};
use palisade_wal::WalError;
use palisade_wire::{Mode, NodeId, PeerAddress, ShardId};

use crate::support::{
    alone::now, bootstrap, bounded_log::BoundedLog, config, memory_tables::MemoryTables,
};

/// The ranges beside range 0.
const RANGES: u16 = 5_000;

/// The length of a turn in which no replica runs.
const TURN_US: u64 = 1_000;

/// A node of one shard, whose turns take virtual time.
struct Node {
    at: PeerAddress,
    runtime: Runtime<BoundedLog, Option<MemoryTables>>,
    inbox: Inbox,
    /// Messages that wait in the sockets, until the inbox has room.
    unread: VecDeque<Input>,
    /// The time that each replica adds to a turn in which it runs.
    replica_us: u64,
    next_turn_us: u64,
    next_tick_us: u64,
}

impl Node {
    fn new(node: NodeId, shape: &Bootstrap, replica_us: u64) -> Self {
        let at = PeerAddress { node, shard: ShardId(0) };
        let nodes = shape.nodes.iter().map(|&node| NodeAddress { node, client: Vec::new() });
        let config =
            ShardConfig { at, nodes: nodes.collect(), random_seed: node.0.into(), ..config(shape) };
        let open = |_: &mut _| Ok::<_, WalError>((BoundedLog::new(64 << 20, 1 << 30), None));
        Self {
            at,
            runtime: Runtime::recover(config, shape.range_map(), || now(0), open).unwrap(),
            inbox: Inbox::default(),
            unread: VecDeque::new(),
            replica_us,
            next_turn_us: 0,
            next_tick_us: 0,
        }
    }

    /// Runs the next turn and its sync, and returns the messages for other nodes.
    fn turn(&mut self) -> Vec<(PeerAddress, PeerMessage)> {
        let (now_us, runs) = (self.next_turn_us, self.runtime.shard().replica_runs());
        while let Some(input) = self.unread.pop_front_if(|_| self.inbox.has_room_for_messages()) {
            self.inbox.push(input);
        }
        if now_us >= self.next_tick_us {
            self.inbox.push(Input::Tick);
            self.next_tick_us = now_us + TICK_US;
        }
        let effects = self.runtime.turn(&mut self.inbox, now(now_us));
        self.runtime.write(effects.appends).unwrap();
        if let Some(plan) = self.runtime.sync_plan() {
            self.inbox.push(self.runtime.synced(&plan));
        }
        effects.installs.into_iter().for_each(|it| self.inbox.push(Input::Install(it)));
        effects.relays.into_iter().for_each(|it| self.inbox.push(Input::Relayed(it.into())));
        let runs = self.runtime.shard().replica_runs() - runs;
        self.next_turn_us += TURN_US + runs * self.replica_us;
        effects.sends
    }

    fn is_ready(&self) -> bool {
        self.runtime.shard().views().filter(|view| view.is_ready()).count()
            == usize::from(RANGES) + 1
    }
}

/// Runs a new cluster for five seconds.
fn start(mode: Mode, replica_us: [u64; 3]) -> [Node; 3] {
    let ids = [0, 1, 2].map(NodeId);
    let shape = Bootstrap { nodes: ids.into(), ranges_per_mode: RANGES / 2, ..bootstrap(mode) };
    let mut nodes = ids.map(|id| Node::new(id, &shape, replica_us[usize::from(id.0)]));
    while let Some(node) = nodes.iter_mut().min_by_key(|node| node.next_turn_us)
        && node.next_turn_us < 5_000_000
    {
        let from = node.at;
        for (to, message) in node.turn() {
            nodes[usize::from(to.node.0)].unread.push_back(Input::Peer { from, message });
        }
    }
    nodes
}

/// Bug: ticks repeated requests faster than turns took the answers. After 20 seconds, one range in
/// twenty had a leader.
#[test]
fn slow_nodes_start_thousands_of_ranges() {
    assert!(start(Mode::Raft, [50; 3]).iter().all(Node::is_ready));
    assert!(start(Mode::Chain, [50; 3]).iter().all(Node::is_ready));
}

#[test]
fn slow_node_starts_thousands_of_ranges_beside_faster_ones() {
    assert!(start(Mode::Raft, [20, 20, 60]).iter().all(Node::is_ready));
}

/// Drains and splits have deadlines, and advance in ticks.
#[test]
fn waiting_messages_do_not_slow_the_ticks_of_ready_replicas() {
    let [mut node, peer, _] = start(Mode::Raft, [5; 3]);
    node.inbox.push(Input::Drain);
    let sends: Vec<_> = (0..100).flat_map(|_| node.turn()).collect();
    assert!(node.is_ready() && node.runtime.shard().active_replicas() > 1_024);

    // Copies of one message run at most one replica.
    let (_, message) = sends.iter().find(|it| matches!(it.1.body, PeerBody::Raft { .. })).unwrap();
    let runs_of_a_tick = |_| {
        let runs = node.runtime.shard().replica_runs();
        node.unread
            .extend((0..500).map(|_| Input::Peer { from: peer.at, message: message.clone() }));
        node.inbox.push(Input::Tick);
        node.turn();
        node.runtime.shard().replica_runs() - runs
    };
    // The first may end a round.
    let runs = [(); 2].map(runs_of_a_tick);
    assert!(runs.iter().any(|runs| *runs >= 512), "{runs:?}");
}

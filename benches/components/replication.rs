//! Raft and chain appends: the work of all replicas from a proposal to its commit. Messages arrive
//! and writes are durable at once.

use criterion::{BatchSize, Criterion, Throughput};
use palisade_replication::{
    Context, Effects, Members, Membership, PeerTiming, Peers, Planted, Protocol, RecoveredGroup,
    chain::{self, Chain},
    raft::{self, Raft},
};
use palisade_wire::{Generation, NodeId, PeerAddress, RangeId, ShardId};

use crate::VALUE;

/// Entries of one iteration. Each has a new group, because no checkpoint shortens the logs.
const ENTRIES: usize = 1_024;

const TICK_US: usize = 10_000;

/// Time in which the replicas exchange heartbeats, and elect a leader or link the chain.
const START_US: u64 = 1_000_000;

/// Starts one of the members.
type Start<P> = fn(PeerAddress, Vec<PeerAddress>) -> P;

fn raft(me: PeerAddress, members: Vec<PeerAddress>) -> Raft {
    let setup = raft::Setup {
        range: RangeId(1),
        me,
        members: Members::of(members),
        recovered: RecoveredGroup::default(),
        generation: Generation::default(),
        departure: None,
        random_seed: me.node.0.into(),
        planted: Planted::default(),
    };
    Raft::new(setup, raft::Timing::default(), 0).expect("nothing is recovered")
}

fn chain(me: PeerAddress, members: Vec<PeerAddress>) -> Chain {
    let setup = chain::Setup {
        range: RangeId(1),
        me,
        membership: Membership { epoch: 1, members },
        recovered: RecoveredGroup::default(),
        random_seed: me.node.0.into(),
        planted: Planted::default(),
    };
    Chain::new(setup, chain::Timing::default()).expect("nothing is recovered")
}

struct Replica<P: Protocol> {
    at: PeerAddress,
    protocol: P,
    peers: Peers,
    effects: Effects<P::Message>,
    writes: u64,
    committed: usize,
}

impl<P: Protocol> Replica<P> {
    /// Ends a turn and syncs its writes. Returns true if it had writes or messages.
    fn end_turn(&mut self, now_us: u64) -> bool {
        let (cx, effects) = (Context { now_us, peers: &self.peers }, &mut self.effects);
        self.protocol.flush(self.writes, cx, effects);
        let writes = effects.appends.drain(..).count() as u64;
        if writes > 0 {
            self.writes += writes;
            self.protocol.durable(self.writes, cx, effects);
        }
        self.committed += effects.committed.drain(..).count();
        writes > 0 || !effects.sends.is_empty()
    }
}

struct Group<P: Protocol> {
    /// By node.
    replicas: Vec<Replica<P>>,
    now_us: u64,
}

impl<P: Protocol> Group<P> {
    /// Returns a group that has a leader or head.
    fn serving(size: u16, start: Start<P>) -> Self {
        let members = (0..size).map(|node| PeerAddress { node: NodeId(node), shard: ShardId(0) });
        let replica = |at| Replica {
            at,
            protocol: start(at, members.clone().collect()),
            peers: Peers::new(PeerTiming::default(), 1, members.clone().filter(|it| *it != at), 0),
            effects: Effects::default(),
            writes: 0,
            committed: 0,
        };
        let mut group = Self { replicas: members.clone().map(replica).collect(), now_us: 0 };
        (1..START_US).step_by(TICK_US).for_each(|now_us| group.tick(now_us));
        group
    }

    fn tick(&mut self, now_us: u64) {
        self.now_us = now_us;
        for node in 0..self.replicas.len() {
            let Replica { at, protocol, peers, effects, .. } = &mut self.replicas[node];
            peers.tick(now_us);
            protocol.tick(Context { now_us, peers }, effects);
            let (from, session) = (*at, peers.session());
            for (to, heartbeat) in peers.heartbeats(now_us) {
                let peers = &mut self.replicas[usize::from(to.node.0)].peers;
                peers.observe(from, session);
                peers.receive(from, &heartbeat, now_us);
            }
        }
        while self.round() {}
    }

    /// Gives each replica a turn, and delivers its messages. Returns false if all were idle.
    fn round(&mut self) -> bool {
        let (now_us, mut is_busy) = (self.now_us, false);
        for node in 0..self.replicas.len() {
            let sender = &mut self.replicas[node];
            is_busy |= sender.end_turn(now_us);
            let (from, mut sends) = (sender.at, std::mem::take(&mut sender.effects.sends));
            for send in sends.drain(..) {
                let to = &mut self.replicas[usize::from(send.to.node.0)];
                let cx = Context { now_us, peers: &to.peers };
                to.protocol.receive(from, send.message, cx, &mut to.effects);
            }
            // Kept for its capacity.
            self.replicas[node].effects.sends = sends;
        }
        is_busy
    }

    fn commit(&mut self, entries: usize) {
        let node = self.replicas.iter().position(|replica| replica.protocol.orders_writes());
        let node = node.expect("the group has a leader or head");
        let leader = &mut self.replicas[node];
        let cx = Context { now_us: self.now_us, peers: &leader.peers };
        for _ in 0..entries {
            leader.protocol.propose(VALUE, cx, &mut leader.effects).expect("there is room");
        }
        let expected = leader.committed + entries;
        while self.round() {}
        assert_eq!(self.replicas[node].committed, expected);
    }
}

pub(crate) fn appends(criterion: &mut Criterion) {
    measure(criterion, "replication/raft", raft);
    measure(criterion, "replication/chain", chain);
}

fn measure<P: Protocol>(criterion: &mut Criterion, name: &str, start: Start<P>) {
    let mut benchmarks = criterion.benchmark_group(name);
    benchmarks.throughput(Throughput::Elements(ENTRIES as u64));
    for (size, batch) in [(3, 1), (3, 64), (5, 64)] {
        benchmarks.bench_function(format!("{size} replicas, batches of {batch}"), |bencher| {
            bencher.iter_batched_ref(
                || Group::serving(size, start),
                |group| (0..ENTRIES / batch).for_each(|_| group.commit(batch)),
                BatchSize::PerIteration,
            );
        });
    }
}

//! Puts, gets and commits over two ranges through a shard with one replica per range, without
//! sockets or disk.
#![allow(missing_docs, reason = "a benchmark")]

mod settings;
#[path = "../crates/shard/tests/shard/support/mod.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod support;

use std::{cell::LazyCell, hint::black_box};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use palisade_clock::{Interval, Now, Timestamp};
use palisade_map::Bootstrap;
use palisade_shard::{ConnectionId, Input, Recovered, Shard};
use palisade_wire::{
    Arithmetic, ClusterVersion, Commit, CommitProtocol, CommitRequest, LockClaim, Mode, Operation,
    Outcome, Participant, RangeId, ReadKind, Request, SessionId, TxnId,
};

use support::{bootstrap, config};

/// Requests in one turn.
const BATCH: u64 = 64;

/// Keys of each range.
const KEYS: u64 = 10_000;

/// Turns within which a batch of commits over two ranges must end.
const MAX_TURNS: usize = 1_000;

/// Returns the part of a commit in one of the ranges.
type Part = fn(&Bench, usize) -> Commit;

/// The ranges. Most operations use the first.
const RANGES: [RangeId; 2] = [RangeId(1), RangeId(2)];

struct Bench {
    shard: Shard,
    /// The first key of each range.
    starts: [Bytes; 2],
    now: Now,
    appends: u64,
    sequence: u64,
}

impl Bench {
    fn new(mode: Mode) -> Self {
        let now = Now { monotonic_us: 1, wall: Interval::around(1_000_000, 10) };
        let bootstrap = Bootstrap { ranges_per_mode: 2, ..bootstrap(mode) };
        let mut config = config(&bootstrap);
        config.checkpoint_bytes = u64::MAX;
        let map = bootstrap.range_map();
        let starts = RANGES.map(|range| map.get(range).expect("it has two").start.clone().into());
        let mut shard = Shard::new(config, map, Recovered::default(), now).expect("it is new");
        shard.set_node_versions(ClusterVersion::NEWEST, ClusterVersion::NEWEST);
        let mut bench = Self { shard, starts, now, appends: 0, sequence: 0 };
        // A tick starts the election, one sync wins it, and another commits the first entry of the
        // term.
        for _ in 0..4 {
            bench.shard.step(Input::Tick, bench.now);
            bench.turn();
        }
        (0..KEYS.div_ceil(BATCH)).for_each(|_| bench.put_batch());
        bench
    }

    /// Moves both clocks forward.
    fn advance(&mut self, us: u64) {
        self.now.monotonic_us += us;
        self.now.wall = Interval::around(1_000_000 + self.now.monotonic_us, 10);
    }

    /// Ends a turn, makes its writes durable, and returns the number of requests that succeeded.
    fn turn(&mut self) -> usize {
        let mut answered = 0;
        for _ in 0..2 {
            // Timestamps pass, so that no reply waits for one.
            self.advance(30);
            let effects = self.shard.end_turn(self.now);
            self.appends += effects.appends.len() as u64;
            self.shard.step(Input::Durable { appends: self.appends }, self.now);
            answered +=
                effects.replies.iter().filter(|(_, reply)| is_success(&reply.outcome)).count();
            for envelope in effects.relays {
                self.shard.step(Input::Relayed(Box::new(envelope)), self.now);
            }
        }
        answered
    }

    fn request(&mut self, operation: Operation) {
        let request = Request::new(self.sequence, operation);
        self.shard.step(Input::Request { connection: ConnectionId(1), request }, self.now);
    }

    /// Returns a commit of the next transaction, with one write in the first range.
    fn next_commit(&mut self, part: Part) -> CommitRequest {
        self.sequence += 1;
        CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: self.sequence },
            settled_below: self.sequence.saturating_sub(BATCH),
            expires_ts: Timestamp::from_physical_us(self.now.wall.latest_us + 1_000_000),
            commit: part(self, 0),
        }
    }

    fn put_in(&self, range: usize) -> Commit {
        Commit::new().put(self.key(range), Bytes::from_static(&[7; 256]))
    }

    fn add_in(&self, range: usize) -> Commit {
        Commit::new().compute([&self.key(range)[..], b"/count"].concat(), Arithmetic::Add(1))
    }

    fn key(&self, range: usize) -> Bytes {
        // Above the start of the range, and below that of the next.
        let number = format!("\0key{:010}", self.sequence % KEYS);
        [&self.starts[range][..], number.as_bytes()].concat().into()
    }

    fn put_batch(&mut self) {
        self.advance(1_000);
        for _ in 0..BATCH {
            let request = self.next_commit(Self::put_in);
            self.request(Operation::Commit { range: RANGES[0], request, claim: None });
        }
        assert_eq!(self.turn(), BATCH as usize);
    }

    /// Commits transactions over both ranges: prepares, votes and decisions.
    fn pair_batch(&mut self, protocol: CommitProtocol, part: Part) {
        self.advance(10_000);
        self.shard.step(Input::Tick, self.now);
        for _ in 0..BATCH {
            let request = self.next_commit(part);
            let claim = LockClaim { owner: request.txn, start_ts: None, token: None };
            let settled_below = request.settled_below;
            let (range, commit) = (RANGES[1], part(self, 1));
            let participants =
                vec![Participant { range, settled_below, claim, commit, is_sent: false }];
            let range = RANGES[0];
            let commit =
                Operation::CommitDistributed { range, request, claim, participants, protocol };
            self.request(commit);
        }
        let mut answered = 0;
        let ends_batch = |_| {
            answered += self.turn();
            answered == BATCH as usize
        };
        assert!((0..MAX_TURNS).any(ends_batch), "only {answered} commits succeeded");
    }

    fn get_batch(&mut self) {
        for _ in 0..BATCH {
            self.sequence += 1;
            let key = self.key(0);
            self.request(Operation::Get { range: RANGES[0], key, kind: ReadKind::Latest });
        }
        assert_eq!(black_box(self.turn()), BATCH as usize);
    }
}

fn is_success(outcome: &Outcome) -> bool {
    use Outcome::{Committed, Computed, Value};
    matches!(outcome, Committed { .. } | Computed { .. } | Value { value: Some(_), .. })
}

fn shard(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("shard");
    group.throughput(Throughput::Elements(BATCH));
    for mode in [Mode::Raft, Mode::Chain] {
        let mut measure = |name: String, batch: &dyn Fn(&mut Bench)| {
            let mut bench = LazyCell::new(|| Bench::new(mode));
            group.bench_function(format!("{BATCH} {name}"), |bencher| {
                let bench = &mut *bench;
                bencher.iter(|| batch(bench));
            });
        };
        measure(format!("puts on {mode}"), &Bench::put_batch);
        measure(format!("gets on {mode}"), &Bench::get_batch);
        for protocol in [CommitProtocol::Parallel, CommitProtocol::Classic] {
            let name = format!("commits over two on {mode}, {protocol:?}");
            measure(name, &|bench| bench.pair_batch(protocol, Bench::put_in));
        }
        let name = format!("commits over two on {mode}, one-shot");
        measure(name, &|bench| bench.pair_batch(CommitProtocol::Parallel, Bench::add_in));
    }
    group.finish();
}

criterion_group! {
    name = benches;
    config = settings::criterion();
    targets = shard
}
criterion_main!(benches);

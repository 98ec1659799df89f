//! Puts, gets and commits over two ranges through a shard with one replica per range, without
//! sockets or disk.
#![allow(missing_docs, reason = "a benchmark")]

#[path = "../crates/shard/tests/shard/support/mod.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod support;

use std::hint::black_box;

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use palisade_clock::{Interval, Now, Timestamp};
use palisade_control::Bootstrap;
use palisade_shard::{ConnectionId, Input, Recovered, Shard};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, LockClaim, Mode, Operation, Outcome, Participant,
    RangeId, ReadKind, Request, SessionId, TxnId,
};
use support::{bootstrap, config};

/// Requests in one turn.
const BATCH: u64 = 64;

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
        let shard = Shard::new(config, map, Recovered::default(), now).expect("it is new");
        let mut bench = Self { shard, starts, now, appends: 0, sequence: 0 };
        // A tick starts the election, one sync wins it, and another commits the first entry of the
        // term.
        for _ in 0..4 {
            bench.shard.step(Input::Tick, bench.now);
            bench.turn();
        }
        bench
    }

    /// Moves both clocks forward.
    fn advance(&mut self, us: u64) {
        self.now.monotonic_us += us;
        self.now.wall = Interval::around(1_000_000 + self.now.monotonic_us, 10);
    }

    /// Ends a turn, makes its writes durable, and returns the number of requests that were not
    /// rejected.
    fn turn(&mut self) -> usize {
        let mut answered = 0;
        for _ in 0..2 {
            // Timestamps pass, so that no reply waits for one.
            self.advance(30);
            let effects = self.shard.end_turn(self.now);
            self.appends += effects.appends.len() as u64;
            self.shard.step(Input::Durable { appends: self.appends }, self.now);
            answered += effects
                .replies
                .iter()
                .filter(|(_, reply)| !matches!(reply.outcome, Outcome::Rejected(_)))
                .count();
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
    fn next_commit(&mut self) -> CommitRequest {
        self.sequence += 1;
        CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: self.sequence },
            settled_below: self.sequence.saturating_sub(BATCH),
            expires_ts: Timestamp::from_physical_us(self.now.wall.latest_us + 1_000_000),
            commit: self.put_in(0),
        }
    }

    fn put_in(&self, range: usize) -> Commit {
        Commit::new().put(self.key(range), Bytes::from_static(&[7; 256]))
    }

    fn key(&self, range: usize) -> Bytes {
        // Above the start of the range, and below that of the next.
        let number = format!("\0key{:010}", self.sequence % 10_000);
        [&self.starts[range][..], number.as_bytes()].concat().into()
    }

    fn put_batch(&mut self) {
        self.advance(1_000);
        for _ in 0..BATCH {
            let request = self.next_commit();
            self.request(Operation::Commit { range: RANGES[0], request, claim: None });
        }
        assert_eq!(self.turn(), BATCH as usize);
    }

    /// Commits transactions over both ranges: prepares, votes and decisions.
    fn pair_batch(&mut self, protocol: CommitProtocol) {
        self.advance(10_000);
        self.shard.step(Input::Tick, self.now);
        for _ in 0..BATCH {
            let request = self.next_commit();
            let claim = LockClaim { owner: request.txn, start_ts: None, token: None };
            let settled_below = request.settled_below;
            let (range, commit) = (RANGES[1], self.put_in(1));
            let participants =
                vec![Participant { range, settled_below, claim, commit, is_sent: false }];
            let range = RANGES[0];
            let commit =
                Operation::CommitDistributed { range, request, claim, participants, protocol };
            self.request(commit);
        }
        let mut answered = 0;
        while answered < BATCH as usize {
            answered += self.turn();
        }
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

fn shard(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("shard");
    group.throughput(Throughput::Elements(BATCH));
    for mode in [Mode::Raft, Mode::Chain] {
        let mut bench = Bench::new(mode);
        group.bench_function(format!("{BATCH} puts on {mode}"), |bencher| {
            bencher.iter(|| bench.put_batch());
        });
        group.bench_function(format!("{BATCH} gets on {mode}"), |bencher| {
            bencher.iter(|| bench.get_batch());
        });
        for protocol in [CommitProtocol::Parallel, CommitProtocol::Classic] {
            group.bench_function(
                format!("{BATCH} commits over two on {mode}, {protocol:?}"),
                |b| {
                    b.iter(|| bench.pair_batch(protocol));
                },
            );
        }
    }
    group.finish();
}

criterion_group!(benches, shard);
criterion_main!(benches);

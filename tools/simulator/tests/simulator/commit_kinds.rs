//! What each kind of commit costs, and that one-shot and staged ones survive a crash at each step.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::Change;
use palisade_router::{Call, CallId, Chunking, Locks, ReadMode};
use palisade_shard::TICK_US;
use palisade_simulator::{CommitMix, Parameters, Trace, Victims, World, simulate};
use palisade_wire::{
    Arithmetic, Commit, CommitProtocol, Expected, Mode, Operation, Outcome, RangeId, ReadKind,
    ShardId,
};

use crate::support::{
    SECOND_US, at,
    client::{Client, TINY_CHUNKS, ends_transactions},
    holds, plans,
    transactions::{COORDINATOR, FIRST, SECOND, granted, last_index, owner},
};

const RANGES: [RangeId; 3] = [COORDINATOR, FIRST, SECOND];

/// A commit that leaves 7 in two new keys of each of its ranges, unless it fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    OneRange,
    Parallel,
    Classic,
    /// The end of a transaction that has locked its keys.
    Interactive,
    OneShot,
    FailingOneShot,
    StagedInOneRange,
    Staged,
}

impl Kind {
    fn keys(self, world: &World) -> Vec<Bytes> {
        let ranges = if matches!(self, Self::OneRange | Self::StagedInOneRange) { 1 } else { 3 };
        let keys = |range: &RangeId| {
            [b"a", b"b"].map(|end| [&world.script_key(*range)[..], end].concat().into())
        };
        RANGES[..ranges].iter().flat_map(keys).collect()
    }

    fn connect(self, world: &mut World) -> Client {
        let is_staged = matches!(self, Self::Staged | Self::StagedInOneRange);
        Client::connect(world, if is_staged { TINY_CHUNKS } else { Chunking::default() })
    }

    fn start(self, world: &mut World, client: &mut Client) -> CallId {
        let mut commit = Commit::new();
        for (at, key) in self.keys(world).into_iter().enumerate() {
            commit = if matches!(self, Self::OneShot | Self::FailingOneShot) {
                let least = if self == Self::FailingOneShot && at >= 3 { 8 } else { 7 };
                commit.wants_results = true;
                commit
                    .expect(key.clone(), Expected::StaysAtLeast(least))
                    .compute(key, Arithmetic::Add(7))
            } else {
                commit.put(key, 7_i64.to_be_bytes().to_vec())
            };
        }
        let protocol =
            if self == Self::Classic { CommitProtocol::Classic } else { CommitProtocol::Parallel };
        let locks = (self == Self::Interactive).then(|| self.lock_keys(world, client));
        client.start_call(world, Call::Commit { commit, locks, protocol })
    }

    fn lock_keys(self, world: &mut World, client: &mut Client) -> Locks {
        let mut locks = Locks {
            owner: owner(1),
            start_ts: None,
            tokens: Vec::new(),
            exclusive: true,
            waits: true,
            speculates: false,
            is_narrow: false,
            number: 0,
            unanswered: Vec::new(),
        };
        for key in self.keys(world) {
            let mode = ReadMode::Locked(locks.clone());
            let id = client.start_call(world, Call::Get { key, mode });
            let grant = granted(Some(client.finish(world, id)));
            assert_eq!(client.ended[&id].1, 1, "a read takes one round trip");
            locks.start_ts = Some(grant.start_ts);
            locks.tokens.retain(|token| token.range != grant.token.range);
            locks.tokens.push(grant.token);
        }
        locks
    }

    /// Checks an outcome, and returns the rows that must exist after it.
    fn rows_after(self, world: &World, outcome: &Outcome) -> Vec<(Bytes, Timestamp, Bytes)> {
        let keys = self.keys(world).into_iter();
        if let Outcome::Computed { results, .. } = outcome {
            assert!(keys.clone().all(|key| results.contains(&(key, 7))), "{results:?}");
        }
        match (self == Self::FailingOneShot, outcome) {
            (true, Outcome::ConditionFailed { condition: 3, .. }) => Vec::new(),
            (false, Outcome::Committed { commit_ts, .. } | Outcome::Computed { commit_ts, .. }) => {
                keys.map(|key| (key, *commit_ts, 7_i64.to_be_bytes().to_vec().into())).collect()
            }
            _ => panic!("{self:?}: {outcome:?}"),
        }
    }
}

fn parameters(mode: Mode) -> Parameters {
    Parameters { shards: 1, ranges_per_mode: 2, ..plans::parameters(mode) }
}

/// The client's round trips, the log entries and the messages between ranges, for three ranges
/// whose leaders are on three nodes.
#[test]
fn each_kind_of_commit_has_its_cost() {
    let expected = [
        (Kind::OneRange, 1, 1, 0),
        // For each participant: the part, the vote, the decision and its acknowledgement.
        (Kind::Parallel, 1, 7, 8),
        (Kind::Classic, 1, 6, 8),
        // The client sends the parts itself.
        (Kind::Interactive, 1, 7, 6),
        (Kind::OneShot, 1, 7, 8),
        (Kind::FailingOneShot, 1, 6, 8),
        // In each range: two chunks, `Prepare`, three steps and `Resolve`.
        (Kind::StagedInOneRange, 2, 7, 0),
        // `Resolve` repeats the decision and its acknowledgement.
        (Kind::Staged, 3, 22, 12),
    ];
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = World::new(parameters(mode), Trace::Off);
        world.take_costs();
        world.run_for(2 * SECOND_US);
        let entries =
            |world: &World| RANGES.iter().map(|it| last_index(world, at(0), *it)).sum::<u64>();
        let costs = expected.map(|(kind, ..)| {
            let mut client = kind.connect(&mut world);
            // This also shows the leaders to the client.
            for key in kind.keys(&world) {
                client.commit(&mut world, Commit::new().delete(key));
            }
            world.take_costs();
            let before = entries(&world);
            let id = kind.start(&mut world, &mut client);
            let outcome = client.finish(&mut world, id);
            kind.rows_after(&world, &outcome);
            assert_eq!(matches!(outcome, Outcome::Computed { .. }), kind == Kind::OneShot);
            assert!(ends_transactions(&mut world));
            // The last acknowledgements are still in flight.
            world.run_for(SECOND_US / 10);
            let messages = match (kind, world.take_costs().range_messages) {
                // A participant that has applied the decision also answers its repetition.
                (Kind::Staged, 12..=14) => 12,
                (_, messages) => messages,
            };
            let round_trips = match (kind, client.ended[&id].1) {
                // The chunk that is acknowledged last may be one of the first round.
                (Kind::Staged, 2) => 3,
                (_, round_trips) => round_trips,
            };
            (kind, round_trips, entries(&world) - before, messages)
        });
        assert_eq!(costs, expected, "{mode}");
    }
}

/// Returns a cluster whose rounds are much shorter than a tick, and its client.
fn fast_cluster(mode: Mode) -> (World, Client) {
    let mut world = World::new(
        Parameters {
            // Delays and syncs have long tails. With this seed, they stay far below a tick.
            seed: 9,
            delay_us: 20,
            delay_tail_us: 10,
            sync_us: 30,
            turn_us: 10,
            clock_bound_us: 50,
            ..parameters(mode)
        },
        Trace::Off,
    );
    world.run_for(2 * SECOND_US);
    let mut client = Kind::Parallel.connect(&mut world);
    let id = Kind::Parallel.start(&mut world, &mut client);
    client.finish(&mut world, id);
    (world, client)
}

#[test]
fn decisions_of_participants_are_written_with_their_next_entries() {
    const COMMITS: u64 = 50;
    for mode in [Mode::Raft, Mode::Chain] {
        let (mut world, mut client) = fast_cluster(mode);
        world.take_costs();
        for _ in 0..COMMITS {
            let id = Kind::Parallel.start(&mut world, &mut client);
            client.finish(&mut world, id);
            // The decision arrives before the next part.
            world.run_for(TICK_US / 10);
        }
        // Each node writes six entries for a commit, of which two are deferred.
        let turns = world.take_costs().writing_turns / 3;
        assert!(turns < 4 * COMMITS, "{mode}: {turns}");
    }
}

/// Messages overtake each other, so the leader must send entries again.
#[test]
fn commit_before_a_deferred_decision_waits_for_no_tick() {
    let (mut world, mut client) = fast_cluster(Mode::Raft);
    for number in 0..40 {
        let keys = RANGES.map(|range| [&world.script_key(range)[..], &[number]].concat());
        let commit = keys.into_iter().fold(Commit::new(), |all, key| all.put(key, "1"));
        let start_us = world.now_us();
        client.commit(&mut world, commit);
        assert!(world.now_us() - start_us < TICK_US / 3, "commit {number}");
    }
}

#[test]
fn read_of_a_deferred_decision_waits_for_no_tick() {
    for mode in [Mode::Raft, Mode::Chain] {
        let (mut world, mut client) = fast_cluster(mode);
        for (at, key) in Kind::Parallel.keys(&world).into_iter().enumerate() {
            let range = RANGES[at / 2];
            let leader = world.await_sequencer(range);
            let id = Kind::Parallel.start(&mut world, &mut client);
            let Outcome::Committed { commit_ts, .. } = client.finish(&mut world, id) else {
                panic!("{mode}")
            };
            let read = world.ask(
                leader,
                Operation::Get { range, key, kind: ReadKind::Latest },
                TICK_US / 3,
            );
            let is_new =
                matches!(read, Some(Outcome::Value { version_ts, .. }) if version_ts == commit_ts);
            assert!(is_new, "{mode}, {range}: {read:?}");
        }
    }
}

#[test]
fn participant_splits_amid_deferred_decisions() {
    for mode in [Mode::Raft, Mode::Chain] {
        let (mut world, mut client) = fast_cluster(mode);
        let keys = Kind::Parallel.keys(&world);
        let split = Change::Split {
            range: SECOND,
            version: world.latest_ranges().get(SECOND).unwrap().version,
            key: keys[5].clone().into(),
            shards: [ShardId(0); 2],
            is_chosen: true,
        };
        let (control, start_us) = (world.await_leader(RangeId::CONTROL), world.now_us());
        world.send(control, Operation::Control(split.to_bytes()));
        let add = |all: Commit, key: &Bytes| all.compute(key.clone(), Arithmetic::Add(1));
        let mut sum = 7_i64;
        while !world.latest_ranges().is_retired(SECOND) {
            assert!(world.now_us() - start_us < SECOND_US, "{mode}: the split is delayed");
            let id = client.start(&mut world, keys.iter().fold(Commit::new(), add));
            while !client.ended.contains_key(&id) {
                client.step(&mut world);
            }
            sum += i64::from(matches!(client.ended[&id].0, Ok(Outcome::Committed { .. })));
        }
        assert!(sum > 10, "{mode}: {sum}");
        let values = world.rows(ReadKind::Latest).unwrap().into_iter().map(|row| row.value);
        assert!(values.eq([&sum.to_be_bytes()[..]; 6]), "{mode}");
        assert!(ends_transactions(&mut world), "{mode}");
        holds(world);
    }
}

/// Crashes nodes after a record of a commit. Returns false if the commit has fewer records.
fn survives_crash(mode: Mode, kind: Kind, record: usize, victims: Victims) -> bool {
    let case = format!("{mode}, {kind:?}: {victims:?} after record {record}");
    let mut world = World::new(parameters(mode), Trace::Off);
    world.run_for(SECOND_US);
    let mut client = kind.connect(&mut world);
    world.crash_after_record(record, victims);
    let id = kind.start(&mut world, &mut client);
    let outcome = client.finish(&mut world, id);
    let rows = world.rows(ReadKind::Latest).expect(&case).into_iter();
    let rows: Vec<_> = rows.map(|row| (row.key, row.version_ts, row.value)).collect();
    assert_eq!(rows, kind.rows_after(&world, &outcome), "{case}");
    assert!(ends_transactions(&mut world), "{case}: {:?}", world.verdict());
    let has_crashed = !world.awaits_record_crash();
    holds(world);
    has_crashed
}

#[test]
fn one_shot_and_staged_commits_survive_crashes() {
    for (mode, victims) in [(Mode::Raft, Victims::All), (Mode::Chain, Victims::Writer)] {
        for (kind, record) in [(Kind::OneShot, 9), (Kind::FailingOneShot, 9), (Kind::Staged, 40)] {
            assert!(survives_crash(mode, kind, record, victims), "{mode}, {kind:?}");
        }
    }
}

/// Each node writes a record for each step, so each is the victim at each step.
#[test]
#[ignore = "nightly"]
fn one_shot_and_staged_commits_survive_a_crash_after_any_record() {
    for mode in [Mode::Raft, Mode::Chain] {
        for kind in [Kind::OneShot, Kind::FailingOneShot, Kind::StagedInOneRange, Kind::Staged] {
            for victims in [Victims::Writer, Victims::All] {
                let records = (0..).take_while(|it| survives_crash(mode, kind, *it, victims));
                assert!(records.count() >= 18, "{mode}, {kind:?}");
            }
        }
    }
}

#[test]
fn random_callers_make_staged_and_one_shot_commits() {
    let parameters = Parameters {
        commit_mix: CommitMix { staged_percent: 40, one_shot_percent: 50, ..CommitMix::default() },
        callers: 4,
        transaction_percent: 90,
        checkpoint_bytes: 1_000,
        ..parameters(Mode::Raft)
    };
    let counts = simulate(&parameters, Trace::Off).unwrap().commits;
    let all = [counts.staged, counts.flushed_chunks, counts.one_shot, counts.failed_one_shot];
    assert!(!all.contains(&0), "{counts:?}");
}

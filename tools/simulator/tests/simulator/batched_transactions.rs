//! Transactions over several ranges that share entries and messages.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::Change;
use palisade_shard::ConnectionId;
use palisade_simulator::{Parameters, Trace, Victims, World};
use palisade_wire::{
    Arithmetic, Commit, CommitProtocol, LockClaim, Mode, Operation, Outcome, Participant, RangeId,
    ReadKind, ShardId,
};

use crate::support::{
    SECOND_US, at,
    client::ends_transactions,
    holds, plans,
    transactions::{COORDINATOR, FIRST, SECOND, commit_of_parts, is_committed, last_index, owner},
};

const RANGES: [RangeId; 3] = [COORDINATOR, FIRST, SECOND];
const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// The transactions that begin together.
const TOGETHER: u8 = 8;

/// How long the coordinator is held up so that they reach it in one turn, in microseconds.
const GATHER_US: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Parallel,
    Classic,
    OneShot,
}

const KINDS: [Kind; 3] = [Kind::Parallel, Kind::Classic, Kind::OneShot];

fn cluster(mode: Mode) -> World {
    let parameters = Parameters { shards: 1, ranges_per_mode: 2, ..plans::parameters(mode) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

/// Returns the key of a transaction in each range.
fn keys(world: &World, number: u8) -> [Bytes; 3] {
    RANGES.map(|range| [&world.script_key(range)[..], &[number]].concat().into())
}

/// Sends transactions that each leave 7 in their keys.
fn send_together(
    world: &mut World,
    kind: Kind,
    all_keys: &[[Bytes; 3]],
) -> Vec<(Operation, ConnectionId)> {
    let to = world.await_sequencer(COORDINATOR);
    world.hang_shard(to.node.0.into(), to.shard.0.into(), GATHER_US);
    let send = |keys: &[Bytes; 3]| {
        let sequence = keys[0][keys[0].len() - 1].into();
        let claim = LockClaim { owner: owner(sequence), start_ts: None, token: None };
        let part = |(range, key): (RangeId, Bytes)| {
            let commit = match kind {
                Kind::OneShot => Commit::new().compute(key, Arithmetic::Add(7)),
                _ => Commit::new().put(key, 7_i64.to_be_bytes().to_vec()),
            };
            Participant { range, settled_below: 0, claim, commit, is_sent: false }
        };
        let protocol =
            if kind == Kind::Classic { CommitProtocol::Classic } else { CommitProtocol::Parallel };
        let parts = RANGES.into_iter().zip(keys.clone()).map(part).collect();
        let commit = commit_of_parts(world, parts, sequence, protocol);
        (commit.clone(), world.send(to, commit))
    };
    all_keys.iter().map(send).collect()
}

/// Checks that the rows are those of the committed transactions, each with one timestamp: that of
/// its answer, if it has one.
fn assert_rows(world: &mut World, committed: &[(&[Bytes; 3], Option<Timestamp>)], case: &str) {
    let rows = world.rows(ReadKind::Latest).expect(case);
    assert_eq!(rows.len(), 3 * committed.len(), "{case}");
    assert!(rows.iter().all(|row| row.value[..] == 7_i64.to_be_bytes()), "{case}");
    for (keys, answered_ts) in committed {
        let version = |key| rows.iter().find(|row| row.key == key).expect(case).version_ts;
        assert_eq!(keys.each_ref().map(version), [answered_ts.unwrap_or(version(&keys[0])); 3]);
    }
}

#[test]
fn transactions_of_a_turn_cost_about_the_entries_and_messages_of_one() {
    for (mode, kind) in MODES.into_iter().flat_map(|mode| KINDS.map(|kind| (mode, kind))) {
        let mut world = cluster(mode);
        let entries =
            |world: &World| RANGES.map(|it| last_index(world, at(0), it)).iter().sum::<u64>();
        let [_, one, many] = [0..1, 1..2, 2..2 + TOGETHER].map(|numbers| {
            let all_keys: Vec<_> = numbers.map(|number| keys(&world, number)).collect();
            let before = entries(&world);
            world.take_costs();
            for (_, sent) in send_together(&mut world, kind, &all_keys) {
                assert!(matches!(world.answer(sent, SECOND_US), Some(Outcome::Committed { .. })));
            }
            assert!(ends_transactions(&mut world));
            (entries(&world) - before, world.take_costs().messages)
        });
        assert!(many.0 == one.0 && many.1 < 2 * one.1, "{mode}, {kind:?}: {one:?}, {many:?}");
        holds(world);
    }
}

/// Crashes nodes after a record of the transactions. Returns false if they have fewer records.
fn survive_crash(mode: Mode, kind: Kind, record: usize, victims: Victims) -> bool {
    let (case, mut world) = (format!("{mode}, {kind:?}: {victims:?}, {record}"), cluster(mode));
    let all_keys: Vec<_> = (0..TOGETHER).map(|number| keys(&world, number)).collect();
    world.crash_after_record(record, victims);
    let sent = send_together(&mut world, kind, &all_keys);
    world.run_for(20 * GATHER_US);
    let mut committed = Vec::new();
    for ((commit, sent), keys) in sent.into_iter().zip(&all_keys) {
        let answer = world.answer(sent, 0);
        let answered_ts = answer.as_ref().and_then(Outcome::visible_ts);
        committed.extend(is_committed(&mut world, &commit, answer).then_some((keys, answered_ts)));
    }
    assert_rows(&mut world, &committed, &case);
    assert!(ends_transactions(&mut world), "{case}: {:?}", world.verdict());
    let has_crashed = !world.awaits_record_crash();
    holds(world);
    has_crashed
}

#[test]
fn batched_transactions_survive_crashes() {
    for (mode, victims) in [(Mode::Raft, Victims::All), (Mode::Chain, Victims::Writer)] {
        for (kind, record) in [(Kind::Parallel, 8), (Kind::Classic, 7), (Kind::OneShot, 12)] {
            assert!(survive_crash(mode, kind, record, victims), "{mode}, {kind:?}");
        }
    }
}

/// Each node writes a record for each step, so each is the victim at each step.
#[test]
#[ignore = "nightly"]
fn batched_transactions_survive_a_crash_after_any_record() {
    for (mode, kind) in MODES.into_iter().flat_map(|mode| KINDS.map(|kind| (mode, kind))) {
        for victims in [Victims::Writer, Victims::All] {
            let records = (0..).take_while(|record| survive_crash(mode, kind, *record, victims));
            assert!(records.count() >= 15, "{mode}, {kind:?}");
        }
    }
}

#[test]
fn children_inherit_each_transaction_of_a_batch_with_its_timestamp() {
    for mode in MODES {
        let mut world = cluster(mode);
        let all_keys: Vec<_> = (0..=u8::MAX).map(|number| keys(&world, number)).collect();
        let split = Change::Split {
            range: SECOND,
            version: world.latest_ranges().get(SECOND).unwrap().version,
            key: all_keys[21][2].clone().into(),
            shards: [ShardId(0); 2],
            is_chosen: true,
        };
        let control = world.await_leader(RangeId::CONTROL);
        world.send(control, Operation::Control(split.to_bytes()));
        let mut sent = Vec::new();
        for some in all_keys.chunks(4) {
            if !world.latest_ranges().is_retired(SECOND) {
                sent.extend(send_together(&mut world, Kind::Parallel, some));
                world.run_for(2 * GATHER_US);
            }
        }
        assert!(world.wait_for(SECOND_US, |it| it.latest_ranges().is_retired(SECOND)), "{mode}");
        let answers = sent.into_iter().map(|(_, sent)| world.answer(sent, SECOND_US).unwrap());
        let answers = all_keys.iter().zip(answers.map(|answer| answer.visible_ts()));
        let committed: Vec<_> = answers.filter(|(_, commit_ts)| commit_ts.is_some()).collect();
        assert!(committed.len() >= 8, "{mode}");
        assert_rows(&mut world, &committed, &mode.to_string());
        assert!(ends_transactions(&mut world), "{mode}");
        holds(world);
    }
}

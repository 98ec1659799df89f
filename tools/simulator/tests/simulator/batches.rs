//! Commits that share an entry: under crashes, in plans, and for the reads of a chain.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_shard::ConnectionId;
use palisade_simulator::{Parameters, Trace, Victims, World, simulate};
use palisade_wire::{
    ClusterVersion, Commit, CommitRequest, Mode, Operation, Outcome, PeerAddress, RangeId,
    ReadKind, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, holds,
    plans::{Kind, MIDDLE, filled, key, parameters, request, rows, settle},
    transactions::commit_ts,
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// How long a shard is held up so that requests reach it in one turn, in microseconds.
const GATHER_US: u64 = 3_000;

/// Returns puts to some rows. Each has its place in the list as its value.
fn puts(world: &World, rows: impl IntoIterator<Item = u8>) -> Vec<CommitRequest> {
    let put = |(number, row): (u8, u8)| CommitRequest {
        txn: TxnId { session: SessionId(world.now_us()), sequence: number.into() },
        settled_below: 0,
        expires_ts: world.in_a_minute(),
        commit: Commit::new().put(key(row), vec![number]),
    };
    (1..).zip(rows).map(put).collect()
}

fn key_of(put: &CommitRequest) -> &Bytes {
    &put.commit.writes[0].key
}

fn operation(range: RangeId, put: &CommitRequest) -> Operation {
    Operation::Commit { range, request: put.clone(), claim: None }
}

/// Sends puts so that their leaders take them in one turn.
fn send_together(world: &mut World, puts: &[CommitRequest]) -> Vec<ConnectionId> {
    let leaders: Vec<_> = puts
        .iter()
        .map(|put| world.range_of(key_of(put)))
        .filter_map(|range| Some((range, world.sequencer(range)?)))
        .collect();
    let send = |(put, (range, to)): (_, (_, PeerAddress))| {
        world.hang_shard(to.node.0.into(), to.shard.0.into(), GATHER_US);
        world.send(to, operation(range, put))
    };
    if leaders.len() < puts.len() {
        Vec::new()
    } else {
        puts.iter().zip(leaders).map(send).collect()
    }
}

/// Returns the timestamps of the puts that are acknowledged within a short time.
fn acknowledged(world: &mut World, sent: &[ConnectionId]) -> Vec<Option<Timestamp>> {
    world.run_for(10 * GATHER_US);
    let timestamp = |connection: &ConnectionId| match world.answer(*connection, 0)? {
        Outcome::Committed { commit_ts, .. } => Some(commit_ts),
        _ => None,
    };
    sent.iter().map(timestamp).collect()
}

/// Checks that each row has the version of the latest of some puts.
fn assert_latest(world: &mut World, mut committed: Vec<(Timestamp, &CommitRequest)>) {
    committed.sort_by_key(|(ts, _)| *ts);
    for row in rows(world, ReadKind::Latest) {
        if let Some((ts, put)) = committed.iter().rfind(|(_, put)| *key_of(put) == row.key) {
            assert_eq!(
                (row.version_ts, Some(&row.value)),
                (*ts, put.commit.writes[0].value.bytes())
            );
        }
    }
}

#[test]
fn batch_takes_effect_once_after_a_crash_at_each_record() {
    for (mode, victims) in
        MODES.into_iter().flat_map(|it| [(it, Victims::Writer), (it, Victims::All)])
    {
        for record in 0.. {
            let mut world = filled(parameters(mode));
            world.run_for(SECOND_US);
            let puts = puts(&world, [1, 2, 3, 1, 2, 1]);
            world.crash_after_record(record, victims);
            let sent = send_together(&mut world, &puts);
            let first = acknowledged(&mut world, &sent);
            assert!(world.commit_counts().batches > 0);
            if world.awaits_record_crash() {
                assert_eq!(record, 3, "each replica writes one record");
                break;
            }
            let mut committed = Vec::new();
            for (put, first) in puts.iter().zip(first) {
                let again = world.ask_range_of(key_of(put), |range| operation(range, put));
                let ts = commit_ts(again.ok());
                assert!(first.is_none_or(|first| first == ts), "{mode}, {victims:?}, {record}");
                assert!(committed.iter().all(|(other, _)| *other != ts));
                committed.push((ts, put));
            }
            assert_latest(&mut world, committed);
            holds(world);
        }
    }
}

#[test]
fn children_inherit_each_commit_of_a_batch_with_its_timestamp() {
    for (mode, kind) in MODES.into_iter().flat_map(|it| [(it, Kind::Split), (it, Kind::SplitApart)])
    {
        let mut world = filled(parameters(mode));
        let (range, mut versions) = (world.range_of(&key(MIDDLE)), Vec::new());
        assert!(request(&mut world, kind));
        while !world.latest_ranges().is_retired(range) {
            let puts = puts(&world, [1, 2, 1, MIDDLE, MIDDLE + 1]);
            let sent = send_together(&mut world, &puts);
            versions.extend(puts.into_iter().zip(sent));
            world.run_for(2 * GATHER_US);
            assert!(world.now_us() < 10 * SECOND_US, "{mode}, {kind:?}: {:?}", world.verdict());
        }
        let (puts, sent): (Vec<_>, Vec<_>) = versions.into_iter().unzip();
        let committed = acknowledged(&mut world, &sent).into_iter().zip(&puts);
        let committed: Vec<_> = committed.filter_map(|(ts, put)| Some((ts?, put))).collect();
        assert!(committed.len() >= 10);
        for (ts, put) in &committed {
            let rows = rows(&mut world, ReadKind::AsOf(*ts));
            let row = rows.iter().find(|row| row.key == key_of(put)).unwrap();
            assert_eq!(
                (row.version_ts, Some(&row.value)),
                (*ts, put.commit.writes[0].value.bytes())
            );
        }
        // The children replay what they have inherited.
        let before = rows(&mut world, ReadKind::Latest);
        (0..3).for_each(|node| world.crash(node));
        (0..3).for_each(|node| world.start(node));
        assert_eq!(rows(&mut world, ReadKind::Latest), before, "{mode}, {kind:?}");
        settle(&mut world);
        holds(world);
    }
}

#[test]
fn member_of_a_chain_knows_each_dirty_key_of_a_batch() {
    let mut world = filled(parameters(Mode::Chain));
    let range = world.range_of(&key(1));
    let [_, middle, tail] = world.latest_ranges().get(range).unwrap().members[..] else { panic!() };
    let puts = puts(&world, [1, 2, 3]);
    world.cut(tail.node.0, middle.node.0);
    send_together(&mut world, &puts);
    world.run_for(5 * GATHER_US);
    assert_eq!(world.commit_counts().batches, 3);
    let mut read = |to, key| {
        let get = Operation::Get { range, key, kind: ReadKind::LatestOfKey };
        match world.ask(to, get, GATHER_US) {
            Some(Outcome::Value { value, .. }) => value,
            _ => None,
        }
    };
    assert!(read(middle, key(4)).is_some(), "no entry writes this key");
    for put in &puts {
        assert_eq!(read(tail, key_of(put).clone()).as_ref(), put.commit.writes[0].value.bytes());
        assert_eq!(read(middle, key_of(put).clone()), None, "only the tail knows of the commit");
    }
}

#[test]
fn follower_applies_a_large_batch_in_a_later_turn_and_serves_no_older_row() {
    for (mode, crashes) in MODES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut world = filled(parameters(mode));
        let range = world.range_of(&key(1));
        let leader = world.await_sequencer(range);
        let members = world.latest_ranges().get(range).unwrap().members.clone();
        let follower = members.into_iter().rfind(|it| *it != leader).unwrap();
        let puts = puts(&world, [1; 20]);
        let sent = send_together(&mut world, &puts);
        // Among so many, one may take longer to arrive.
        world.hang_shard(leader.node.0.into(), leader.shard.0.into(), 10 * GATHER_US);
        let lags = |world: &World, at| {
            world.view(at, range).is_some_and(|it| it.applied_index() < it.commit_index())
        };
        let has_deferred = |_| {
            world.run_for(1);
            assert!(!lags(&world, leader), "{mode}: requests wait for the leader");
            lags(&world, follower)
        };
        assert!((0..SECOND_US).any(has_deferred), "{mode}");
        // The read arrives before the next turn.
        world.hang_shard(follower.node.0.into(), follower.shard.0.into(), GATHER_US);
        world.run_for(GATHER_US / 2);
        assert!(lags(&world, follower));
        if crashes {
            world.crash(follower.node.0.into());
            world.start(follower.node.0.into());
        } else {
            let kind = if mode == Mode::Chain { ReadKind::LatestOfKey } else { ReadKind::Snapshot };
            let [read, again] = [follower, leader].map(|at| {
                match world.ask(at, Operation::Get { range, key: key(1), kind }, SECOND_US) {
                    Some(Outcome::Value { version_ts, .. }) => version_ts,
                    other => panic!("{mode}: {other:?}"),
                }
            });
            assert_eq!(read, again, "{mode}");
        }
        let committed = acknowledged(&mut world, &sent).into_iter().map(Option::unwrap);
        assert_latest(&mut world, committed.zip(&puts).collect());
        assert!(!lags(&world, follower));
        holds(world);
    }
}

#[test]
fn random_callers_make_batches() {
    let first_version = ClusterVersion::NEWEST;
    let parameters =
        (0..8).map(|seed| Parameters { first_version, ..Parameters::draw_splits(seed) });
    let counts = parameters.map(|parameters| simulate(&parameters, Trace::Off).unwrap());
    assert!(counts.filter(|run| run.commits.batches > 0).count() >= 4);
}

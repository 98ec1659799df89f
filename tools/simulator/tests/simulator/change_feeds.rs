//! Change feeds whose readers stay away, with the client of production.

use std::{collections::BTreeSet, time::Duration};

use palisade_client::{
    BlockingChangeFeed, BlockingClient, ChangeFeedError, ChangeFeedOptions, ChangeFeedState,
    Commit, DataChange, Span,
};
use palisade_clock::Timestamp;
use palisade_shard::TableFormat;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    ChangeFeedReply, ChangeFeedRequest, ChangeFeedStep, ClusterVersion, Lapse, MAX_SNAPSHOT_AGE_US,
    Mode, NodeId, Operation, Outcome, PeerAddress, RangeId, ShardId,
};

use crate::support::{
    SECOND_US,
    database::{connect, with_world},
    move_range, place,
    plans::{self, Kind, MIDDLE, ROWS, carry_out, key, settle},
};

const NAME: &str = "feed";

/// The changes of each transaction, in any order.
type Transactions = Vec<(Timestamp, BTreeSet<String>)>;

/// A cluster, and the transactions that its feed must deliver.
struct Script {
    client: BlockingClient,
    nodes: usize,
    random: fastrand::Rng,
    /// The lower rows that have a value. The delete of another one may not be delivered.
    live_rows: BTreeSet<u8>,
    position_ts: Timestamp,
    committed: Transactions,
}

/// Returns a cluster with a retention of one second, small SSTables and frequent checkpoints.
fn parameters(seed: u64, nodes: u16, shards: u16) -> Parameters {
    let mode = [Mode::Raft, Mode::Chain][seed as usize % 2];
    let Parameters { tables, callers, .. } = plans::parameters(mode);
    let quiet = Parameters::quiet(seed, nodes, shards, 1, Some(mode));
    Parameters { tables, callers, checkpoint_bytes: 4_000, memory_retention_us: SECOND_US, ..quiet }
}

impl Script {
    /// Starts a cluster that has rows, and no feed.
    fn start(parameters: Parameters) -> Self {
        Self::start_with(parameters, |_| {})
    }

    fn start_with(parameters: Parameters, prepare: impl FnOnce(&mut World)) -> Self {
        let Parameters { seed, nodes, .. } = parameters;
        let mut world = World::new(parameters, Trace::Off);
        prepare(&mut world);
        world.run_for(SECOND_US);
        let mut script = Self {
            client: connect(world),
            nodes: nodes.into(),
            random: fastrand::Rng::with_seed(seed),
            live_rows: BTreeSet::new(),
            position_ts: Timestamp::ZERO,
            committed: Vec::new(),
        };
        script.write(20);
        script
    }

    fn with_feed(parameters: Parameters) -> Self {
        let mut script = Self::start(parameters);
        script.create(ChangeFeedOptions::new()).unwrap();
        script
    }

    fn create(&mut self, options: ChangeFeedOptions) -> Result<(), ChangeFeedError> {
        self.position_ts = self.client.create_change_feed(NAME, .., options)?.position_ts;
        self.committed.retain(|(commit_ts, _)| *commit_ts > self.position_ts);
        Ok(())
    }

    /// Commits transactions on both sides of the middle row.
    fn write(&mut self, count: usize) {
        for _ in 0..count {
            let [low, high] = [1..MIDDLE - 1, MIDDLE..ROWS].map(|rows| self.random.u8(rows));
            let value = vec![self.random.u8(..); self.random.usize(..300)];
            let commit = Commit::new().put(key(high), value.clone());
            let mut changes = vec![DataChange::Put { key: key(high), value: value.clone().into() }];
            let (change, with_low) = match self.random.u8(0..8) {
                0 => {
                    self.live_rows.retain(|row| !(low - 1..=low).contains(row));
                    let span = Span { begin: key(low - 1), end: Some(key(low + 1)) };
                    (DataChange::DeleteSpan(span), commit.clear_span(key(low - 1)..key(low + 1)))
                }
                1 | 2 if self.live_rows.remove(&low) => {
                    (DataChange::Delete { key: key(low) }, commit.delete(key(low)))
                }
                _ => {
                    self.live_rows.insert(low);
                    let commit = commit.put(key(low), value.clone());
                    (DataChange::Put { key: key(low), value: value.into() }, commit)
                }
            };
            changes.push(change);
            let commit_ts = self.client.commit(with_low).unwrap().commit_ts;
            self.committed.push((commit_ts, described(&changes)));
        }
    }

    /// Writes, and lets the memory forget that.
    fn write_and_wait(&mut self) {
        self.write(12);
        wait(3 * SECOND_US);
        self.write(3);
    }

    fn crash_all(&self) {
        self.restart_all();
        with_world(settle);
    }

    fn restart_all(&self) {
        with_world(|world| {
            (0..self.nodes).for_each(|node| world.crash(node));
            (0..self.nodes).for_each(|node| world.start(node));
        });
    }

    /// Replaces all replicas of the range of the middle row, twice. The first new one restarts from
    /// the snapshot that it has received, before it writes a checkpoint of its own.
    fn move_away_and_back(&mut self) {
        with_world(|world| {
            let range = world.range_of(&key(MIDDLE));
            place(world, range, &[3], &[]);
            let has_installed = |world: &World| {
                let shards = world.shards().filter(|(at, _)| at.node.0 == 3);
                let mut views = shards.flat_map(|(_, shard)| shard.views());
                views.any(|it| it.range() == range && it.history_ts().is_some())
            };
            assert!(world.wait_for(20 * SECOND_US, has_installed));
            world.crash(3);
            world.start(3);
        });
        for nodes in [&[3][..], &[0, 1, 2]] {
            with_world(|world| move_range(world, world.range_of(&key(MIDDLE)), nodes, &[]));
            self.crash_all();
            self.write(3);
        }
    }

    /// Reads the feed up to the last commit, and compares it with the commits.
    fn read(&mut self) -> Result<BlockingChangeFeed, ChangeFeedError> {
        let (mut feed, mut found) = (self.client.open_change_feed(NAME)?, Transactions::new());
        assert_eq!(feed.seen_ts(), self.position_ts);
        while feed.seen_ts() < self.committed.last().expect("the script has written").0 {
            let transactions = feed.next_transactions()?.into_iter();
            found.extend(transactions.map(|it| (it.commit_ts, described(&it.changes))));
        }
        assert_eq!(found, self.committed);
        Ok(feed)
    }

    fn read_and_acknowledge(&mut self) -> Result<(), ChangeFeedError> {
        let mut feed = self.read()?;
        feed.acknowledge(feed.seen_ts())?;
        (self.position_ts, self.committed) = (feed.seen_ts(), Vec::new());
        with_world(|world| world.verdict()).unwrap();
        Ok(())
    }

    /// Returns true if each replica could serve the feed by itself.
    fn is_held_everywhere(&self) -> bool {
        histories().iter().all(|first_ts| first_ts.is_some_and(|ts| ts <= self.position_ts))
    }
}

fn described(changes: &[DataChange]) -> BTreeSet<String> {
    changes.iter().map(|change| format!("{change:?}")).collect()
}

fn wait(duration_us: u64) {
    with_world(|world| world.run_for(duration_us));
}

/// Returns the beginning of the history of each replica that has the script's keys.
fn histories() -> Vec<Option<Timestamp>> {
    with_world(|world| {
        let ranges = [0, MIDDLE].map(|row| world.range_of(&key(row)));
        let views = world.shards().flat_map(|(_, shard)| shard.views());
        views.filter(|it| ranges.contains(&it.range())).map(|it| it.history_ts()).collect()
    })
}

/// Lets a reader stay away during all kinds of plans, each followed by a crash of all nodes.
fn stay_away_during_plans(parameters: Parameters, away_us: u64) -> Result<(), ChangeFeedError> {
    let mut script = Script::with_feed(parameters);
    // Nothing expires in the first seconds of a node. The writes fill several bases of the history.
    wait(6 * SECOND_US);
    script.write(200);
    wait(2 * SECOND_US);
    for kind in [Kind::Split, Kind::Merge, Kind::ChangeShard, Kind::SplitApart, Kind::Merge] {
        script.write_and_wait();
        with_world(|world| carry_out(world, kind));
        let count = script.random.usize(..3);
        script.write(count);
        script.crash_all();
    }
    wait(away_us);
    script.write_and_wait();
    script.read()?;
    assert!(script.is_held_everywhere(), "{:?}", histories());
    script.read_and_acknowledge()
}

fn stay_away_during_moves(parameters: Parameters) -> Result<(), ChangeFeedError> {
    let mut script = Script::with_feed(parameters);
    script.write_and_wait();
    script.move_away_and_back();
    script.write_and_wait();
    script.read()?;
    assert!(script.is_held_everywhere(), "{:?}", histories());
    script.read_and_acknowledge()
}

/// The first replicas have no room for the checkpoint that would precede their snapshots. Their
/// histories are only in their logs, unless their files `had_room` before.
fn move_from_full_files(parameters: Parameters, had_room: bool) -> Result<(), ChangeFeedError> {
    let limit = |world: &mut World, slots| (0..3).for_each(|node| world.limit_data(node, slots));
    let parameters = Parameters { tables: TableFormat::default(), ..parameters };
    let mut script =
        Script::start_with(parameters, |world| limit(world, if had_room { u32::MAX } else { 2 }));
    script.create(ChangeFeedOptions::new())?;
    script.write_and_wait();
    with_world(|world| {
        limit(world, 2);
        move_range(world, world.range_of(&key(MIDDLE)), &[3], &[]);
    });
    script.crash_all();
    script.read_and_acknowledge()
}

/// The new replica has room for the rows, but not for their history. So it gets none, and the move
/// must wait for the reader, also over restarts and another change of the placement.
fn move_without_the_history(parameters: Parameters) -> Result<(), ChangeFeedError> {
    let mut script = Script::with_feed(parameters);
    script.write(600);
    script.write_and_wait();
    let range = with_world(|world| world.range_of(&key(MIDDLE)));
    let has_moved = |world: &World| {
        let known = world.latest_ranges().get(range).expect("it exists");
        known.is_in_place() && known.members.iter().map(|it| it.node.0).eq([3])
    };
    with_world(|world| {
        world.limit_data(3, 60);
        place(world, range, &[3], &[]);
    });
    wait(120 * SECOND_US);
    let is_named = |lapse: &Lapse| lapse.detail.starts_with(&format!("the move of {range} waits"));
    let is_reported =
        with_world(|world| (0..4).any(|node| world.lapses(node).iter().any(is_named)));
    // No replica has dropped a history that it had, so the reader's error would have no excuse.
    let lacks_history = |world: &mut World| {
        let at = PeerAddress { node: NodeId(3), shard: ShardId(0) };
        world.view(at, range).is_some_and(|view| view.lacks_held_history())
            && world.shards().all(|(_, shard)| shard.abandoned_histories() == 0)
    };
    assert!(with_world(lacks_history), "{:?}", histories());
    script.restart_all();
    wait(10 * SECOND_US);
    with_world(|world| place(world, range, &[3], &[1]));
    wait(3 * SECOND_US);
    with_world(|world| place(world, range, &[3], &[]));
    wait(3 * SECOND_US);
    let mut feed = script.read()?;
    assert!(is_reported && !with_world(|world| has_moved(world)));
    feed.acknowledge(feed.seen_ts())?;
    (script.position_ts, script.committed) = (feed.seen_ts(), Vec::new());
    assert!(with_world(|world| world.wait_for(20 * SECOND_US, has_moved)));
    script.write(3);
    script.read_and_acknowledge()
}

/// Returns a script whose range of the middle row, which is not the first one, moves from the nodes
/// 0 and 3 to node 3 alone. Only node 0 has its history.
fn shrink_away_from_the_history(seed: u64) -> (Script, RangeId) {
    let mut script = Script::with_feed(parameters(seed, 4, 1));
    with_world(|world| carry_out(world, Kind::Split));
    script.write(600);
    script.write_and_wait();
    let range = with_world(|world| {
        let range = world.range_of(&key(MIDDLE));
        world.limit_data(3, 60);
        move_range(world, range, &[0, 3], &[]);
        place(world, range, &[3], &[]);
        range
    });
    wait(5 * SECOND_US);
    assert!(!with_world(|world| is_in_place(world, range)), "{:?}", histories());
    (script, range)
}

fn is_in_place(world: &World, range: RangeId) -> bool {
    world.latest_ranges().get(range).expect("it exists").is_in_place()
}

/// Turns do so little work that a spill takes several of them.
fn crash_after_creation(parameters: Parameters) -> Result<(), ChangeFeedError> {
    let mut script = Script::start(Parameters { turn_work: 200, ..parameters });
    for round in 0..4 {
        script.write(60);
        script.create(ChangeFeedOptions::new())?;
        script.write(1 + 5 * round);
        script.crash_all();
        script.write_and_wait();
        script.read_and_acknowledge()?;
        script.client.delete_change_feed(NAME)?;
        wait(2 * SECOND_US);
    }
    Ok(())
}

#[test]
fn reader_gets_all_transactions_after_plans_and_crashes() {
    stay_away_during_plans(parameters(0, 3, 2), MAX_SNAPSHOT_AGE_US + 10 * SECOND_US).unwrap();
    let with_retention = Parameters { history_us: 2 * SECOND_US, ..parameters(1, 3, 2) };
    stay_away_during_plans(with_retention, 0).unwrap();
}

#[test]
fn reader_gets_all_transactions_after_all_replicas_have_moved() {
    (0..2).for_each(|seed| stay_away_during_moves(parameters(seed, 4, 1)).unwrap());
}

#[test]
fn reader_gets_all_transactions_after_a_move_from_full_files() {
    for had_room in [false, true] {
        (0..2).for_each(|seed| move_from_full_files(parameters(seed, 4, 1), had_room).unwrap());
    }
}

#[test]
fn move_waits_for_the_reader_if_the_new_replicas_lack_the_history() {
    (0..2).for_each(|seed| move_without_the_history(parameters(seed, 4, 1)).unwrap());
}

#[test]
fn replica_that_stays_only_for_its_history_is_not_needed_for_a_majority() {
    let (mut script, _) = shrink_away_from_the_history(0);
    with_world(|world| world.crash(0));
    wait(5 * SECOND_US);
    script.client.get(key(MIDDLE)).unwrap();
    with_world(|world| world.start(0));
    wait(5 * SECOND_US);
    script.read_and_acknowledge().unwrap();
}

#[test]
fn move_ends_once_a_reader_has_caught_up_in_several_steps() {
    for seed in 0..2 {
        let (mut script, range) = shrink_away_from_the_history(seed);
        let mut feed = script.read().unwrap();
        while feed.seen_ts() < feed.opened_ts() {
            feed.next_transactions().unwrap();
        }
        feed.acknowledge(script.position_ts).unwrap();
        feed.acknowledge(feed.seen_ts()).unwrap();
        assert!(with_world(|world| world.wait_for(20 * SECOND_US, |it| is_in_place(it, range))));
    }
}

#[test]
fn new_feed_survives_a_crash_of_all_nodes() {
    (0..2).for_each(|seed| crash_after_creation(parameters(seed, 3, 1)).unwrap());
}

#[test]
#[ignore = "nightly"]
fn reader_gets_all_transactions_in_many_runs() {
    for seed in 2..26 {
        let varied = |nodes, shards| {
            let small = parameters(seed, nodes, shards);
            let history_us = if seed % 3 == 0 { 300 * SECOND_US } else { 0 };
            if seed % 4 < 2 {
                return Parameters { history_us, ..small };
            }
            let (tables, checkpoint_bytes) = (TableFormat::default(), 1 << 20);
            Parameters { history_us, tables, checkpoint_bytes, ..small }
        };
        stay_away_during_plans(varied(3, 2), 2 * varied(3, 2).history_us).unwrap();
        stay_away_during_moves(varied(4, 1)).unwrap();
        crash_after_creation(varied(3, 1)).unwrap();
    }
}

/// The request for the plan is acknowledged long before its seeds are complete.
#[test]
fn feed_that_is_created_during_a_plan_reaches_the_children() {
    for (seed, delay_us) in (0..).zip([0, 2_000, 10_000, 40_000]) {
        let mut script = Script::start(parameters(seed, 3, 2));
        for kind in [Kind::SplitApart, Kind::Merge] {
            assert!(with_world(|world| plans::request(world, kind)));
            wait(delay_us);
            script.create(ChangeFeedOptions::new()).unwrap();
            script.write(5);
            with_world(settle);
            script.crash_all();
            script.write_and_wait();
            script.read_and_acknowledge().unwrap();
            script.client.delete_change_feed(NAME).unwrap();
        }
    }
}

#[test]
fn feed_needs_no_range_0() {
    let mut script = Script::with_feed(parameters(0, 4, 1));
    with_world(|world| {
        move_range(world, RangeId::CONTROL, &[3], &[]);
        move_range(world, world.range_of(&key(MIDDLE)), &[0, 1, 2], &[]);
        world.crash(3);
    });
    script.write_and_wait();
    wait(15 * SECOND_US);
    script.write_and_wait();
    with_world(|world| world.start(3));
    script.read_and_acknowledge().unwrap();
}

#[test]
fn history_is_released_after_an_acknowledgement_and_a_delete() {
    let mut script = Script::with_feed(parameters(0, 3, 1));
    let created_ts = script.position_ts;
    script.write(200);
    wait(12 * SECOND_US);
    assert!(script.is_held_everywhere());
    script.read_and_acknowledge().unwrap();
    wait(3 * SECOND_US);
    assert!(histories().iter().all(|ts| *ts > Some(created_ts)), "{:?}", histories());
    assert!(script.is_held_everywhere());

    script.write(50);
    script.client.delete_change_feed(NAME).unwrap();
    wait(8 * SECOND_US);
    assert_eq!(histories(), [None; 3]);
    script.crash_all();
    assert_eq!(histories(), [None; 3]);
    with_world(|world| world.verdict()).unwrap();
}

#[test]
fn feed_expires_at_its_limit_unless_its_reader_runs() {
    let mut script = Script::start(parameters(0, 3, 1));
    script.create(ChangeFeedOptions::new().max_age(Duration::from_secs(4))).unwrap();
    for _ in 0..4 {
        wait(3 * SECOND_US);
        let mut feed = script.client.open_change_feed(NAME).unwrap();
        assert_eq!(feed.next_transactions(), Ok(Vec::new()));
        feed.acknowledge(feed.seen_ts()).unwrap();
    }
    let mut feed = script.client.open_change_feed(NAME).unwrap();
    script.write(50);
    wait(5 * SECOND_US);
    assert_eq!(script.client.change_feeds().unwrap()[0].state, ChangeFeedState::Expired);
    let expired = script.client.open_change_feed(NAME).unwrap_err();
    assert!(matches!(expired, ChangeFeedError::Expired { .. }), "{expired}");
    assert_eq!(feed.acknowledge(feed.seen_ts()), Err(expired.clone()));
    wait(6 * SECOND_US);
    assert_eq!(histories(), [None; 3]);
    assert_eq!(feed.next_transactions(), Err(expired));
}

#[test]
fn feed_begins_in_the_past_only_where_every_replica_has_it() {
    for history_us in [0, 60 * SECOND_US] {
        let mut script = Script::start(Parameters { history_us, ..parameters(0, 3, 1) });
        let created = script.create(ChangeFeedOptions::new().after(script.committed[17].0));
        if history_us == 0 {
            assert!(matches!(created, Err(ChangeFeedError::StartTooOld { .. })), "{created:?}");
            assert_eq!(script.client.change_feeds(), Ok(Vec::new()));
            script.create(ChangeFeedOptions::new().after(script.committed[19].0)).unwrap();
            script.write(2);
        }
        script.crash_all();
        assert_eq!(script.committed.len(), 2);
        script.read_and_acknowledge().unwrap();
    }
}

/// A range that a recovery creates empty has no record, and answers watches without any change.
#[test]
fn range_without_a_record_fails_the_feed() {
    let script = Script::with_feed(parameters(0, 3, 2));
    with_world(|world| carry_out(world, Kind::Split));
    let mut feed = script.client.open_change_feed(NAME).unwrap();
    let ask = |row, request: ChangeFeedRequest| {
        let operation = |range| Operation::ChangeFeed { range, request: Box::new(request.clone()) };
        match with_world(|world| world.ask_range_of(&key(row), operation)) {
            Ok(Outcome::ChangeFeed(reply)) => *reply,
            other => panic!("{other:?}"),
        }
    };
    let listed = ask(0, ChangeFeedRequest::List(feed.info().span));
    let ChangeFeedReply::Records(mut records, _) = listed else { panic!("{listed:?}") };
    ask(MIDDLE, ChangeFeedRequest::Change(ChangeFeedStep::Remove, records.remove(0)));
    let lost = ChangeFeedError::HistoryLost { name: NAME.to_owned(), after_ts: feed.seen_ts() };
    assert_eq!(script.client.open_change_feed(NAME).unwrap_err(), lost);
    assert_eq!(feed.acknowledge(feed.seen_ts()), Err(lost));
}

#[test]
fn cluster_of_version_19_refuses_feeds() {
    let first_version = ClusterVersion::OLDEST;
    let mut world = World::new(Parameters { first_version, ..parameters(0, 3, 1) }, Trace::Off);
    (0..3).for_each(|node| world.replace_program(node, ClusterVersion::NEWEST));
    world.run_for(3 * SECOND_US);
    let created = connect(world).create_change_feed(NAME, .., ChangeFeedOptions::new());
    assert_eq!(created, Err(ChangeFeedError::NotFinalized));
}

#[test]
fn check_detects_a_hold_that_is_lost() {
    use palisade_replication::Planted;
    use palisade_shard::{StorageFault, TestFault};

    let with = |fault, nodes, shards| Parameters {
        planted: Planted::new(fault),
        ..parameters(0, nodes, shards)
    };
    // From version 22 on, these faults would only make the moves wait.
    let in_version_21 =
        |fault| Parameters { first_version: ClusterVersion(21), ..with(fault, 4, 1) };
    let hasty = |seed| Parameters {
        planted: Planted::new(TestFault::MoveWithoutHistory),
        ..parameters(seed, 4, 1)
    };
    let results = [
        stay_away_during_moves(in_version_21(TestFault::ForgetChangeFeeds)),
        stay_away_during_moves(in_version_21(TestFault::ReceiveWithoutHold)),
        move_from_full_files(in_version_21(TestFault::RowsWithoutHistory), false),
        move_from_full_files(in_version_21(TestFault::RowsWithoutHistory), true),
        move_without_the_history(hasty(0)),
        move_without_the_history(hasty(1)),
        stay_away_during_plans(with(TestFault::PendingChildWithoutHold, 3, 2), 0),
        stay_away_during_plans(with(TestFault::Storage(StorageFault::ExpireHeldVersions), 3, 2), 0),
    ];
    assert!(matches!(results[0], Err(ChangeFeedError::NotFound { .. })), "{results:?}");
    let is_lost = |it: &Result<(), _>| matches!(it, Err(ChangeFeedError::HistoryLost { .. }));
    assert!(results[1..].iter().all(is_lost), "{results:?}");
}

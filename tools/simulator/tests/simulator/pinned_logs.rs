//! A range without a majority does not stop the ranges that share its log.

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{ClusterVersion, Commit, Mode, Operation, Outcome, RangeId};

use crate::support::{RANGE, SECOND_US, at, holds, move_range, value};

const OTHER: RangeId = RangeId(2);
const LOG_BYTES: u64 = 1_000_000;
const VALUE_BYTES: usize = 5_000;

fn parameters() -> Parameters {
    Parameters {
        think_us: 3_600 * SECOND_US,
        segment_bytes: 30_000,
        log_limit_bytes: LOG_BYTES,
        log_reserve_bytes: 100_000,
        ..Parameters::quiet(7, 5, 1, 1, Some(Mode::Raft))
    }
}

fn large_put(world: &mut World, range: RangeId, value: u8) -> Operation {
    let mut put = world.put_operation(range, value);
    if let Operation::Commit { request, .. } = &mut put {
        request.commit = Commit::new().put(world.script_key(range), vec![value; VALUE_BYTES]);
    }
    put
}

/// Returns a cluster in which node 0 leads [`RANGE`].
fn placed(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    move_range(&mut world, RangeId::CONTROL, &[0, 1, 2], &[]);
    move_range(&mut world, OTHER, &[0, 1, 4], &[]);
    move_range(&mut world, RANGE, &[0], &[]);
    move_range(&mut world, RANGE, &[0, 3, 4], &[]);
    assert_eq!(world.await_leader(RANGE), at(0));
    world
}

/// Leaves node 0 alone with the puts of 1 to 9 in [`RANGE`], whose other nodes are down.
/// [`OTHER`] needs node 0 for its majority then.
fn pin(world: &mut World) {
    (3..5).for_each(|node| world.crash(node));
    for value in 1..=9 {
        let put = large_put(world, RANGE, value);
        assert_eq!(world.ask(at(0), put, 2_000), None);
    }
    world.run_for(2 * SECOND_US);
}

fn pinned(parameters: Parameters) -> World {
    let mut world = placed(parameters);
    pin(&mut world);
    world
}

/// Returns true if [`OTHER`] takes a commit.
fn commits(world: &mut World, commit: Commit) -> bool {
    world.run_for(50_000);
    let (to, mut put) = (world.await_leader(OTHER), world.put_operation(OTHER, 0));
    if let Operation::Commit { request, .. } = &mut put {
        request.commit = commit;
    }
    matches!(world.ask(to, put, SECOND_US), Some(Outcome::Committed { .. }))
}

/// Returns true if [`OTHER`] commits twice as many bytes as the log holds.
fn wraps_log(world: &mut World) -> bool {
    let put = Commit::new().put(world.script_key(OTHER), vec![0; VALUE_BYTES]);
    (0..2 * LOG_BYTES / VALUE_BYTES as u64).all(|_| commits(world, put.clone()))
}

fn restart(world: &mut World) {
    world.crash(0);
    world.start(0);
    world.run_for(2 * SECOND_US);
}

#[test]
fn other_ranges_commit_and_the_unapplied_entries_survive() {
    let mut world = pinned(parameters());
    for _ in 0..2 {
        assert!(wraps_log(&mut world), "{:?}", world.verdict());
        restart(&mut world);
    }
    world.start(3);
    assert_eq!(value(&mut world), Some(9));
    holds(world);
}

#[test]
fn log_stays_pinned_until_the_upgrade_is_finalized() {
    let mut world = pinned(Parameters { first_version: ClusterVersion::OLDEST, ..parameters() });
    assert!(!wraps_log(&mut world));
    holds(world);
}

/// The checkpoints fill more than a segment, so each round of them could call for the next.
#[test]
fn idle_shard_does_not_fill_a_pinned_log_with_checkpoints() {
    let old = Parameters { first_version: ClusterVersion::OLDEST, ..parameters() };
    let mut world = pinned(Parameters { segment_bytes: 2_000, idle_us: SECOND_US, ..old });
    for _ in 0..50 {
        let (to, put) = (world.await_leader(OTHER), large_put(&mut world, OTHER, 0));
        assert!(matches!(world.ask(to, put, SECOND_US), Some(Outcome::Committed { .. })));
    }
    world.run_for(5 * SECOND_US);
    world.take_costs();
    world.run_for(5 * SECOND_US);
    let logged_bytes = world.take_costs().logged_bytes;
    assert!(logged_bytes < VALUE_BYTES as u64, "{logged_bytes} bytes");
}

/// A full compaction takes a checkpoint for each slice, and each record lists all SSTables.
#[test]
fn requested_checkpoints_leave_room_to_release_the_head() {
    const ROWS: usize = 500;
    let mut old = Parameters { first_version: ClusterVersion::OLDEST, ..parameters() };
    (old.tables.table_bytes, old.tables.block_bytes, old.tables.inline_bytes) = (1_000, 500, 0);
    let mut world = placed(Parameters { checkpoint_bytes: 4_000, ..old });
    let prefix = world.script_key(OTHER);
    let put =
        |row: usize| Commit::new().put([&prefix, &row.to_be_bytes()[..]].concat(), vec![0; 400]);
    assert!((0..ROWS).all(|row| commits(&mut world, put(row))));
    pin(&mut world);
    assert!(!(0..10 * ROWS).all(|row| commits(&mut world, put(row * 7 % ROWS))));
    let progress = world.ask(at(0), Operation::Compact { ticket: 0 }, 2 * SECOND_US);
    assert!(matches!(progress, Some(Outcome::Compaction(_))), "{progress:?}");
    world.run_for(30 * SECOND_US);

    (3..5).for_each(|node| world.start(node));
    world.run_for(10 * SECOND_US);
    // From now on, the range needs node 0 again.
    world.crash(4);
    world.run_for(2 * SECOND_US);
    assert!(commits(&mut world, put(0)));
    holds(world);
}

#[test]
fn copies_that_truncate_are_detected() {
    let planted = palisade_replication::Planted::new(palisade_shard::TestFault::CopiesTruncate);
    let mut world = pinned(Parameters { planted, ..parameters() });
    wraps_log(&mut world);
    restart(&mut world);
    let violation = world.verdict().unwrap_err().to_string();
    assert!(violation.contains("which was durable"), "{violation}");
}

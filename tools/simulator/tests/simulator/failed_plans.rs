//! Plans that meet a damaged table, a hanging disk or a large table of outcomes.

use palisade_simulator::{Parameters, World};
use palisade_wire::{
    Commit, CommitRequest, Mode, Operation, Outcome, ReadKind, Rejection, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, holds,
    plans::{Kind, MIDDLE, carry_out, commit, filled, key, parameters, request, rows, settle},
};

/// Returns a cluster whose rows are in the tables of two ranges.
fn halved(shards: u16) -> World {
    let mut world = filled(Parameters { shards, scrub_us: u64::MAX, ..parameters(Mode::Raft) });
    carry_out(&mut world, Kind::Split);
    world.run_for(3 * SECOND_US);
    world
}

fn is_cancelled(world: &World) -> bool {
    world.plan_counts().cancelled == 1
}

#[test]
fn damage_that_a_merge_finds_is_repaired() {
    let mut world = halved(1);
    let before = rows(&mut world, ReadKind::Latest);
    world.damage_tables(2);
    // Each try ends at the first damaged table, and both ranges have some.
    for _ in 0..3 {
        if world.plan_counts().merges == 0 {
            assert!(request(&mut world, Kind::Merge));
            world.run_for(3 * SECOND_US);
        }
    }
    assert!(world.plan_counts().cancelled > 0 && world.damaged_tables(2) > 0);
    assert_eq!(world.plan_counts().merges, 1);
    assert_eq!(rows(&mut world, ReadKind::Latest), before);
    holds(world);
}

/// A changed row stalls the flush of the parent. Without one, the pending child's copies stall.
#[test]
#[ignore = "nightly"]
fn plan_without_progress_is_cancelled_after_two_minutes() {
    for has_changed_row in [true, false] {
        let mut world = halved(2);
        if has_changed_row {
            commit(&mut world, Commit::new().put(key(MIDDLE), "later"));
        }
        world.hold_table_writes(2, true);
        assert!(request(&mut world, Kind::ChangeShard));
        world.run_for(119 * SECOND_US);
        assert!(!is_cancelled(&world), "{has_changed_row}");
        assert!(world.wait_for(3 * SECOND_US, is_cancelled), "{has_changed_row}");
        world.hold_table_writes(2, false);
        settle(&mut world);
        carry_out(&mut world, Kind::ChangeShard);
        holds(world);
    }
}

#[test]
#[ignore = "nightly"]
fn large_session_allows_a_split_and_delays_a_merge_until_it_expires() {
    let mut world = filled(parameters(Mode::Raft));
    let range = world.range_of(&key(MIDDLE));
    let to = world.await_leader(range);
    let expires_ts = world.in_a_minute().saturating_sub_us(50 * SECOND_US);
    let txn = |sequence| TxnId { session: SessionId(9), sequence };
    for sequence in 0..=33_000 {
        let commit = Commit::new().put(key(MIDDLE), "later");
        let request = CommitRequest { txn: txn(sequence), settled_below: 0, expires_ts, commit };
        let connection = world.send(to, Operation::Commit { range, request, claim: None });
        if sequence % 500 == 0 {
            assert!(matches!(world.answer(connection, SECOND_US), Some(Outcome::Committed { .. })));
        }
    }
    let first_outcome = |world: &mut World| {
        let range = world.range_of(&key(MIDDLE));
        rows(world, ReadKind::Latest);
        let to = world.await_leader(range);
        world.ask(to, Operation::FindOutcome { range, txn: txn(0), expires_ts }, SECOND_US)
    };
    carry_out(&mut world, Kind::Split);
    assert!(matches!(first_outcome(&mut world), Some(Outcome::Committed { .. })));

    let epoch = |world: &World| world.latest_ranges().find(&key(MIDDLE)).epoch;
    let before = epoch(&world);
    assert!(request(&mut world, Kind::Merge));
    assert!(world.wait_for(SECOND_US, is_cancelled));
    assert_eq!(epoch(&world), before, "the range was sealed");

    world.run_for(10 * SECOND_US);
    carry_out(&mut world, Kind::Merge);
    assert_eq!(first_outcome(&mut world), Some(Outcome::Rejected(Rejection::Expired)));
    holds(world);
}

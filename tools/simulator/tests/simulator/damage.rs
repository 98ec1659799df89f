//! Disks that return other bytes than were written, as scripts. `tests/FAULTS.md` lists them.

use palisade_shard::{Compression, TableFormat};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, PeerAddress, Role};

use crate::support::{RANGE, SECOND_US, at, holds, put, value};

/// Returns a cluster under load whose rows are in tables, and not in memory.
fn cold(mode: Mode, scrub_us: u64, think_us: u64) -> World {
    let parameters = Parameters {
        tables: TableFormat {
            table_bytes: 1_500,
            block_bytes: 200,
            inline_bytes: 0,
            merged_runs: 3,
            compression: Compression::None,
        },
        checkpoint_bytes: 2_000,
        memory_bytes: 0,
        scrub_us,
        keys: 200,
        think_us,
        ..Parameters::quiet(7, 3, 1, 1, Some(mode))
    };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(6 * SECOND_US);
    world
}

fn is_damaged(world: &World, at: PeerAddress) -> bool {
    world.views_at(at).any(|view| view.is_damaged())
}

/// Returns a replica with this role.
fn with_role(world: &World, role: Role) -> PeerAddress {
    let has_role = |at: &PeerAddress| world.view(*at, RANGE).unwrap().role() == role;
    (0..3).map(at).find(has_role).expect("all replicas run")
}

/// The rows of every role are damaged, while clients read and write. The rows of the others replace
/// them, and no wrong value is read.
#[test]
#[ignore = "nightly"]
fn damaged_replica_receives_rows_of_others() {
    let roles = [
        (Mode::Raft, Role::Leader),
        (Mode::Raft, Role::Follower),
        (Mode::Chain, Role::Head),
        (Mode::Chain, Role::Middle),
        (Mode::Chain, Role::Tail),
    ];
    // Found by reads, and by a scrub.
    for ((mode, role), scrub_us) in roles.into_iter().zip([u64::MAX, SECOND_US].into_iter().cycle())
    {
        let mut world = cold(mode, scrub_us, 2_000);
        let damaged = with_role(&world, role);
        let node = usize::from(damaged.node.0);
        world.damage_tables(node);
        let found = world.wait_for(5 * SECOND_US, |world| world.damaged_tables(node) > 0);
        assert!(found, "nothing has read the rows of the {role:?}: {:?}", world.verdict());
        let repaired = world.wait_for(10 * SECOND_US, |world| !is_damaged(world, damaged));
        assert!(repaired, "the {role:?} stays damaged: {:?}", world.verdict());
        let is_whole = |world: &World| world.view(damaged, RANGE).is_some_and(|at| at.is_ready());
        assert!(world.wait_for(10 * SECOND_US, is_whole), "the {role:?} does not return");
        world.run_for(10 * SECOND_US);
        // Once for each range.
        assert!(world.damaged_tables(node) <= 2, "the {role:?} was repaired in vain");
        holds(world);
    }
}

/// The slot keeps the table that it had before, whose blocks have checksums of their own.
#[test]
fn lost_or_misdirected_write_is_found_and_repaired() {
    for is_misdirected in [false, true] {
        // With few writes, most tables are read before they are obsolete.
        let mut world = cold(Mode::Raft, SECOND_US, 100_000);
        world.run_for(30 * SECOND_US);
        let is_found = (0..10).any(|_| {
            world.lose_table_write(1, is_misdirected);
            world.wait_for(5 * SECOND_US, |world| world.damaged_tables(1) > 0)
        });
        assert!(is_found, "misdirected: {is_misdirected}: {:?}", world.verdict());
        assert!(world.wait_for(10 * SECOND_US, |world| !is_damaged(world, at(1))));
        world.run_for(3 * SECOND_US);
        holds(world);
    }
}

/// A follower that skipped the entry would lack the write, and serve that once it leads.
#[test]
fn replica_stops_at_an_unreadable_entry_until_another_sends_its_state() {
    let parameters = Parameters { callers: 0, ..Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft)) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let (leader, follower) = (world.await_leader(RANGE), with_role(&world, Role::Follower));
    let state = |world: &World, at| {
        let view = world.view(at, RANGE).unwrap();
        (view.applied_index(), view.digest())
    };
    let before = state(&world, follower);
    world.garble_next_entry(follower.node.0);
    let write = world.put_operation(RANGE, 1);
    world.send(leader, write);
    // Finer than `wait_for`, because the repair is quick.
    let stops = (0..10_000).any(|_| {
        world.run_for(100);
        is_damaged(&world, follower)
    });
    assert!(stops, "the follower has skipped the entry");
    assert_eq!(state(&world, follower), before);
    put(&mut world, 2);
    let agrees = |world: &World| state(world, follower) == state(world, leader);
    assert!(world.wait_for(10 * SECOND_US, |world| agrees(world) && !is_damaged(world, follower)));
    assert_eq!(value(&mut world), Some(2));
}

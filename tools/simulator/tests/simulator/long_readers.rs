//! Old snapshots of ranges that move and merge, in a cluster without a retention.

use palisade_shard::TableFormat;
use palisade_simulator::{Parameters, World};
use palisade_wire::{Commit, Mode, Operation, Protection, ReadKind};

use crate::support::{
    SECOND_US, holds, move_range,
    plans::{Kind, MIDDLE, carry_out, commit, filled, key, parameters, rows, settle},
};

/// Renews a protection at all shards for two seconds, as a client does.
fn renew(world: &mut World, protection: Protection) {
    for _ in 0..2 {
        for to in Vec::from_iter(world.shards().map(|(at, _)| at)) {
            world.send(to, Operation::Protect(protection));
        }
        world.run_for(SECOND_US);
    }
}

#[test]
fn backup_outlives_the_move_of_all_replicas_and_a_merge() {
    for (mode, has_tables) in [(Mode::Raft, false), (Mode::Raft, true), (Mode::Chain, true)] {
        let tables = if has_tables { parameters(mode).tables } else { TableFormat::default() };
        let mut world = filled(Parameters { nodes: 6, shards: 1, tables, ..parameters(mode) });
        let before = rows(&mut world, ReadKind::Latest);
        let at_ts = before[0].version_ts;
        let backup = Protection::Backup { at_ts };
        renew(&mut world, backup);
        commit(&mut world, Commit::new().delete(key(0)).put(key(MIDDLE), "later"));
        // The log of a child begins with a checkpoint, so new replicas need snapshots.
        carry_out(&mut world, Kind::Split);
        settle(&mut world);
        for row in [0, MIDDLE] {
            renew(&mut world, backup);
            let range = world.range_of(&key(row));
            move_range(&mut world, range, &[3, 4, 5], &[]);
        }
        (0..3).for_each(|_| renew(&mut world, backup));
        assert_eq!(rows(&mut world, ReadKind::AsOf(at_ts)), before, "{mode}");
        carry_out(&mut world, Kind::Merge);
        renew(&mut world, backup);
        assert_eq!(rows(&mut world, ReadKind::AsOf(at_ts)), before, "{mode}");
        holds(world);
    }
}

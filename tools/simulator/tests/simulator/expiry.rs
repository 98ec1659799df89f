//! Keys and leases expire as they should, under failovers and splits.

use std::ops::Range;

use palisade_simulator::{Parameters, Trace, simulate};
use palisade_wire::{Commit, Deadline, DeadlineChange, MAX_PIECE_BYTES, Mode, ReadKind};

use crate::support::{
    holds,
    plans::{self, Kind, key},
};

fn check(seeds: Range<u64>) {
    let (mut expired, mut crashes, mut splits) = (0, 0, 0);
    for seed in seeds {
        let summary = simulate(&Parameters::draw_expiry(seed), Trace::Off)
            .unwrap_or_else(|failure| panic!("palisade sim --expiry --seed {seed}: {failure}"));
        assert!(summary.operations > 0 || summary.expired_keys == 0, "seed {seed}");
        expired += summary.expired_keys;
        crashes += summary.crashes;
        splits += summary.plans.splits;
    }
    assert!(expired > 100 && crashes > 0 && splits > 0, "{expired}, {crashes}, {splits}");
}

#[test]
fn keys_and_leases_expire_under_faults() {
    check(0..6);
}

#[test]
#[ignore = "nightly"]
fn keys_and_leases_expire_under_faults_in_many_runs() {
    check(6..300);
}

#[test]
fn split_follows_changes_of_deadlines_or_fails_if_they_exceed_an_entry() {
    for (rows, succeeds) in [(1, true), (3, false)] {
        let mut world = plans::filled(Parameters::quiet(7, 3, 2, 1, Some(Mode::Raft)));
        for row in 0..rows {
            plans::commit(&mut world, Commit::new().put(key(row), vec![row; MAX_PIECE_BYTES]));
        }
        let (before, range) = (plans::rows(&mut world, ReadKind::Latest), world.range_of(&key(0)));
        plans::send(&mut world, Kind::Split);
        let change = DeadlineChange::to(Deadline::After { ttl_us: 3_600_000_000 });
        let changes = (0..rows).fold(Commit::new(), |it, row| it.change_deadline(key(row), change));
        for _ in 0..60 {
            plans::commit(&mut world, changes.clone());
        }
        plans::settle(&mut world);
        assert_eq!(world.latest_ranges().is_retired(range), succeeds);
        assert!(plans::rows(&mut world, ReadKind::Latest) == before);
        holds(world);
    }
}

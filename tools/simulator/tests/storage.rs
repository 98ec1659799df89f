//! One shard under two physical schedules, compared with a model.
#![allow(clippy::print_stdout, reason = "the simulator's panic hook hides messages")]

use palisade_replication::Planted;
use palisade_simulator::{StorageSummary, simulate_storage};

#[test]
fn answers_do_not_depend_on_the_physical_schedule() {
    let mut all = StorageSummary::default();
    for seed in 0..40 {
        let summary = simulate_storage(seed, Planted::default());
        all.add(&summary.inspect_err(|violation| println!("seed {seed}: {violation}")).unwrap());
    }
    println!("{all:?}");
    assert!(all.crashes > 200 && all.past_answers > 2_000 && all.table_bytes > 2 << 20);
}

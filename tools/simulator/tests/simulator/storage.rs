//! One shard under two physical schedules, compared with a model.

use palisade_replication::Planted;
use palisade_simulator::{StorageSummary, simulate_storage};

#[test]
fn answers_do_not_depend_on_the_physical_schedule() {
    let mut all = StorageSummary::default();
    for seed in 0..40 {
        let summary = simulate_storage(seed, Planted::default());
        all.add(&summary.unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    assert!(all.crashes > 200 && all.past_answers > 2_000 && all.table_bytes > 2 << 20, "{all:?}");
}

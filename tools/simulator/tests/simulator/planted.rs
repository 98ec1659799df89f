//! Proves that the simulator's checks can fail: each fault that is planted on purpose violates an
//! invariant, at the seed that is recorded with it.

use std::{num::NonZero, thread};

use palisade_replication::Planted;
use palisade_shard::{StorageFault, TestFault};
use palisade_simulator::{PLANTED_FAULTS, PlantedFault, simulate_storage, simulate_time};
use palisade_timekeeping::TimeFault;

/// Returns why a fault is not caught, or `None` if it is.
fn missed(fault: &PlantedFault) -> Option<String> {
    let PlantedFault { name, seed, .. } = fault;
    match fault.run(*seed) {
        None => Some(format!("{name}: not caught at seed {seed}")),
        Some(failure) if fault.is_caught(&failure) => None,
        Some(failure) => Some(format!("{name}: caught as {}", failure.violation)),
    }
}

#[test]
#[ignore = "the step `planted` of the gate"]
fn planted_faults_are_detected_at_recorded_seeds() {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let part = |first: usize| {
        let faults = PLANTED_FAULTS.iter().skip(first).step_by(threads);
        faults.filter_map(missed).collect::<Vec<_>>()
    };
    let all_missed: Vec<_> = thread::scope(|scope| {
        let parts: Vec<_> = (0..threads).map(|first| scope.spawn(move || part(first))).collect();
        parts.into_iter().flat_map(|part| part.join().expect("runs catch panics")).collect()
    });
    assert!(
        all_missed.is_empty(),
        "run `palisade sim --planted all` for new seeds: {all_missed:#?}"
    );
}

/// Each invariant of the storage has a fault that violates it: see `docs/design/tables.md`.
#[test]
#[ignore = "the step `planted` of the gate"]
fn planted_faults_of_the_storage_are_detected() {
    let (answers, tables) = ("answers do not depend", "the tables that a log names");
    let faults = [
        (TestFault::Storage(StorageFault::ForgetChanges), answers),
        (TestFault::Storage(StorageFault::SwapRuns), tables),
        (TestFault::Storage(StorageFault::NameUnsyncedTables), tables),
        (TestFault::Storage(StorageFault::ReuseNamedSlots), tables),
        (TestFault::Storage(StorageFault::ForgetWatermark), answers),
        (TestFault::EndlessFlush, "a turn writes few tables"),
        (TestFault::Storage(StorageFault::ReadTablesEarly), ""),
        (TestFault::Storage(StorageFault::MissingIsAbsent), answers),
        (TestFault::Storage(StorageFault::ReadObsoleteRows), answers),
        (TestFault::Storage(StorageFault::IgnoreDeletedRows), answers),
        (TestFault::Storage(StorageFault::IgnoreDeletedSpans), answers),
        (TestFault::Storage(StorageFault::MergeDropsDeletes), answers),
        (TestFault::Storage(StorageFault::MergeKeepsObsolete), ""),
        (TestFault::Storage(StorageFault::ForgetOpenSegment), answers),
        (TestFault::Storage(StorageFault::IgnorePastSpans), answers),
        (TestFault::Storage(StorageFault::SpillWithoutChanges), answers),
        (TestFault::Storage(StorageFault::SpillWithoutSpans), answers),
    ];
    let is_missed = |(fault, invariant): &(TestFault, &str)| {
        let mut found =
            (0..1_000).filter_map(|seed| simulate_storage(seed, Planted::new(*fault)).err());
        !found.any(|violation| violation.invariant.contains(invariant))
    };
    let missed: Vec<_> = faults.into_iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "missed: {missed:?}");
}

#[test]
#[ignore = "the step `planted` of the gate"]
fn planted_faults_of_the_clocks_break_the_order_of_readings() {
    let faults = [
        TimeFault::IgnoreDrift,
        TimeFault::JumpAtTakeover,
        TimeFault::IgnoreRoundTrip,
        TimeFault::IgnoreCeilings,
        TimeFault::SingleCeiling,
        TimeFault::IgnoreVoters,
        TimeFault::KeepUnconfirmed,
        TimeFault::ConfirmByPeers,
        TimeFault::IgnoreSuspension,
        TimeFault::IgnoreWitnesses,
        TimeFault::IgnoreHorizon,
        TimeFault::LeaveUtcEarly,
    ];
    let is_missed = |fault: &TimeFault| {
        let mut found =
            (0..2_000).filter_map(|seed| simulate_time(seed, Planted::new(*fault)).err());
        !found.any(|violation| violation.invariant == "readings of clocks are ordered")
    };
    let missed: Vec<_> = faults.into_iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "missed: {missed:?}");
}

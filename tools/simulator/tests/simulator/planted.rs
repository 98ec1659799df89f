//! Proves that the simulator's checks can fail: each fault that is planted on purpose violates an
//! invariant at some seed.

use std::{num::NonZero, thread};

use palisade_replication::Planted;
use palisade_shard::{StorageFault, TestFault};
use palisade_simulator::{
    MAX_SEEDS, PLANTED_FAULTS, PlantedFault, simulate_storage, simulate_time,
};
use palisade_timekeeping::TimeFault;

/// A recorded seed only shortens the search. It can't be required, because any change of the
/// requests that a statement of SQL sends turns that seed into another run.
#[test]
#[ignore = "the step `planted` of the gate"]
fn planted_faults_are_detected() {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let missed_in_part = |first: usize| {
        let faults = PLANTED_FAULTS.iter().skip(first).step_by(threads);
        faults.filter(|fault| !is_detected(fault)).map(|fault| fault.name).collect::<Vec<_>>()
    };
    let missed: Vec<_> = thread::scope(|scope| {
        let parts: Vec<_> =
            (0..threads).map(|first| scope.spawn(move || missed_in_part(first))).collect();
        parts.into_iter().flat_map(|part| part.join().expect("runs catch panics")).collect()
    });
    assert!(missed.is_empty(), "not caught within {MAX_SEEDS} seeds: {missed:?}");
}

#[expect(clippy::print_stdout, reason = "a developer records the seed")]
fn is_detected(fault: &PlantedFault) -> bool {
    let Some((seed, _)) = fault.search() else { return false };
    if seed != fault.seed {
        println!("{}: record seed {seed} in place of {}, to save time", fault.name, fault.seed);
    }
    true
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

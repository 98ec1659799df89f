//! The faults that the checks of a run must catch, each with a seed that does.
//!
//! A change of the simulator, of the shard or of SQL may turn a seed into another run. The tests
//! then search for another one, and so does `palisade sim --planted all` of a build with the
//! feature `planted-faults`.

use std::{
    num::NonZero,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
};

use palisade_control::PlannerFault;
use palisade_replication::{Planted, ProtocolFault};
use palisade_router::{ReaperFault, RouterFault};
use palisade_shard::{Compression, StorageFault, TableFormat, TestFault, TxnFault};
use palisade_sql::Fault as SqlFault;
use palisade_wire::{ClusterVersion, Mode};

use crate::{
    CommitMix, Failure, FaultKind, Parameters, SqlRole, Trace, parameters::NEVER_COMPARE, simulate,
};

/// Every planted fault must be caught within this many seeds.
pub const MAX_SEEDS: u64 = 2_000;

/// A fault that is planted in a run, to prove that a check can fail.
#[derive(Clone, Copy, Debug)]
pub struct PlantedFault {
    /// Names the fault.
    pub name: &'static str,
    /// Part of the name of the invariant that must be violated; empty for any.
    pub invariant: &'static str,
    /// A seed whose run violates the invariant.
    pub seed: u64,
    plant: fn(&mut Parameters),
}

impl PlantedFault {
    /// Returns true if a failure violates the invariant.
    pub fn is_caught(&self, failure: &Failure) -> bool {
        failure.violation.invariant.contains(self.invariant)
    }

    /// Runs a seed with the fault. Returns the failure, or `None` if the run passes all checks.
    pub fn run(&self, seed: u64) -> Option<Box<Failure>> {
        let mut parameters = Parameters::draw_small(seed);
        (parameters.compare_entries, parameters.history_us) = (NEVER_COMPARE, 0);
        parameters.first_version = ClusterVersion::NEWEST;
        (parameters.restores_copy, parameters.commit_mix.speculates) = (false, false);
        (self.plant)(&mut parameters);
        // A violation of progress would prove nothing about the other checks.
        parameters.checks_progress = false;
        simulate(&parameters, Trace::Off).err()
    }

    /// Returns a seed that violates the invariant, with its failure: the recorded one if that still
    /// does, else the first, or `None` if none of [`MAX_SEEDS`] does.
    pub fn search(&self) -> Option<(u64, Box<Failure>)> {
        if let Some(failure) = self.run(self.seed).filter(|failure| self.is_caught(failure)) {
            return Some((self.seed, failure));
        }
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        let first_caught = AtomicU64::new(MAX_SEEDS);
        let search = |from: usize| {
            let seeds = (from as u64..MAX_SEEDS).step_by(threads);
            let mut earlier = seeds.take_while(|seed| *seed < first_caught.load(Relaxed));
            earlier.find_map(|seed| {
                let failure = self.run(seed).filter(|failure| self.is_caught(failure))?;
                first_caught.fetch_min(seed, Relaxed);
                Some((seed, failure))
            })
        };
        thread::scope(|scope| {
            let threads: Vec<_> =
                (0..threads).map(|from| scope.spawn(move || search(from))).collect();
            let found =
                threads.into_iter().filter_map(|thread| thread.join().expect("runs catch panics"));
            found.min_by_key(|(seed, _)| *seed)
        })
    }
}

/// Part of the name of the invariant `external_consistency`.
const ORDER: &str = "commits are ordered";

const LEASES: &str = "a lease excludes later leaders";
const SQL_ORDER: &str = "SQL has a strictly serial order";
const KEPT_LOCKS: &str = "a lock that a client has seen is kept";
const TRANSACTIONS: &str = "transactions are strictly";

fn protocol(parameters: &mut Parameters, fault: ProtocolFault) {
    plant(parameters, TestFault::Protocol(fault));
}

fn reaper(parameters: &mut Parameters, fault: ReaperFault) {
    *parameters = Parameters::draw_expiry(parameters.seed);
    parameters.reaper_fault = Planted::new(fault);
}

fn sql(parameters: &mut Parameters, fault: SqlFault) {
    *parameters = Parameters::draw_sql(parameters.seed);
    parameters.sql_fault = Planted::new(fault);
}

/// Draws a short run of SQL without faults, whose sessions have only these roles. A fault that
/// needs two sessions to meet begins with this: among all roles, that may take 200 seeds.
fn draw_roles(parameters: &mut Parameters, roles: &[&[SqlRole]]) {
    *parameters = Parameters {
        sql_roles: roles.concat(),
        faults: Vec::new(),
        fault_us: 3_000_000,
        think_us: 10_000,
        ..Parameters::draw_sql(parameters.seed)
    };
}

fn focused_sql(parameters: &mut Parameters, fault: SqlFault, roles: &[&[SqlRole]]) {
    draw_roles(parameters, roles);
    parameters.sql_fault = Planted::new(fault);
}

fn lists(parameters: &mut Parameters, fault: SqlFault) {
    focused_sql(parameters, fault, &[&[SqlRole::Lists; 6]]);
}

fn planned_sql(parameters: &mut Parameters, fault: SqlFault) {
    *parameters = Parameters::draw_planned_sql(parameters.seed);
    parameters.sql_fault = Planted::new(fault);
}

fn deadlines(parameters: &mut Parameters, fault: TestFault) {
    *parameters = Parameters::draw_expiry(parameters.seed);
    parameters.planted = Planted::new(fault);
}

fn plant(parameters: &mut Parameters, fault: TestFault) {
    parameters.planted = Planted::new(fault);
    parameters.tables.compression = Compression::None;
}

/// Plants a fault in three nodes that suffer only these faults, twice a second. A fault that needs
/// a rare order of events begins with this: most drawn parameters make that order rarer.
fn focused(
    parameters: &mut Parameters,
    fault: TestFault,
    only: Option<Mode>,
    faults: &[FaultKind],
) {
    *parameters = Parameters {
        faults: faults.to_vec(),
        fault_us: 20_000_000,
        fault_interval_us: 500_000,
        fault_length_us: 300_000,
        ..Parameters::quiet(parameters.seed, 3, 1, 1, only)
    };
    plant(parameters, fault);
}

/// Plants a fault in chains whose members are removed while they run, and return.
fn removals(parameters: &mut Parameters, fault: ProtocolFault) {
    protocol(parameters, fault);
    parameters.nodes = 3;
    parameters.only = Some(Mode::Chain);
    parameters.faults =
        vec![FaultKind::Crash, FaultKind::Partition, FaultKind::OneWay, FaultKind::Operator];
    parameters.operator_interval_us = 1_000_000;
}

/// Plants a fault in ranges that often change their replication mode.
fn switches(parameters: &mut Parameters, fault: TestFault) {
    plant(parameters, fault);
    parameters.nodes = 3;
    parameters.faults = vec![FaultKind::Pause, FaultKind::Partition, FaultKind::Operator];
    parameters.operator_interval_us = 200_000;
}

/// Plants a fault in a run whose ranges split and merge, with few other faults to cancel that.
fn plans(parameters: &mut Parameters, fault: TestFault, faults: &[FaultKind]) {
    plant(parameters, fault);
    parameters.faults = [faults, &[FaultKind::Pause]].concat();
    (parameters.splits, parameters.shards, parameters.transaction_percent) = (true, 2, 50);
}

/// Plants a fault in clients whose connections often break while ranges split and merge.
fn retries(parameters: &mut Parameters, fault: RouterFault) {
    *parameters = Parameters {
        router_fault: Planted::new(fault),
        splits: true,
        faults: vec![FaultKind::CutClients],
        fault_us: 10_000_000,
        fault_interval_us: 300_000,
        fault_length_us: 300_000,
        duplication: 500,
        delay_tail_us: 3_000,
        callers: 12,
        think_us: 5_000,
        ..Parameters::quiet(parameters.seed, 3, 2, 1, None)
    };
}

/// Plants a fault in ranges whose leaders change amid staged and one-shot commits on few cells.
fn commits(parameters: &mut Parameters, fault: TestFault, staged_percent: u32) {
    focused(
        parameters,
        fault,
        None,
        &[FaultKind::Crash, FaultKind::Operator, FaultKind::CutClients],
    );
    parameters.commit_mix =
        CommitMix { staged_percent, one_shot_percent: 80 - staged_percent, ..CommitMix::default() };
    (parameters.fault_us, parameters.operator_interval_us) = (5_000_000, 200_000);
    (parameters.callers, parameters.think_us, parameters.sync_us) = (8, 5_000, 3_000);
    (parameters.transaction_percent, parameters.snapshot_percent) = (60, 70);
}

/// Plants a fault in ranges whose transactions rely on read leases.
fn read_leases(parameters: &mut Parameters, fault: TestFault, faults: &[FaultKind]) {
    focused(parameters, fault, None, faults);
    (parameters.commit_mix.leased_percent, parameters.transaction_percent) = (80, 60);
    (parameters.fault_us, parameters.callers, parameters.think_us) = (10_000_000, 12, 50_000);
}

/// Plants a fault in shards that read most rows from tables.
fn cold_tables(parameters: &mut Parameters, fault: TestFault) {
    tables(parameters, fault);
    parameters.memory_bytes = 0;
}

/// Plants a fault in shards whose rows are on disks that damage them.
fn damaged_tables(parameters: &mut Parameters, fault: TestFault) {
    cold_tables(parameters, fault);
    (parameters.nodes, parameters.scrub_us) = (3, 500_000);
    parameters.faults = vec![FaultKind::BitFlip, FaultKind::Pause];
}

/// Plants a fault in shards that crash often and write many small tables.
fn tables(parameters: &mut Parameters, fault: TestFault) {
    plant(parameters, fault);
    parameters.faults = vec![FaultKind::Crash];
    parameters.tables = TableFormat {
        table_bytes: 1_500,
        block_bytes: 200,
        inline_bytes: 0,
        merged_runs: 3,
        compression: Compression::None,
    };
    parameters.checkpoint_bytes = 2_000;
}

const fn fault(
    name: &'static str,
    invariant: &'static str,
    seed: u64,
    plant: fn(&mut Parameters),
) -> PlantedFault {
    PlantedFault { name, invariant, seed, plant }
}

/// All faults that the checks must catch.
pub const PLANTED_FAULTS: &[PlantedFault] = &[
    fault("count-learners", "", 20, |p| protocol(p, ProtocolFault::CountLearners)),
    // A voter must crash between its vote and its sync, and return within the same term.
    fault("unsynced-vote", "", 1, |p| {
        let faults = [FaultKind::Crash, FaultKind::Silence, FaultKind::OneWay];
        focused(p, TestFault::Protocol(ProtocolFault::UnsyncedVote), Some(Mode::Raft), &faults);
        (p.sync_us, p.fault_interval_us, p.fault_length_us) = (100_000, 200_000, 50_000);
    }),
    fault("unsynced-confirmation", "", 0, |p| protocol(p, ProtocolFault::UnsyncedConfirmation)),
    fault("commit-by-counting", "", 1, |p| protocol(p, ProtocolFault::CommitByCounting)),
    fault("endless-lease", "", 2, |p| protocol(p, ProtocolFault::EndlessLease)),
    fault("break-promises", "", 1, |p| protocol(p, ProtocolFault::BreakPromises)),
    fault("early-reads", "", 18, |p| protocol(p, ProtocolFault::EarlyReads)),
    // Only groups that grow or shrink replace several voters at once.
    fault("no-joint-consensus", "", 9, |p| {
        protocol(p, ProtocolFault::NoJointConsensus);
        p.nodes = 5;
        p.only = Some(Mode::Raft);
        p.faults = vec![FaultKind::Partition, FaultKind::Pause, FaultKind::Operator];
        p.operator_interval_us = 300_000;
    }),
    fault("incomplete-leader", "", 2, |p| protocol(p, ProtocolFault::IncompleteLeader)),
    fault("eager-tail", "", 2, |p| protocol(p, ProtocolFault::EagerTail)),
    fault("hasty-epoch", "", 3, |p| removals(p, ProtocolFault::HastyEpoch)),
    fault("any-epoch", "", 25, |p| removals(p, ProtocolFault::AnyEpoch)),
    fault("endless-lease-of-chain", "", 2, |p| removals(p, ProtocolFault::EndlessLease)),
    fault("unfed-tail", "", 198, |p| removals(p, ProtocolFault::UnfedTail)),
    fault("hasty-tail", "", 56, |p| removals(p, ProtocolFault::HastyTail)),
    // A leader with a longer timing outlasts a silence in which its followers begin pre-votes. Lost
    // heartbeats let one of them renew its promise before the other.
    fault("stand-unlooked", LEASES, 49, |p| {
        let fault = TestFault::Protocol(ProtocolFault::StandUnlooked);
        focused(p, fault, Some(Mode::Raft), &[FaultKind::Silence]);
        (p.ranges_per_mode, p.callers, p.think_us) = (6, 1, 3_000_000);
        (p.fault_us, p.fault_interval_us) = (120_000_000, 1_000_000);
        (p.has_uneven_timing, p.loss, p.delay_us) = (true, 2_000, 15_000);
    }),
    fault("forget-votes", "", 2, |p| plant(p, TestFault::ForgetVotes)),
    fault("forget-outcomes", "", 29, |p| plant(p, TestFault::ForgetOutcomes)),
    // The node that loses its logs must hold what another one missed.
    fault("trust-empty-log", "", 34, |p| {
        plant(p, TestFault::TrustEmptyLog);
        p.nodes = 3;
        p.faults = vec![FaultKind::Wipe, FaultKind::Partition];
    }),
    fault("trust-older-log", "an older copy takes no part", 0, |p| {
        plant(p, TestFault::TrustOlderLog);
        (p.nodes, p.joins, p.begins_alone, p.restores_copy) = (3, false, false, true);
        p.faults = Vec::new();
    }),
    fault("stale-reads", "", 0, |p| plant(p, TestFault::StaleReads)),
    fault("forget-on-restart", "", 1, |p| plant(p, TestFault::ForgetOnRestart { entries: 1 })),
    // Snapshot reads detect a short commit wait too, under the name of another invariant.
    fault("no-commit-wait", ORDER, 1, |p| {
        plant(p, TestFault::NoCommitWait);
        p.snapshot_percent = 0;
    }),
    // Half of the wait would be enough only if clocks were right to within half of their bound.
    fault("half-commit-wait", ORDER, 21, |p| {
        plant(p, TestFault::HalfCommitWait);
        p.snapshot_percent = 0;
    }),
    fault("ignore-conditions", "commits of several keys", 5, |p| {
        plant(p, TestFault::IgnoreConditions);
    }),
    fault("ignore-locks", TRANSACTIONS, 3, |p| plant(p, TestFault::Txn(TxnFault::IgnoreLocks))),
    fault("unlocked-spans", TRANSACTIONS, 1, |p| plant(p, TestFault::Txn(TxnFault::UnlockedSpans))),
    fault("trust-lost-locks", TRANSACTIONS, 2, |p| plant(p, TestFault::TrustLostLocks)),
    fault("early-locked-reads", TRANSACTIONS, 2, |p| plant(p, TestFault::EarlyLockedReads)),
    // A leader loses a commit whose value it has returned.
    fault("unmarked-speculation", TRANSACTIONS, 50, |p| {
        let faults = [FaultKind::Crash, FaultKind::Partition];
        focused(p, TestFault::UnmarkedSpeculation, Some(Mode::Raft), &faults);
        (p.commit_mix.speculates, p.sync_us, p.fault_length_us) = (true, 5_000, 1_000_000);
        (p.transaction_percent, p.callers, p.think_us, p.cells) = (100, 8, 2_000, 2);
    }),
    fault("hasty-snapshots", TRANSACTIONS, 5, |p| plant(p, TestFault::HastySnapshots)),
    fault("eager-safe-time", TRANSACTIONS, 5, |p| plant(p, TestFault::EagerSafeTime)),
    fault("forget-prepared", "", 2, |p| plant(p, TestFault::ForgetPrepared)),
    fault("ignore-prepared", TRANSACTIONS, 5, |p| plant(p, TestFault::IgnorePrepared)),
    fault("guess-aborts", TRANSACTIONS, 2, |p| plant(p, TestFault::Txn(TxnFault::GuessAborts))),
    // A coordinator crashes after it has acknowledged a commit, before its decision is durable.
    fault("abort-prepared", TRANSACTIONS, 4, |p| {
        focused(p, TestFault::Txn(TxnFault::AbortPrepared), Some(Mode::Raft), &[FaultKind::Crash]);
        (p.ranges_per_mode, p.sync_us) = (2, 5_000);
        (p.transaction_percent, p.callers, p.think_us) = (90, 8, 2_000);
    }),
    fault("eager-votes", TRANSACTIONS, 190, |p| plant(p, TestFault::Txn(TxnFault::EagerVotes))),
    fault("skip-participant", "", 2, |p| plant(p, TestFault::Txn(TxnFault::SkipParticipant))),
    fault("forget-decisions", "", 98, |p| plant(p, TestFault::Txn(TxnFault::ForgetDecisions))),
    // A chain with a prepared part changes its epoch while another part is delayed.
    fault("forget-read-locks", "", 19, |p| {
        let faults = [FaultKind::OneWay, FaultKind::CutClients];
        focused(p, TestFault::Txn(TxnFault::ForgetReadLocks), Some(Mode::Chain), &faults);
        (p.nodes, p.ranges_per_mode, p.delay_us) = (5, 3, 10_000);
        (p.fault_us, p.fault_length_us) = (40_000_000, 700_000);
        (p.clients, p.callers, p.think_us, p.timeout_us) = (8, 24, 2_000, 8_000_000);
        (p.transaction_percent, p.cells) = (100, 1);
    }),
    // Clocks differ by more than a message takes, and by less than a promise reaches.
    fault("low-releases", TRANSACTIONS, 0, |p| {
        focused(p, TestFault::Txn(TxnFault::LowReleases), Some(Mode::Raft), &[]);
        (p.fault_us, p.clock_bound_us) = (5_000_000, 4_000);
        (p.transaction_percent, p.callers, p.think_us, p.cells) = (80, 8, 2_000, 2);
    }),
    fault("ignore-failed-parts", "", 0, |p| {
        commits(p, TestFault::Txn(TxnFault::IgnoreFailedParts), 0);
    }),
    fault("decide-alone", "", 0, |p| commits(p, TestFault::Txn(TxnFault::DecideAlone), 0)),
    fault("unlocked-last-part", "", 0, |p| {
        commits(p, TestFault::Txn(TxnFault::UnlockedLastPart), 0);
    }),
    fault("unchecked-last-part", "", 0, |p| commits(p, TestFault::UncheckedLastPart, 0)),
    fault("forget-condition-locks", TRANSACTIONS, 106, |p| {
        commits(p, TestFault::Txn(TxnFault::ForgetConditionLocks), 0);
    }),
    fault("unlocked-stages", "", 0, |p| commits(p, TestFault::Txn(TxnFault::UnlockedStages), 70)),
    fault("forget-staged-locks", "", 2, |p| {
        commits(p, TestFault::Txn(TxnFault::ForgetStagedLocks), 70);
    }),
    fault("release-before-install", "", 0, |p| {
        commits(p, TestFault::Txn(TxnFault::ReleaseBeforeInstall), 70);
    }),
    fault("read-half-installed", TRANSACTIONS, 1, |p| commits(p, TestFault::ReadHalfInstalled, 70)),
    fault("early-outlines", "commits have the forms", 0, |p| {
        commits(p, TestFault::EarlyOutlines, 70);
        p.first_version = ClusterVersion::RECORDED_VERSIONS;
    }),
    fault("abandon-installs", "", 5, |p| commits(p, TestFault::Txn(TxnFault::AbandonInstalls), 70)),
    fault("ignore-read-leases", TRANSACTIONS, 0, |p| {
        read_leases(p, TestFault::IgnoreReadLeases, &[]);
    }),
    fault("forget-read-leases", TRANSACTIONS, 0, |p| {
        read_leases(p, TestFault::ForgetReadLeases, &[FaultKind::Crash]);
    }),
    fault("succeed-without-read-leases", TRANSACTIONS, 0, |p| {
        read_leases(p, TestFault::SucceedWithoutReadLeases, &[]);
        (p.splits, p.shards) = (true, 2);
    }),
    fault("locked-commit-after-read-lease", TRANSACTIONS, 0, |p| {
        read_leases(p, TestFault::Txn(TxnFault::CommitAfterDeadline), &[]);
    }),
    fault("late-unlocked-commits", TRANSACTIONS, 0, |p| {
        read_leases(p, TestFault::LateUnlockedCommits, &[]);
    }),
    fault("release-prepared", "", 5, |p| plant(p, TestFault::Txn(TxnFault::ReleasePrepared))),
    fault("floors-without-clock", "", 2, |p| {
        plant(p, TestFault::Txn(TxnFault::PrepareWithoutClock));
    }),
    fault("low-decisions", "", 2, |p| plant(p, TestFault::LowDecisions)),
    fault("answer-floor", "", 0, |p| plant(p, TestFault::Txn(TxnFault::AnswerPrepareTs))),
    fault("ignore-pending-writes-raft", "", 2, |p| {
        plant(p, TestFault::IgnorePendingWrites);
        p.only = Some(Mode::Raft);
    }),
    fault("ignore-pending-writes-chain", "", 0, |p| {
        plant(p, TestFault::IgnorePendingWrites);
        p.only = Some(Mode::Chain);
    }),
    fault("early-immediate-reads", "", 0, |p| plant(p, TestFault::EarlyImmediateReads)),
    fault("ignore-dirty-keys", "", 7, |p| {
        plant(p, TestFault::IgnoreDirtyKeys);
        p.only = Some(Mode::Chain);
    }),
    // All nodes replay the changes of the range map, so no peer sends the latest one first.
    fault("revive-replicas", "", 5, |p| {
        let faults = [FaultKind::PowerLoss, FaultKind::Operator];
        focused(p, TestFault::ReviveReplicas, Some(Mode::Chain), &faults);
        (p.fault_us, p.fault_interval_us, p.operator_interval_us) = (40_000_000, 400_000, 100_000);
        (p.max_message_bytes, p.delay_us, p.think_us) = (1, 5_000, 200_000);
    }),
    fault("forget-departures", "", 65, |p| {
        plant(p, TestFault::ForgetDepartures);
        p.only = Some(Mode::Raft);
        p.faults = vec![FaultKind::Pause, FaultKind::Partition, FaultKind::Operator];
        p.operator_interval_us = 300_000;
        p.max_message_bytes = 1;
    }),
    fault("sealed-reads", "", 106, |p| {
        switches(p, TestFault::Protocol(ProtocolFault::SealedReads));
    }),
    fault("eager-founders", "", 0, |p| {
        switches(p, TestFault::Protocol(ProtocolFault::EagerFounders));
    }),
    fault("switch-without-prepared", "", 5, |p| switches(p, TestFault::SwitchWithoutPrepared)),
    fault("switch-without-outcomes", "", 2, |p| switches(p, TestFault::SwitchWithoutOutcomes)),
    fault("pending-child-misses-write", "", 0, |p| {
        plans(p, TestFault::PendingChildMissesWrite, &[]);
    }),
    fault("merge-streamed-batches", "", 2, |p| {
        plans(p, TestFault::MergeStreamedBatches, &[]);
        (p.transaction_percent, p.read_percent, p.callers, p.think_us) = (0, 20, 16, 1_000);
    }),
    fault("succeed-without-outcomes", "", 2, |p| {
        plans(p, TestFault::SucceedWithoutOutcomes, &[FaultKind::CutClients]);
    }),
    fault("retire-prepared", "", 2, |p| plans(p, TestFault::RetirePrepared, &[])),
    fault("unsynced-pending-child", "pending children are durable", 1, |p| {
        plans(p, TestFault::UnsyncedPendingChild, &[FaultKind::SlowDisk]);
    }),
    fault("revive-retired", "a retired replica", 1, |p| {
        plans(p, TestFault::ReviveRetired, &[FaultKind::Crash]);
    }),
    fault("early-founder", "at most one range", 1, |p| plans(p, TestFault::EarlyFounder, &[])),
    fault("equal-thresholds", "comes to rest", 380, |p| {
        *p = Parameters { faults: vec![FaultKind::Pause], ..Parameters::draw_plain_splits(p.seed) };
        plant(p, TestFault::Planner(PlannerFault::EqualThresholds));
    }),
    fault("lower-seal", "children continue", 0, |p| plans(p, TestFault::LowerSeal, &[])),
    fault("cut-retries-again", "", 0, |p| retries(p, RouterFault::CutRetriesAgain)),
    fault("settle-inherited", "", 0, |p| retries(p, RouterFault::SettleInherited)),
    fault("drop-retired-tokens", TRANSACTIONS, 7, |p| {
        retries(p, RouterFault::DropRetiredTokens);
        p.transaction_percent = 90;
    }),
    fault("no-resumption", "a healed cluster", 0, |p| {
        plans(p, TestFault::NoResumption, &[FaultKind::Crash]);
    }),
    fault("name-unsynced-tables", "", 0, |p| {
        tables(p, TestFault::Storage(StorageFault::NameUnsyncedTables));
    }),
    fault("reuse-named-slots", "", 2, |p| {
        tables(p, TestFault::Storage(StorageFault::ReuseNamedSlots));
    }),
    fault("read-obsolete-rows", "", 2, |p| {
        tables(p, TestFault::Storage(StorageFault::ReadObsoleteRows));
    }),
    fault("ignore-deleted-rows", "", 2, |p| {
        tables(p, TestFault::Storage(StorageFault::IgnoreDeletedRows));
    }),
    fault("ignore-deleted-spans", "", 28, |p| {
        tables(p, TestFault::Storage(StorageFault::IgnoreDeletedSpans));
    }),
    fault("forget-changes", "", 2, |p| tables(p, TestFault::Storage(StorageFault::ForgetChanges))),
    fault("read-tables-early", "", 0, |p| {
        cold_tables(p, TestFault::Storage(StorageFault::ReadTablesEarly));
    }),
    fault("use-replaced-tables", "", 2, |p| {
        cold_tables(p, TestFault::Storage(StorageFault::UseReplacedTables));
        p.slow_tables = true;
    }),
    // Rows are rarely overwritten, and no scrub finds the damage before a read does.
    fault("trust-damaged-tables", "", 16, |p| {
        focused(p, TestFault::Storage(StorageFault::TrustDamagedTables), None, &[]);
        cold_tables(p, TestFault::Storage(StorageFault::TrustDamagedTables));
        (p.faults, p.fault_interval_us) =
            (vec![FaultKind::BitFlip, FaultKind::PowerLoss], 2_000_000);
        (p.callers, p.keys, p.value_bytes, p.read_percent) = (4, 300, 300, 90);
        (p.transaction_percent, p.snapshot_percent, p.pair_percent) = (0, 0, 0);
    }),
    fault("install-older-state", "", 2, |p| damaged_tables(p, TestFault::InstallOlderState)),
    // Reads go far back, at replicas that restart and receive snapshots.
    fault("forget-open-segment", "", 2, |p| {
        tables(p, TestFault::Storage(StorageFault::ForgetOpenSegment));
        (p.history_us, p.tables.inline_bytes, p.snapshot_percent) = (200_000_000, 1_000, 50);
    }),
    fault("whole-watches", "watches return", 5, |p| plant(p, TestFault::WholeWatches)),
    fault("watch-no-late-writes", "watches return", 5, |p| {
        plant(p, TestFault::Storage(StorageFault::WatchNoLateWrites));
    }),
    fault("other-state", "replicas hold the same data", 1, |p| {
        plant(p, TestFault::OtherState);
        (p.nodes, p.compare_entries) = (3, 16);
    }),
    fault("other-state-at-oldest-version", "replicas hold the same data", 1, |p| {
        plant(p, TestFault::OtherState);
        (p.nodes, p.compare_entries, p.first_version) = (3, 16, ClusterVersion::OLDEST);
    }),
    fault("finalize-early", "older programs never", 0, |p| {
        plant(p, TestFault::FinalizeEarly);
        (p.nodes, p.first_version) = (3, ClusterVersion::OLDEST);
    }),
    fault("early-batches", "commits have the forms", 2, |p| {
        plant(p, TestFault::EarlyBatches);
        p.first_version = ClusterVersion::RECORDED_VERSIONS;
    }),
    fault("early-bundles", "commits have the forms", 0, |p| {
        focused(p, TestFault::EarlyBundles, None, &[]);
        (p.transaction_percent, p.callers, p.think_us) = (90, 8, 2_000);
        p.first_version = ClusterVersion::RECORDED_VERSIONS;
    }),
    fault("inherit-one-of-batch", "", 30, |p| {
        focused(p, TestFault::InheritOneOfBatch, Some(Mode::Raft), &[FaultKind::Crash]);
        (p.ranges_per_mode, p.sync_us, p.turn_us) = (2, 5_000, 2_000);
        (p.transaction_percent, p.callers, p.think_us) = (90, 16, 2_000);
    }),
    fault("leases-without-grace", "renewed survives", 17, |p| reaper(p, ReaperFault::NoGrace)),
    fault("expire-any-version", "a later write", 0, |p| reaper(p, ReaperFault::NoVersionCondition)),
    fault("expire-early", "before its deadline", 0, |p| reaper(p, ReaperFault::EarlyDeadline)),
    fault("reap-without-scan", "expires in the end", 0, |p| reaper(p, ReaperFault::NoScan)),
    fault("lease-key-by-key", "deleted together", 0, |p| reaper(p, ReaperFault::KeyByKey)),
    fault("no-migration", "sees each expiry", 2, |p| reaper(p, ReaperFault::NoMigration)),
    fault("read-expired-rows", "", 0, |p| deadlines(p, TestFault::ReadExpiredRows)),
    fault("commit-after-deadline", "reads expire", 0, |p| {
        deadlines(p, TestFault::Txn(TxnFault::CommitAfterDeadline));
    }),
    fault("ignore-voted-deadlines", "reads expire", 3, |p| {
        deadlines(p, TestFault::Txn(TxnFault::IgnoreVotedDeadlines));
    }),
    fault("sql-guard-checked-early", "", 7, |p| sql(p, SqlFault::GuardCheckedEarly)),
    fault("sql-ignored-settings", SQL_ORDER, 4, |p| lists(p, SqlFault::IgnoredSettings)),
    fault("sql-unfenced-commit", "advisory lock", 16, |p| {
        sql(p, SqlFault::UnfencedCommit);
        // The holder must be cut off for longer than its lease, without a crash.
        (p.fault_us, p.think_us, p.faults) = (28_000_000, 200_000, Vec::new());
    }),
    fault("sql-unchecked-guard", "each index", 1, |p| sql(p, SqlFault::UncheckedGuard)),
    fault("sql-ignored-digest", SQL_ORDER, 4, |p| lists(p, SqlFault::IgnoredDigest)),
    fault("sql-write-without-replay", SQL_ORDER, 3, |p| lists(p, SqlFault::WriteWithoutReplay)),
    fault("sql-unchecked-program", SQL_ORDER, 42, |p| lists(p, SqlFault::UncheckedProgram)),
    fault("sql-unchecked-parent", "constraints", 1, |p| sql(p, SqlFault::UncheckedParent)),
    fault("sql-unlocked-build", "", 121, |p| {
        focused_sql(p, SqlFault::UnlockedBuild, &[&[SqlRole::Schema], &[SqlRole::Lists; 6]]);
    }),
    fault("sql-repeated-commit", SQL_ORDER, 10, |p| lists(p, SqlFault::RepeatedCommit)),
    fault("sql-ignored-change", SQL_ORDER, 3, |p| lists(p, SqlFault::IgnoredChange)),
    fault("sql-reused-snapshot", SQL_ORDER, 3, |p| lists(p, SqlFault::ReusedSnapshot)),
    fault("sql-unlocked-check", "constraints", 3, |p| {
        focused_sql(p, SqlFault::UnlockedCheck, &[&[SqlRole::Families; 8]]);
    }),
    fault("sql-unchecked-merge", "each name has one", 4, |p| sql(p, SqlFault::UncheckedMerge)),
    fault("sql-ended-lease", "each index", 18, |p| {
        draw_roles(p, &[&[SqlRole::Schema], &[SqlRole::Busy; 3]]);
        plant(p, TestFault::EndLeaseAtRecall);
    }),
    fault("sql-unlocked-items", "", 2, |p| {
        *p = Parameters::draw_sql(p.seed);
        plant(p, TestFault::UnlockedItems);
    }),
    fault("sql-wounded-sessions", KEPT_LOCKS, 0, |p| planned_sql(p, SqlFault::WoundedSessions)),
    fault("sql-unasked-claim", "no other one uses", 0, |p| planned_sql(p, SqlFault::UnaskedClaim)),
    fault("sql-unlocked-at-read-committed", "is locked at READ COMMITTED", 9, |p| {
        planned_sql(p, SqlFault::UnlockedAtReadCommitted);
    }),
    fault("sql-increment-in-savepoint", "was updated exists", 8, |p| {
        planned_sql(p, SqlFault::IncrementInSavepoint);
    }),
    fault("sql-increment-locked-late", "order of their locks", 8, |p| {
        planned_sql(p, SqlFault::IncrementLockedLate);
    }),
    fault("sql-increment-before-read-set", "that it has read", 9, |p| {
        planned_sql(p, SqlFault::IncrementBeforeReadSet);
    }),
    fault("sql-unseen-cycles", "every wait ends", 0, |p| planned_sql(p, SqlFault::UnseenCycles)),
    fault("sql-deadlock-by-timeout", "no deadlock lacks a cycle", 1, |p| {
        planned_sql(p, SqlFault::DeadlockByTimeout);
    }),
    fault("sql-forget-patient-locks", KEPT_LOCKS, 0, |p| {
        *p = Parameters::draw_planned_sql(p.seed);
        plant(p, TestFault::ForgetPatientLocks);
    }),
    fault("sql-unbound-session", "after a restore", 13, |p| sql(p, SqlFault::UnboundSession)),
    fault("sql-lock-never-expires", "SQL works again", 9, |p| {
        *p = Parameters::draw_sql(p.seed);
        p.reaper_fault = Planted::new(ReaperFault::NoScan);
    }),
    fault("run-expired", "", 2, |p| plant(p, TestFault::RunExpired)),
    // Responses are lost, and calls run out of time before a retry learns their outcome.
    fault("forget-forwarded", "linearizable", 0, |p| {
        let faults = [FaultKind::Crash, FaultKind::Partition];
        focused(p, TestFault::ForgetForwarded, Some(Mode::Raft), &faults);
        p.faults.extend([FaultKind::CutClients; 2]);
        (p.clients, p.callers, p.timeout_us, p.fault_length_us) = (8, 16, 300_000, 1_500_000);
        (p.transaction_percent, p.read_percent) = (0, 20);
    }),
    // Stale responses reach a restarted shard while the commits that it has passed on wait long.
    fault("reuse-forward-ids", "", 0, |p| {
        focused(p, TestFault::ReuseForwardIds, Some(Mode::Raft), &[FaultKind::Crash]);
        p.faults.extend([FaultKind::CutClients; 3]);
        (p.fault_us, p.fault_interval_us, p.fault_length_us) = (60_000_000, 1_000_000, 1_500_000);
        (p.stale, p.duplication, p.clock_bound_us) = (1_000_000, 5_000, 200_000);
        (p.clients, p.callers, p.timeout_us) = (8, 32, 8_000_000);
        (p.transaction_percent, p.read_percent) = (0, 20);
    }),
    // Nodes pause often, and clients retry at another replica soon.
    fault("unconfirmed-aborts", "", 273, |p| {
        plant(p, TestFault::UnconfirmedAborts);
        p.nodes = 3;
        p.only = Some(Mode::Raft);
        p.faults = vec![FaultKind::Pause];
        p.fault_us = 180_000_000;
        p.fault_interval_us = 800_000;
        p.fault_length_us = 500_000;
        (p.loss, p.duplication) = (0, 2_000);
        p.callers = 12;
        p.transaction_percent = 80;
    }),
    fault("clock-beyond-its-bound", ORDER, 0, |p| {
        p.clock_lie_us = 50_000;
        p.snapshot_percent = 0;
    }),
    // If the thread is stopped between the monotonic and the wall clock, the turn has an old
    // monotonic reading, and a lease that has ended seems to hold.
    fault("monotonic-clock-first", "", 1, |p| {
        p.monotonic_first = true;
        p.nodes = 3;
        p.only = Some(Mode::Raft);
        p.faults = vec![FaultKind::Pause];
        p.stopped_turns = 256;
        p.snapshot_percent = 30;
    }),
    fault("trust-damage", "", 8, |p| p.trust_damage = true),
    fault("cut-early", "", 2, |p| p.cut_early = true),
    // `docs/operating/assumptions.md` excludes this case. The run shows which invariant breaks.
    fault("suspended-clocks", "", 1, |p| {
        p.suspends = true;
        p.faults = vec![FaultKind::Pause];
    }),
];

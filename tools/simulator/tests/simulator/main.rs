//! Simulated clusters under chosen faults.

mod atomicity;
mod cluster_time;
mod commit_kinds;
mod damage;
mod distributed;
mod failed_plans;
mod faults;
mod full_disks;
mod gray_failures;
mod hot_rows;
mod large_commits;
mod lies;
mod long_readers;
mod lost_majority;
mod modes;
mod moves;
mod older_copies;
mod order_over_ranges;
mod pinned_logs;
mod placement;
#[cfg(feature = "planted-faults")]
mod planted;
mod promises;
mod recovery;
mod repair;
mod replicas;
mod restore;
mod scale;
mod sizes;
mod splits;
mod stalls;
mod storage;
mod support;
mod time_and_locks;
mod turns;
mod upgrades;

//! One shard and its log, without peers except in `cold_start`.
#![allow(clippy::disallowed_methods, reason = "reads the transcripts")]

mod batches;
mod cold_start;
mod compaction;
mod cut_logs;
mod damaged_rows;
mod deadlines;
mod disk_space;
mod histories;
mod installs;
mod local_transactions;
mod log_room;
mod memory;
mod programs;
mod small_logs;
mod support;
mod table_faults;
mod tables;
mod transcripts;
mod turns;
mod unreadable_entries;
mod waiting_commits;

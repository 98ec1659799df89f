//! Whole-system tests: real processes, sockets and disks.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests run on the real machine"
)]

mod access;
mod addresses;
mod backup;
mod bad_input;
mod bench;
mod bench_steps;
mod change_feeds;
mod chaos;
#[cfg(feature = "planted-faults")]
mod checks_say_no;
mod clocks;
mod closed_pipe;
mod cluster_time;
mod commits;
mod damage;
mod database;
mod disk_space;
mod distance;
mod doctor;
mod dropped_futures;
mod durability;
mod embedded;
mod embedded_ranges;
mod embedded_time;
mod encryption;
mod executors;
mod expiry;
mod extract;
mod failover;
mod features;
mod file_systems;
mod files;
mod first_start;
mod forks;
mod forwarding;
mod full_disk;
mod gray_failures;
mod https;
mod interleavings;
mod joins;
mod large_transactions;
mod limits;
mod locks;
mod log_room;
mod logins;
mod manual;
mod mergeable;
mod metric_names;
mod metrics;
mod mixed_transactions;
mod modes;
mod moves;
mod network;
mod older_copy;
mod order;
mod permissions;
mod planned_stops;
mod preload;
mod quotas;
mod range_commands;
mod recover;
mod repair;
mod replaced_nodes;
mod reshaping;
mod retention;
mod roles;
mod routing;
mod scheduled_backups;
mod scripts;
mod security_commands;
mod serializability;
mod shape;
mod shell;
mod silence;
mod soak;
mod sql;
mod sql_applications;
mod stopped_splits;
mod suite;
#[path = "../support/mod.rs"]
mod support;
mod tls_clients;
mod tls_nodes;
mod transactions;
mod true_errors;
mod true_health;
mod wal_inspect;
mod web_page;
mod web_service;
mod workflows;

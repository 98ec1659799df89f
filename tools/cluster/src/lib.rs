//! Runs real node processes on this machine: starts, kills and restarts them, and leaves none
//! behind.
//!
//! Each node is an operating system process with its own data directory and loopback sockets. Its
//! standard input is a pipe from this process. The node stops when the pipe closes, which happens
//! however this process ends.
//!
//! [`Network`] injects faults into the links between nodes, and [`FaultyMachine`] into the clocks
//! and the disk of one. [`nemesis`] injects these and others by a schedule.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives real processes")]

mod certificates;
mod cluster;
mod cpu;
mod cpu_quota;
mod error;
mod floor;
mod machine;
pub mod nemesis;
mod network;
mod options;
mod ports;
mod users;

pub use certificates::Certificates;
pub use cluster::Cluster;
pub use cpu::{CpuMeter, own_cpu_us};
pub use cpu_quota::CpuQuota;
pub use error::ClusterError;
pub use floor::{Floor, median_sync_us};
pub use machine::{FaultHits, FaultyMachine};
pub use network::{LinkShape, Network, Proxy};
pub use options::ClusterOptions;
#[cfg(feature = "planted-faults")]
pub use palisade_server::FaultConfig;
pub use palisade_server::{
    ClockConfig, ClockSourceConfig, Compression, ExecutorConfig, LogBackend, LogConfig, ModeConfig,
    TlsMode,
};
pub use ports::{free_ports, free_ports_at};
pub use rustix::process::Signal;
pub use users::add_user;

//! The time that a cluster keeps by itself, without a time daemon.
//!
//! The leader of range 0 is the *timekeeper*. Every other node bounds its distance to the
//! timekeeper by round trips and a limit on drift. Time runs without a jump within an *era*. A
//! cold start, a jump forward and a change of the clock source each begin a new era.
//!
//! Invariants, for a reading `a` that is taken before a reading `b`, on any two nodes:
//! - Within an era, `a.earliest <= b.latest`.
//! - No node serves by an era once a later one has begun.
//! - From cluster version 21 on, no node serves for long without a timekeeper's *confirmation*.
//! - A node hands out only timestamps up to a durable *ceiling*, and an era begins above every
//!   timestamp that was handed out.
//!
//! `docs/design/time.md` has the argument. A [`NodeClock`] is synchronous and deterministic. Its
//! driver passes in clocks and messages, and publishes its [`View`] to the shards.
//!
//! Left out: sockets, threads and files, and the sources that follow UTC, which `clock` reads.

mod ceiling;
mod config;
mod contract;
mod dispute;
mod era;
mod estimate;
mod limits;
mod message;
mod node_clock;
mod peers;
mod probation;
mod tenure;
mod view;

pub use config::{TimeConfig, TimeFault};
pub use contract::{Audience, MachineTime, Standing, TimeEffects, TimeInput};
pub use era::{Era, TimeKind, TimeRecord};
pub use limits::{CEILING_LEAD_US, MAX_DRIFT_PPM};
pub use message::TimeMessage;
pub use node_clock::NodeClock;
pub use view::{Reading, View};

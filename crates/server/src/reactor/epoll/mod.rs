//! The executor for machines without io_uring: a tokio runtime on the current thread.
//!
//! Tokio runs the tasks and waits for sockets. This module adds timers that count microseconds,
//! and files whose calls block another thread.
//!
//! Invariants:
//! - Tasks that this thread wakes run in that order. The group commit of the log relies on it.
//! - An idle connection holds no receive buffer.

mod file;
mod runtime;
mod tcp;
mod timer;

pub(super) use self::{
    file::File,
    runtime::{is_running, run, sleep},
    tcp::read,
};

//! What a shard needs of its thread's executor: tasks, timers, sockets and files.
//!
//! The rest of this crate calls no executor directly. There are two: `palisade-ring`, with one
//! io_uring per thread, and glommio, which also runs on kernels before Linux 6.1. Each function
//! uses the one that runs on the current thread.

mod choice;
mod direct_file;
mod log_file;
mod tasks;
mod tcp;
mod thread;

pub use self::{
    choice::{ExecutorChoice, ExecutorConfig},
    log_file::LogFile,
    thread::ExecutorKind,
};
pub(crate) use self::{
    direct_file::DirectFile,
    tasks::{kernel_entries, sleep, spawn, yield_now},
    tcp::{Connection, Reader, TcpListener, Writer, connect},
    thread::ExecutorThread,
};

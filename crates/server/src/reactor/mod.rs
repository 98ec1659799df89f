//! What a shard needs of its thread's executor: tasks, timers, sockets and files.
//!
//! The rest of this crate calls no executor directly. There are three: `palisade-ring`, with one
//! io_uring per thread; tokio on epoll, where the ring does not start; and glommio, on request and
//! with its feature. Each function uses the one that runs on the current thread.

mod choice;
mod connection;
mod direct_file;
mod epoll;
#[cfg(feature = "glommio")]
mod glommio;
mod kind;
mod log_file;
mod restrictions;
mod socket;
mod tasks;
mod tcp;
#[cfg(test)]
pub(crate) mod tests;
mod thread;

pub use self::{
    choice::{ExecutorChoice, ExecutorConfig},
    kind::ExecutorKind,
    log_file::LogFile,
};
pub(crate) use self::{
    connection::{Connection, Reader, Writer},
    direct_file::DirectFile,
    tasks::{kernel_entries, sleep, spawn, yield_now},
    tcp::{TcpListener, connect},
    thread::{ExecutorThread, IdleThread},
};

//! The executors, and how each takes over a thread.

use std::{fmt, io};

use super::epoll;

/// An executor for the threads of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutorKind {
    /// The crate `palisade-ring`. Needs io_uring and Linux 6.1.
    Ring,
    /// The crate `glommio`. Needs io_uring.
    #[cfg(feature = "glommio")]
    Glommio,
    /// The crate `tokio`, with another thread for syncs.
    Epoll,
}

impl fmt::Display for ExecutorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ring => "ring",
            #[cfg(feature = "glommio")]
            Self::Glommio => "glommio",
            Self::Epoll => "epoll",
        })
    }
}

impl ExecutorKind {
    /// Returns the executor that runs the current task.
    pub(super) fn current() -> Self {
        if palisade_ring::is_running() {
            return Self::Ring;
        }
        #[cfg(feature = "glommio")]
        if !epoll::is_running() {
            return Self::Glommio;
        }
        debug_assert!(epoll::is_running(), "the caller is a task of a shard");
        Self::Epoll
    }

    pub(super) fn needs_io_uring(self) -> bool {
        self != Self::Epoll
    }

    /// Runs a task and all that it spawns on the current thread, until the task ends.
    ///
    /// # Errors
    ///
    /// An error of the kernel when the executor is created.
    pub(super) fn run<T: 'static>(self, main: impl Future<Output = T> + 'static) -> io::Result<T> {
        match self {
            Self::Ring => palisade_ring::run(main),
            #[cfg(feature = "glommio")]
            Self::Glommio => super::glommio::run(main),
            Self::Epoll => epoll::run(main),
        }
    }
}

//! The executors, and how each takes over a thread.

use std::{fmt, io, time::Duration};

use glommio::{Latency, LocalExecutorBuilder, Shares};
use rustix::process::{Resource, getrlimit};

use super::epoll;

/// Preempt timer of glommio. It is set so high that it never fires.
///
/// HAZARD: glommio 0.9.0 can sleep with runnable tasks. If an executor loses its core for longer
/// than its preempt timer just before it runs its tasks, it runs none, concludes that none is
/// runnable, and sleeps until an event wakes it. If no further event comes, it sleeps for ever.
/// This was seen at a start, and under load on a machine with fewer cores than threads.
///
/// The timer is not needed here: completions of tasks of a latency class arrive in a ring that
/// interrupts long runs, and no task here runs long.
const PREEMPT_TIMER: Duration = Duration::from_secs(3600);

/// Memory that glommio registers for its rings, in bytes. The log does not use it.
const RING_MEMORY_BYTES: usize = 1 << 20;

/// The lowest limit of locked memory that glommio accepts, in bytes.
const MIN_LOCKED_BYTES: u64 = 512 * 1024;

/// An executor for the threads of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutorKind {
    /// The crate `palisade-ring`. Needs io_uring and Linux 6.1.
    Ring,
    /// The crate `glommio`. Needs io_uring.
    Glommio,
    /// The crate `tokio`, with another thread for syncs.
    Epoll,
}

impl fmt::Display for ExecutorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ring => "ring",
            Self::Glommio => "glommio",
            Self::Epoll => "epoll",
        })
    }
}

impl ExecutorKind {
    /// Returns the executor that runs the current task.
    pub(super) fn current() -> Self {
        if palisade_ring::is_running() {
            Self::Ring
        } else if epoll::is_running() {
            Self::Epoll
        } else {
            Self::Glommio
        }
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
            Self::Glommio => run_glommio(main),
            Self::Epoll => epoll::run(main),
        }
    }
}

fn run_glommio<T: 'static>(main: impl Future<Output = T> + 'static) -> io::Result<T> {
    // Glommio checks this too, but its error has neither a number nor a readable text.
    if getrlimit(Resource::Memlock).current.is_some_and(|bytes| bytes < MIN_LOCKED_BYTES) {
        return Err(io::Error::from_raw_os_error(libc::ENOMEM));
    }
    let builder = LocalExecutorBuilder::default().preempt_timer(PREEMPT_TIMER);
    Ok(builder.io_memory(RING_MEMORY_BYTES).make()?.run(async {
        // In the default latency class, tasks run late when the executor is busy.
        let latency = Latency::Matters(PREEMPT_TIMER);
        let tasks = glommio::executor().create_task_queue(Shares::Static(1000), latency, "shard");
        glommio::spawn_local_into(main, tasks).expect("the task queue was made just now").await
    }))
}

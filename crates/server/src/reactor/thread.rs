//! The threads of shards, each with an executor.
//!
//! A thread starts its executor first, and receives its task later. So a node can still choose
//! another executor if the last of its threads fails to start.

use std::{
    io, panic,
    sync::mpsc,
    thread::{self, JoinHandle},
};

use futures_lite::future::BoxedLocal;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::kind::ExecutorKind;

/// Creates the task of a thread, on that thread.
type Main<T> = Box<dyn FnOnce() -> BoxedLocal<T> + Send>;

/// A thread whose executor has started, and waits for a task. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct IdleThread<T> {
    main: mpsc::Sender<Main<T>>,
    thread: ExecutorThread<T>,
}

/// A thread that runs a task.
#[derive(Debug)]
pub(crate) struct ExecutorThread<T>(JoinHandle<Option<T>>);

impl<T: Send + 'static> IdleThread<T> {
    /// Starts the thread of a shard, and waits until its executor runs.
    ///
    /// # Errors
    ///
    /// An error of the kernel when the thread or the executor is created.
    pub(super) fn start(kind: ExecutorKind, shard: u16) -> io::Result<Self> {
        let (main, next_main) = mpsc::channel::<Main<T>>();
        let (started, outcome) = mpsc::channel();
        let failed = started.clone();
        let run = move || {
            let output = kind.run(async move {
                started.send(Ok(())).ok()?;
                // Blocks the executor, which has no other work yet.
                let main = next_main.recv().ok()?;
                Some(main().await)
            });
            output.unwrap_or_else(|error| {
                failed.send(Err(error)).expect("the starter waits for the outcome");
                None
            })
        };
        let thread = thread::Builder::new().name(format!("palisade-{shard}")).spawn(run)?;
        outcome.recv().map_err(|_| io::Error::other(format!("{kind} has panicked")))??;
        Ok(Self { main, thread: ExecutorThread(thread) })
    }

    /// Runs the task that `main` returns. `core` pins the thread: it is an index into the cores
    /// that this process may use.
    pub(crate) fn run<F: Future<Output = T> + 'static>(
        self,
        core: Option<usize>,
        main: impl FnOnce() -> F + Send + 'static,
    ) -> ExecutorThread<T> {
        let main: Main<T> = Box::new(move || {
            if let Some(Err(error)) = core.map(pin) {
                tracing::debug!("a shard is not pinned to a core: {error}");
            }
            Box::pin(main())
        });
        self.main.send(main).expect("the thread waits for its task");
        self.thread
    }
}

impl<T> ExecutorThread<T> {
    /// Waits for the task to end, and returns its output. Panics if the task did.
    pub(crate) fn join(self) -> T {
        let output = self.0.join().unwrap_or_else(|panic| panic::resume_unwind(panic));
        output.expect("the thread has received a task")
    }
}

/// Pins the current thread to one of its allowed cores: in the cpuset 4-7, index 1 is core 5.
fn pin(index: usize) -> io::Result<()> {
    let allowed = sched_getaffinity(None)?;
    // Containers with a quota share all cores of the machine, and would crowd on the first ones.
    if thread::available_parallelism()?.get() < allowed.count() as usize {
        return Err(io::Error::other("the process has a CPU quota"));
    }
    let core = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).nth(index);
    let mut only = CpuSet::new();
    only.set(core.ok_or_else(|| io::Error::other("the process has too few cores"))?);
    Ok(sched_setaffinity(None, &only)?)
}

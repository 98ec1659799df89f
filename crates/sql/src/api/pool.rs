//! The threads that the connections of a process share. A session needs a large stack and timers,
//! and can't change threads.
//!
//! Invariants:
//! - There is at most one thread for each core.
//! - A thread ends once nothing refers to it, and each of its tasks refers to it.

use std::{
    io,
    num::NonZero,
    process,
    sync::{Arc, Weak},
    thread,
};

use futures_util::future::LocalBoxFuture;
use palisade_sql_values::limits::STACK_BYTES;
use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::{mpsc, oneshot},
    task::{LocalSet, spawn_local},
};

static THREADS: Mutex<Vec<Weak<PoolThread>>> = Mutex::new(Vec::new());

type Job = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

#[derive(Debug)]
pub(super) struct PoolThread {
    jobs: mpsc::UnboundedSender<Job>,
    /// Another thread enters it to use the timers of this one.
    pub(super) runtime: Handle,
    process_id: u32,
}

impl PoolThread {
    /// Returns a new thread while there are more cores, and otherwise the one with the fewest
    /// users.
    pub(super) fn least_used() -> io::Result<Arc<Self>> {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let mut threads = THREADS.lock();
        threads.retain(|thread| thread.upgrade().is_some_and(|thread| thread.is_in_this_process()));
        let known = threads.iter().filter_map(Weak::upgrade).min_by_key(Arc::strong_count);
        if let Some(known) = known.as_ref().filter(|_| threads.len() >= cores) {
            return Ok(known.clone());
        }
        let started = Self::start().inspect(|new| threads.push(Arc::downgrade(new)));
        started.or_else(|error| known.ok_or(error))
    }

    /// Returns false in the child of a `fork`, which has none of its parent's threads.
    pub(super) fn is_in_this_process(&self) -> bool {
        self.process_id == process::id()
    }

    fn start() -> io::Result<Arc<Self>> {
        let (jobs, mut received) = mpsc::unbounded_channel::<Job>();
        let runtime = runtime::Builder::new_current_thread().enable_time().build()?;
        let own = Self { jobs, runtime: runtime.handle().clone(), process_id: process::id() };
        let work = move || {
            LocalSet::new().block_on(&runtime, async {
                while let Some(job) = received.recv().await {
                    spawn_local(job());
                }
            });
        };
        let builder = thread::Builder::new().name("palisade-sql".to_owned());
        builder.stack_size(STACK_BYTES).spawn(work).map(|_| Arc::new(own))
    }

    /// Runs the future that `start` returns. The result fails once that future is dropped, at its
    /// end or after a panic.
    pub(super) fn spawn<F: Future<Output = ()> + 'static>(
        self: &Arc<Self>,
        start: impl FnOnce() -> F + Send + 'static,
    ) -> oneshot::Receiver<()> {
        let (thread, (end, ended)) = (self.clone(), oneshot::channel());
        let job: Job = Box::new(move || {
            Box::pin(async move {
                let _kept = (thread, end);
                start().await;
            })
        });
        assert!(self.jobs.send(job).is_ok(), "the thread runs while it has a user");
        ended
    }
}

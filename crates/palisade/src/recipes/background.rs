//! Runs work for callers that can't: dropped values, and callers whose thread may be blocked.

use std::{
    future::pending,
    process,
    sync::atomic::{AtomicU32, Ordering},
    task::{Context, Waker},
    thread,
};

use async_executor::{Executor, Task};

static EXECUTOR: Executor<'static> = Executor::new();

/// The process in which the executor's thread runs, or 0. A forked child has no such thread.
static RUNNING_IN: AtomicU32 = AtomicU32::new(0);

/// Polls `work` once, so that its first request precedes the caller's next one. One thread for the
/// whole process does the rest. If that thread can't start, the next call tries again.
pub(super) fn finish(work: impl Future<Output = ()> + Send + 'static) {
    let mut work = Box::pin(work);
    if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
        return;
    }
    EXECUTOR.spawn(work).detach();
    start_thread();
}

/// Runs `work` on that thread, until the task is dropped. Returns `None` if the thread can't start.
pub(super) fn spawn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Option<Task<T>> {
    start_thread().then(|| EXECUTOR.spawn(work))
}

/// Returns true if the thread runs. Concurrent first calls may start one each, which is harmless.
fn start_thread() -> bool {
    if RUNNING_IN.load(Ordering::Relaxed) != process::id() {
        let run = || futures_lite::future::block_on(EXECUTOR.run(pending::<()>()));
        if thread::Builder::new().name("palisade-recipes".to_owned()).spawn(run).is_err() {
            return false;
        }
        RUNNING_IN.store(process::id(), Ordering::Relaxed);
    }
    true
}

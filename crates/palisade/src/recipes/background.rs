//! Finishes the work of dropped values, which can't wait for it.

use std::{
    future::pending,
    process,
    sync::atomic::{AtomicU32, Ordering},
    task::{Context, Waker},
    thread,
};

use async_executor::Executor;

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
    if RUNNING_IN.swap(process::id(), Ordering::Relaxed) != process::id() {
        let run = || futures_lite::future::block_on(EXECUTOR.run(pending::<()>()));
        if thread::Builder::new().name("palisade-recipes".to_owned()).spawn(run).is_err() {
            RUNNING_IN.store(0, Ordering::Relaxed);
        }
    }
}

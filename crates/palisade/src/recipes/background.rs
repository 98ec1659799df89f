//! Runs work for callers that can't: dropped values, and callers whose thread may be blocked.

use std::{
    future::pending,
    process,
    sync::Arc,
    task::{Context, Waker},
    thread,
};

use async_executor::{Executor, Task};
use parking_lot::Mutex;

static BACKGROUND: Mutex<Option<Background>> = Mutex::new(None);

/// One executor and its thread for the whole process.
struct Background {
    /// A forked child needs its own: the parent's executor would wake a thread that it lacks.
    process_id: u32,
    executor: Arc<Executor<'static>>,
    has_thread: bool,
}

/// Polls `work` once, so that its first request precedes the caller's next one. The thread does the
/// rest. If it can't start, the next call tries again.
pub(super) fn finish(work: impl Future<Output = ()> + Send + 'static) {
    let mut work = Box::pin(work);
    if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        executor().0.spawn(work).detach();
    }
}

/// Runs `work` on the thread, until the task is dropped. Returns `None` if the thread can't start.
pub(super) fn spawn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Option<Task<T>> {
    let (executor, has_thread) = executor();
    has_thread.then(|| executor.spawn(work))
}

/// Returns the executor of this process, and whether its thread runs.
fn executor() -> (Arc<Executor<'static>>, bool) {
    let (mut background, process_id) = (BACKGROUND.lock(), process::id());
    // The parent's thread holds its executor too, so this drops none of the parent's tasks.
    background.take_if(|it| it.process_id != process_id);
    let new = || Background { process_id, executor: Arc::default(), has_thread: false };
    let Background { executor, has_thread, .. } = background.get_or_insert_with(new);
    if !*has_thread {
        let own = executor.clone();
        let run = move || futures_lite::future::block_on(own.run(pending::<()>()));
        *has_thread = thread::Builder::new().name("palisade-recipes".to_owned()).spawn(run).is_ok();
    }
    (executor.clone(), *has_thread)
}

//! Tasks and timers.

use std::{future::Future, time::Duration};

use super::{epoll, kind::ExecutorKind};

/// Starts a task on the executor of this thread.
pub(crate) fn spawn(task: impl Future<Output = ()> + 'static) {
    match ExecutorKind::current() {
        ExecutorKind::Ring => palisade_ring::spawn(task),
        // In the task queue of the current task.
        #[cfg(feature = "glommio")]
        ExecutorKind::Glommio => drop(glommio::spawn_local(task).detach()),
        ExecutorKind::Epoll => drop(tokio::task::spawn_local(task)),
    }
}

/// Returns how often the executor of this thread has entered the kernel, or 0 if it does not
/// count.
pub(crate) fn kernel_entries() -> u64 {
    if palisade_ring::is_running() { palisade_ring::kernel_entries() } else { 0 }
}

/// Waits for a time.
pub(crate) async fn sleep(time: Duration) {
    match ExecutorKind::current() {
        ExecutorKind::Ring => palisade_ring::sleep(time).await,
        #[cfg(feature = "glommio")]
        ExecutorKind::Glommio => glommio::timer::sleep(time).await,
        ExecutorKind::Epoll => epoll::sleep(time).await,
    }
}

/// Lets the tasks run that wait for completions which have arrived. Glommio looks at those
/// of files only once it is idle, or a socket has an event.
pub(crate) async fn yield_now() {
    match ExecutorKind::current() {
        ExecutorKind::Ring => palisade_ring::yield_now().await,
        #[cfg(feature = "glommio")]
        ExecutorKind::Glommio => glommio::executor().yield_task_queue_now().await,
        ExecutorKind::Epoll => tokio::task::yield_now().await,
    }
}

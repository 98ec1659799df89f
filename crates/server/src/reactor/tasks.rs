//! Tasks and timers.

use std::{future::Future, time::Duration};

/// Starts a task on the executor of this thread.
pub(crate) fn spawn(task: impl Future<Output = ()> + 'static) {
    if palisade_ring::is_running() {
        palisade_ring::spawn(task);
    } else {
        // In the task queue of the current task.
        glommio::spawn_local(task).detach();
    }
}

/// Returns how often the executor of this thread has entered the kernel, or 0 if it does not
/// count.
pub(crate) fn kernel_entries() -> u64 {
    if palisade_ring::is_running() { palisade_ring::kernel_entries() } else { 0 }
}

/// Waits for a time.
pub(crate) async fn sleep(time: Duration) {
    if palisade_ring::is_running() {
        palisade_ring::sleep(time).await;
    } else {
        glommio::timer::sleep(time).await;
    }
}

/// Lets the tasks run that wait for completions which have arrived. Glommio looks at those
/// of files only once it is idle, or a socket has an event.
pub(crate) async fn yield_now() {
    if palisade_ring::is_running() {
        palisade_ring::yield_now().await;
    } else {
        glommio::executor().yield_task_queue_now().await;
    }
}

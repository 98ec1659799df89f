//! Sets up the runtime of a thread.

use std::{cell::RefCell, io, panic, rc::Rc, time::Duration};

use tokio::runtime::{Builder, LocalOptions};

use super::timer::SharedTimer;

thread_local! {
    /// Set while this executor runs on the thread.
    static TIMER: RefCell<Option<Rc<SharedTimer>>> = const { RefCell::new(None) };
}

/// Runs a task and all that it spawns on the current thread, until the task ends. Then it drops the
/// other tasks, and waits for a pending call on a file.
///
/// # Errors
///
/// As epoll_create(2), eventfd(2) and timerfd_create(2).
///
/// # Panics
///
/// Before the task runs, if the sync thread can't be created.
pub(crate) fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> io::Result<T> {
    let runtime = Builder::new_current_thread()
        .enable_io()
        // A finished sync must not wait behind the sockets of many clients.
        .global_queue_interval(1)
        // A shard has one sync in flight.
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::MAX)
        .thread_name("palisade-sync")
        .build_local(LocalOptions::default())?;
    runtime.block_on(async {
        // Starts the sync thread before `main` can pin this one, whose core it would inherit.
        runtime.spawn_blocking(|| ()).await?;
        TIMER.set(Some(SharedTimer::start()?));
        // Spawned, because tokio polls the future of `block_on` out of order with the tasks.
        let output = runtime.spawn_local(main).await;
        TIMER.take();
        Ok(output.unwrap_or_else(|error| panic::resume_unwind(error.into_panic())))
    })
}

/// Returns true if this executor runs on the current thread.
pub(crate) fn is_running() -> bool {
    TIMER.with_borrow(Option::is_some)
}

/// Waits for a time. Panics unless [`is_running`].
pub(crate) async fn sleep(time: Duration) {
    let timer = TIMER.with_borrow(Clone::clone).expect("the executor runs on this thread");
    timer.sleep(time).await;
}

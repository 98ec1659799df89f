//! The tasks of a thread, and the loop that runs them.

use std::{
    cell::RefCell,
    collections::VecDeque,
    future::{Future, poll_fn},
    io,
    os::fd::OwnedFd,
    rc::Rc,
    sync::Arc,
    task::{Poll, Waker},
    thread,
    time::Instant,
};

use async_task::Runnable;
use palisade_sync::WakeQueue;
use rustix::event::{EventfdFlags, eventfd};
use slab::Slab;

use crate::{ring::Ring, timers::Timers};

/// How many tasks run before the next look at completions, at most.
const MAX_RUNS: usize = 1024;

/// Limit on the further entries into the kernel for completions that it has held back, before
/// tasks run.
const MAX_FURTHER_ENTRIES: usize = 32;

thread_local! {
    static CURRENT: RefCell<Option<Rc<Local>>> = const { RefCell::new(None) };
}

/// The executor of the current thread.
#[derive(Debug)]
pub(crate) struct Local {
    ready: RefCell<VecDeque<Runnable>>,
    /// Tasks that continue after the next completions.
    yielded: RefCell<Vec<Waker>>,
    /// One waker of each task that has not ended.
    tasks: RefCell<Slab<Waker>>,
    pub(crate) timers: RefCell<Timers>,
    pub(crate) ring: RefCell<Ring>,
    remote: Arc<Remote>,
}

/// What other threads use to wake tasks of this one.
#[derive(Debug)]
struct Remote {
    woken: WakeQueue<Runnable>,
    /// An event file that the ring polls.
    interrupt: OwnedFd,
}

/// Runs a task and all that it spawns on the current thread, until the task ends. The others are
/// dropped then.
///
/// # Errors
///
/// An error of the kernel when the ring is created. Not retryable: [`io::ErrorKind::InvalidInput`]
/// says that the kernel is too old.
///
/// # Panics
///
/// If an executor already runs on this thread.
pub fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> io::Result<T> {
    let local = Local::new()?;
    CURRENT.with_borrow_mut(|current| {
        assert!(current.is_none(), "an executor already runs on this thread");
        *current = Some(local.clone());
    });
    let output = Rc::new(RefCell::new(None));
    let result = output.clone();
    spawn(async move {
        let value = main.await;
        result.replace(Some(value));
    });
    // Also if a task panics.
    let _closing = Ending(|| {
        local.drop_tasks();
        local.ring.borrow_mut().close();
        CURRENT.take();
    });
    loop {
        local.run_ready();
        if let Some(value) = output.take() {
            return Ok(value);
        }
        local.wait();
    }
}

/// Starts a task on the executor of this thread.
///
/// # Panics
///
/// If no executor runs on this thread.
pub fn spawn(task: impl Future<Output = ()> + 'static) {
    let local = Local::current();
    let mut tasks = local.tasks.borrow_mut();
    let entry = tasks.vacant_entry();
    let (key, owner) = (entry.key(), Rc::downgrade(&local));
    let ending = Ending(move || {
        if let Some(local) = owner.upgrade() {
            local.tasks.borrow_mut().try_remove(key);
        }
    });
    let remote = local.remote.clone();
    let (runnable, handle) = async_task::spawn_local(
        async move {
            let _ending = ending;
            task.await;
        },
        move |runnable| remote.schedule(runnable),
    );
    entry.insert(runnable.waker());
    drop(tasks);
    handle.detach();
    runnable.schedule();
}

/// Lets all other ready tasks run, and those that wait for completions that have arrived.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        Local::current().yielded.borrow_mut().push(cx.waker().clone());
        Poll::Pending
    })
    .await;
}

/// Returns true if an executor runs on this thread.
pub fn is_running() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Returns how often the executor of this thread has entered the kernel for its ring.
///
/// # Panics
///
/// If no executor runs on this thread.
pub fn kernel_entries() -> u64 {
    Local::current().ring.borrow().entries()
}

/// Calls a function when it is dropped.
struct Ending<F: FnMut()>(F);

impl<F: FnMut()> Drop for Ending<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

impl Remote {
    fn schedule(self: &Arc<Self>, runnable: Runnable) {
        let mut runnable = Some(runnable);
        // Fails if the thread is ending.
        let _ = CURRENT.try_with(|current| {
            if let Some(local) = &*current.borrow()
                && Arc::ptr_eq(&local.remote, self)
            {
                local.ready.borrow_mut().extend(runnable.take());
            }
        });
        let Some(runnable) = runnable else { return };
        if self.woken.push(runnable) {
            // Never fails: the file counts up to 2^64 - 2 interrupts.
            let _ = rustix::io::write(&self.interrupt, &1_u64.to_ne_bytes());
        }
    }
}

impl Local {
    fn new() -> io::Result<Rc<Self>> {
        let interrupt = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let ring = Ring::new(interrupt.try_clone()?)?;
        Ok(Rc::new(Self {
            ready: RefCell::default(),
            yielded: RefCell::default(),
            tasks: RefCell::default(),
            timers: RefCell::default(),
            ring: RefCell::new(ring),
            remote: Arc::new(Remote { woken: WakeQueue::default(), interrupt }),
        }))
    }

    /// Returns the executor of this thread.
    pub(crate) fn current() -> Rc<Self> {
        let current = CURRENT.with_borrow(Clone::clone);
        current.expect("this needs an executor on the current thread")
    }

    fn run_ready(&self) {
        for _ in 0..MAX_RUNS {
            let Some(runnable) = self.ready.borrow_mut().pop_front() else { return };
            runnable.run();
        }
    }

    /// Submits what the tasks have started, and waits until one of them can continue.
    fn wait(&self) {
        let may_sleep = self.ready.borrow().is_empty() && self.yielded.borrow().is_empty();
        if may_sleep && self.remote.woken.begin_sleep() {
            let next = self.timers.borrow().next();
            let timeout = next.map(|due| due.saturating_duration_since(Instant::now()));
            self.ring.borrow_mut().submit_and_wait(timeout);
            self.remote.woken.end_sleep();
        } else {
            self.ring.borrow_mut().submit();
        }
        self.take_completions();
        self.timers.borrow_mut().wake_due();
        while let Some(runnable) = self.remote.woken.pop() {
            self.ready.borrow_mut().push_back(runnable);
        }
        let mut yielded = self.yielded.take();
        yielded.drain(..).for_each(Waker::wake);
        if self.yielded.borrow().is_empty() {
            // Kept for its capacity.
            self.yielded.replace(yielded);
        }
    }

    /// Takes in what has completed, so that a sync or a heartbeat does not wait for several turns
    /// behind the sockets of many clients.
    fn take_completions(&self) {
        let mut ring = self.ring.borrow_mut();
        ring.take_completions();
        for _ in 0..MAX_FURTHER_ENTRIES {
            if !ring.may_have_more() {
                break;
            }
            ring.submit();
            ring.take_completions();
        }
    }

    /// Drops all tasks that have not ended.
    fn drop_tasks(&self) {
        let wakers: Vec<_> = self.tasks.borrow().iter().map(|(_, waker)| waker.clone()).collect();
        wakers.into_iter().for_each(Waker::wake);
        loop {
            // Not borrowed while it is dropped, because a task that ends may wake others.
            let runnable = self.ready.borrow_mut().pop_front();
            match runnable.or_else(|| self.remote.woken.pop()) {
                Some(runnable) => drop(runnable),
                None if self.tasks.borrow().is_empty() => return,
                // Another thread is about to queue a task that it has woken.
                None => thread::yield_now(),
            }
        }
    }
}

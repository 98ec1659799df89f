//! The types that the algorithms are built from, in two versions: the real ones and loom's.
//!
//! The switch is `cfg(palisade_loom)` and never `cfg(loom)`: flags are global to a build, and
//! several dependencies change their types under `cfg(loom)`.
//!
//! Under loom the queue is a model, not crossbeam's code. This crate owns, and so must prove, the
//! wake protocol *around* the queue. The model therefore guarantees no more than the real queue
//! does; see `modelled::ArrayQueue`.

#[cfg(palisade_loom)]
pub(crate) use self::modelled::{
    Arc, ArrayQueue, AtomicBool, AtomicU64, AtomicUsize, AtomicWaker, LOCK_TRIES, Mutex, Ordering,
    Parking, RwLock, RwLockWriteGuard, SegQueue, Thread, current_thread, enter, fence,
    park_timeout, spin_loop, wait_for,
};
#[cfg(not(palisade_loom))]
pub(crate) use self::real::{
    Arc, ArrayQueue, AtomicBool, AtomicU64, AtomicUsize, AtomicWaker, LOCK_TRIES, Mutex, Ordering,
    Parking, RwLock, RwLockWriteGuard, SegQueue, Thread, current_thread, enter, fence,
    park_timeout, spin_loop, wait_for,
};

#[cfg(not(palisade_loom))]
mod real {
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;

    use parking_lot::Condvar;

    pub(crate) use crossbeam::queue::{ArrayQueue, SegQueue};
    pub(crate) use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
    pub(crate) use std::hint::spin_loop;
    pub(crate) use std::sync::Arc;
    pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
    pub(crate) use std::thread::{Thread, current as current_thread, park_timeout};

    /// How often a thread tries to take a lock before it leaves its work to the holder.
    pub(crate) const LOCK_TRIES: u32 = 8;

    /// Takes a lock, unless another thread has it for itself. Waits for readers to leave: if this
    /// only tried, overlapping readers could keep it out for long.
    pub(crate) fn enter<T>(lock: &RwLock<T>) -> Option<RwLockWriteGuard<'_, T>> {
        lock.try_write().or_else(|| (!lock.is_locked_exclusive()).then(|| lock.write()))
    }

    /// Blocks this thread until `poll` is ready. Uses no thread-local variable, because a database
    /// may be closed by the destructor of one.
    pub(crate) fn wait_for<T>(mut poll: impl FnMut(&Context<'_>) -> Poll<T>) -> T {
        if let Poll::Ready(value) = poll(&Context::from_waker(Waker::noop())) {
            return value;
        }
        let (parker, unparker) = parking::pair();
        let waker = Waker::from(unparker);
        loop {
            match poll(&Context::from_waker(&waker)) {
                Poll::Ready(value) => return value,
                Poll::Pending => parker.park(),
            }
        }
    }

    /// A slot for the waker of one task.
    #[derive(Default)]
    pub(crate) struct AtomicWaker(atomic_waker::AtomicWaker);

    impl AtomicWaker {
        pub(crate) fn register(&self, waker: &Waker) {
            self.0.register(waker);
        }

        pub(crate) fn wake(&self) {
            self.0.wake();
        }

        pub(crate) fn clear(&self) {
            drop(self.0.take());
        }
    }

    /// A lock and a condition variable, for threads that block until a condition changes.
    #[derive(Default)]
    pub(crate) struct Parking {
        lock: Mutex<()>,
        changed: Condvar,
    }

    impl Parking {
        /// Blocks while `condition` holds, for at most `timeout` in total over all wakes. Evaluates
        /// the condition under the lock that [`Parking::wake_all`] takes.
        pub(crate) fn wait_while(&self, mut condition: impl FnMut() -> bool, timeout: Duration) {
            let mut guard = self.lock.lock();
            self.changed.wait_while_for(&mut guard, |_| condition(), timeout);
        }

        /// Wakes every waiter. The lock ensures that a waiter that evaluated its condition before
        /// this call is already asleep when the notification is sent.
        pub(crate) fn wake_all(&self) {
            drop(self.lock.lock());
            self.changed.notify_all();
        }
    }
}

#[cfg(palisade_loom)]
mod modelled {
    use std::collections::VecDeque;
    use std::future::poll_fn;
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;

    use loom::sync::{Condvar, MutexGuard, Notify, RwLockReadGuard};

    pub(crate) use loom::hint::spin_loop;
    pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
    pub(crate) use loom::sync::{Arc, RwLockWriteGuard};

    const NEVER_POISONED: &str = "loom's locks are never poisoned";

    /// One try, so that loom does not explore tries that change nothing.
    pub(crate) const LOCK_TRIES: u32 = 1;

    /// Takes a lock, unless another thread has it. Loom has no writer that waits for readers.
    pub(crate) fn enter<T>(lock: &RwLock<T>) -> Option<RwLockWriteGuard<'_, T>> {
        lock.try_write()
    }

    pub(crate) fn wait_for<T>(mut poll: impl FnMut(&Context<'_>) -> Poll<T>) -> T {
        loom::future::block_on(poll_fn(|cx| poll(cx)))
    }

    /// The parking token of a thread. Loom's own `unpark` would also end a wait for a lock.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct Thread(std::sync::Arc<Notify>);

    impl Thread {
        pub(crate) fn unpark(&self) {
            self.0.notify();
        }
    }

    pub(crate) fn current_thread() -> Thread {
        loom::thread_local!(static CURRENT: Thread = Thread::default());
        CURRENT.with(Thread::clone)
    }

    /// Ignores the timeout, like [`Parking::wait_while`].
    pub(crate) fn park_timeout(_timeout: Duration) {
        current_thread().0.wait();
    }

    /// A lock, with the interface of parking_lot.
    pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn new(value: T) -> Self {
            Self(loom::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            self.0.lock().expect(NEVER_POISONED)
        }
    }

    /// A lock with shared readers, with the interface of parking_lot.
    pub(crate) struct RwLock<T>(loom::sync::RwLock<T>);

    impl<T> RwLock<T> {
        pub(crate) fn new(value: T) -> Self {
            Self(loom::sync::RwLock::new(value))
        }

        pub(crate) fn read(&self) -> RwLockReadGuard<'_, T> {
            self.0.read().expect(NEVER_POISONED)
        }

        pub(crate) fn write(&self) -> RwLockWriteGuard<'_, T> {
            self.0.write().expect(NEVER_POISONED)
        }

        pub(crate) fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
            self.0.try_write().ok()
        }
    }

    /// A model of crossbeam's queue, with the methods that this crate uses.
    ///
    /// A lock alone would be too strong a model: a read under it would be ordered after every
    /// earlier push, and the protocol would pass its tests with no ordering of its own. So
    /// emptiness is read from a relaxed counter outside the lock. The counter guarantees only
    /// coherence: a read sees each push that happens before it, and may miss any other. The
    /// ordering must then come from the protocol, as with the real queue.
    pub(crate) struct ArrayQueue<T> {
        slots: loom::sync::Mutex<VecDeque<T>>,
        len: AtomicUsize,
        capacity: usize,
    }

    impl<T> ArrayQueue<T> {
        pub(crate) fn new(capacity: usize) -> Self {
            assert!(capacity > 0, "capacity must be non-zero");
            Self {
                slots: loom::sync::Mutex::new(VecDeque::new()),
                len: AtomicUsize::new(0),
                capacity,
            }
        }

        pub(crate) fn push(&self, value: T) -> Result<(), T> {
            let mut slots = self.slots.lock().expect(NEVER_POISONED);
            if slots.len() == self.capacity {
                return Err(value);
            }
            slots.push_back(value);
            // Incremented under the lock, so that no pop decrements before its push increments.
            self.len.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }

        pub(crate) fn pop(&self) -> Option<T> {
            if self.is_empty() {
                return None;
            }
            let mut slots = self.slots.lock().expect(NEVER_POISONED);
            let value = slots.pop_front();
            if value.is_some() {
                self.len.fetch_sub(1, Ordering::Relaxed);
            }
            value
        }

        pub(crate) fn is_empty(&self) -> bool {
            self.len.load(Ordering::Relaxed) == 0
        }
    }

    /// A queue without a limit, with the guarantees of [`ArrayQueue`].
    pub(crate) struct SegQueue<T>(ArrayQueue<T>);

    impl<T> Default for SegQueue<T> {
        fn default() -> Self {
            Self(ArrayQueue::new(usize::MAX))
        }
    }

    impl<T> SegQueue<T> {
        pub(crate) fn push(&self, value: T) {
            let pushed = self.0.push(value);
            assert!(pushed.is_ok(), "there is room for any number");
        }

        pub(crate) fn pop(&self) -> Option<T> {
            self.0.pop()
        }

        pub(crate) fn is_empty(&self) -> bool {
            self.0.is_empty()
        }
    }

    /// A slot for the waker of one task.
    #[derive(Default)]
    pub(crate) struct AtomicWaker(loom::future::AtomicWaker);

    impl AtomicWaker {
        pub(crate) fn register(&self, waker: &Waker) {
            self.0.register_by_ref(waker);
        }

        pub(crate) fn wake(&self) {
            self.0.wake();
        }

        pub(crate) fn clear(&self) {
            drop(self.0.take_waker());
        }
    }

    /// A lock and a condition variable, for threads that block until a condition changes.
    #[derive(Default)]
    pub(crate) struct Parking {
        lock: loom::sync::Mutex<()>,
        changed: Condvar,
    }

    impl Parking {
        /// Ignores the timeout, because loom has no time. A wait that only a timeout would end is
        /// the bug that the tests look for, and loom reports it as a deadlock.
        pub(crate) fn wait_while(&self, mut condition: impl FnMut() -> bool, _timeout: Duration) {
            let mut guard = self.lock.lock().expect(NEVER_POISONED);
            while condition() {
                guard = self.changed.wait(guard).expect(NEVER_POISONED);
            }
        }

        pub(crate) fn wake_all(&self) {
            drop(self.lock.lock().expect(NEVER_POISONED));
            self.changed.notify_all();
        }
    }
}

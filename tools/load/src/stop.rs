//! A signal between threads that is set once.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tokio::sync::Notify;

/// Ends a load or a wait early. Clones share the signal.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<Signal>);

#[derive(Debug, Default)]
struct Signal {
    is_set: AtomicBool,
    waiters: Notify,
}

impl Stop {
    /// Requests the end. A load still waits for its operations in flight.
    pub fn request(&self) {
        self.0.is_set.store(true, Ordering::SeqCst);
        self.0.waiters.notify_waiters();
    }

    /// Returns true if the end was requested.
    pub fn is_requested(&self) -> bool {
        self.0.is_set.load(Ordering::SeqCst)
    }

    /// Waits until the end is requested.
    pub async fn requested(&self) {
        // The future receives each `notify_waiters` after its creation.
        let notified = self.0.waiters.notified();
        if !self.is_requested() {
            notified.await;
        }
    }

    /// Awaits `work`, and requests the end if `cause` completes meanwhile.
    pub async fn request_after<T>(&self, cause: impl Future, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        tokio::select! {
            result = &mut work => return result,
            _ = cause => self.request(),
        }
        work.await
    }

    /// Returns the result of `work`, or drops it and returns `None` once the end is requested.
    pub async fn unless_requested<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.requested() => None,
            result = work => Some(result),
        }
    }
}

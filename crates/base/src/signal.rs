//! A flag that one task of an executor waits for and other tasks of the same executor raise.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    task::{Poll, Waker},
};

/// A flag. Raising it again before it is seen has no effect.
///
/// ```
/// let signal = palisade_base::Signal::default();
/// signal.raise();
/// assert!(signal.is_raised());
/// ```
#[derive(Debug, Default)]
pub struct Signal {
    raised: Cell<bool>,
    waiter: RefCell<Option<Waker>>,
}

impl Signal {
    /// Raises the flag, and wakes the task that waits.
    #[inline]
    pub fn raise(&self) {
        if !self.raised.replace(true)
            && let Some(waiter) = self.waiter.borrow_mut().take()
        {
            waiter.wake();
        }
    }

    /// Returns true if the flag was raised since the last wait ended.
    #[inline]
    pub fn is_raised(&self) -> bool {
        self.raised.get()
    }

    /// Waits until the flag is raised, and lowers it. Only one task may wait at a time.
    pub async fn wait(&self) {
        poll_fn(|context| {
            if self.raised.replace(false) {
                return Poll::Ready(());
            }
            match &mut *self.waiter.borrow_mut() {
                Some(waiter) => waiter.clone_from(context.waker()),
                none => *none = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await;
    }
}

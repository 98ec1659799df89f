//! Precise timers on one timerfd.
//!
//! The timers of tokio round up to milliseconds, and a commit wait may last 20 µs.
//!
//! A shard starts and drops a sleep in most turns, so neither may cost a system call. The timerfd
//! is set only for a sleep that ends before its expiry, and stays set when a sleep is dropped.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io,
    os::fd::OwnedFd,
    rc::Rc,
    task::Poll,
    time::{Duration, Instant},
};

use palisade_ring::Timers;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::{Interest, unix::AsyncFd};

/// The timerfd of a thread, and the tasks that sleep on it.
#[derive(Debug)]
pub(super) struct SharedTimer {
    file: AsyncFd<OwnedFd>,
    /// When the timerfd expires. No sleep ends earlier.
    expiry: Cell<Option<Instant>>,
    sleeps: RefCell<Timers>,
}

/// Removes a sleep when its future is dropped.
struct Registration<'a> {
    sleeps: &'a RefCell<Timers>,
    key: (Instant, u64),
}

impl SharedTimer {
    /// Creates the timerfd, and spawns the task that waits for it.
    pub(super) fn start() -> io::Result<Rc<Self>> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let file = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        #[allow(deprecated, reason = "sound for an `OwnedFd`, and its successor is unsafe")]
        let file = AsyncFd::with_interest(file, Interest::READABLE)?;
        let timer = Rc::new(Self { file, expiry: Cell::new(None), sleeps: RefCell::default() });
        tokio::task::spawn_local(timer.clone().wake_sleepers());
        Ok(timer)
    }

    pub(super) async fn sleep(&self, time: Duration) {
        let due = Instant::now() + time;
        let key = (due, self.sleeps.borrow_mut().add());
        let _registration = Registration { sleeps: &self.sleeps, key };
        poll_fn(|context| {
            if Instant::now() >= due {
                return Poll::Ready(());
            }
            self.sleeps.borrow_mut().set(key, context.waker());
            self.expire_by(due);
            Poll::Pending
        })
        .await;
    }

    async fn wake_sleepers(self: Rc<Self>) {
        // Fails only when the runtime shuts down.
        while let Ok(mut expired) = self.file.readable().await {
            // The file needs no read: tokio waits for edges, and setting a timerfd resets it.
            expired.clear_ready();
            self.expiry.set(None);
            let mut sleeps = self.sleeps.borrow_mut();
            sleeps.wake_due();
            if let Some(due) = sleeps.next() {
                self.expire_by(due);
            }
        }
    }

    /// Makes the timerfd expire at `due`, unless it expires earlier.
    fn expire_by(&self, due: Instant) {
        if self.expiry.get().is_some_and(|expiry| expiry <= due) {
            return;
        }
        // Zero would disarm it.
        let left = due.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        let it_value = Timespec::try_from(left).expect("an instant is a timespec, too");
        let once = Itimerspec { it_value, it_interval: Timespec::default() };
        timerfd_settime(&self.file, TimerfdTimerFlags::empty(), &once)
            .expect("the file is a timerfd, and the time is valid");
        self.expiry.set(Some(due));
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.sleeps.borrow_mut().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::poll_once;

    use super::*;
    use crate::reactor::epoll::run;

    #[test]
    fn only_an_earlier_sleep_sets_the_timerfd() {
        let test = async {
            let timer = SharedTimer::start().unwrap();
            let expiry_after_dropping = async |hours| {
                assert!(poll_once(timer.sleep(Duration::from_hours(hours))).await.is_none());
                assert_eq!(timer.sleeps.borrow().next(), None);
                timer.expiry.get().unwrap()
            };
            let first = expiry_after_dropping(2).await;
            assert_eq!(expiry_after_dropping(3).await, first);
            assert!(expiry_after_dropping(1).await < first);
        };
        run(test).unwrap();
    }
}

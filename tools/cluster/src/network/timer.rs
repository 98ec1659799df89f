//! A timer with the precision of the kernel. Those of tokio round up to milliseconds, which would
//! double a delay of 1 ms.

use std::{
    io,
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::{Interest, unix::AsyncFd};

/// A shorter sleep is skipped, because the wake-up alone takes longer.
const MIN_SLEEP: Duration = Duration::from_micros(20);

/// Has a descriptor from its first sleep on.
#[derive(Debug, Default)]
pub(super) struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    #[allow(deprecated, reason = "sound for an owned descriptor; the replacement is unsafe")]
    pub(super) async fn sleep_until(&mut self, due: Instant) -> io::Result<()> {
        while let left = due.saturating_duration_since(Instant::now())
            && left >= MIN_SLEEP
        {
            let timer = match &mut self.0 {
                Some(timer) => timer,
                none => {
                    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
                    none.insert(AsyncFd::with_interest(timer, Interest::READABLE)?)
                }
            };
            let it_value = left.try_into().map_err(io::Error::other)?;
            let once = Itimerspec { it_interval: Timespec::default(), it_value };
            // Setting the timer clears its expirations, so it is never read.
            timerfd_settime(&*timer, TimerfdTimerFlags::empty(), &once)?;
            timer.readable().await?.clear_ready();
        }
        Ok(())
    }
}

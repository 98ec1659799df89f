//! The time and the randomness of a client: those of the machine, or those of a simulation.
//!
//! The simulator runs production's client, and SQL above it, in virtual time. It takes the place of
//! the driver, and of all else that would make two runs of one seed differ.
//!
//! Left out: the administrative calls, watches and change feeds, which use the machine's clock.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Poll, Waker},
    time::{Duration, Instant, SystemTime},
};

use futures_timer::Delay;
use futures_util::future::BoxFuture;
use palisade_wire::Outcome;

use crate::{ClientError, FirstRenewal, in_process::Command};

/// The result of a call that a [`Simulation`] has started. Dropping it does not cancel the call.
pub type SimulatedCall = Pin<Box<dyn Future<Output = Result<Outcome, ClientError>> + Send + Sync>>;

/// The machine and the driver of a client in a simulated cluster. No part of the public API.
pub trait Simulation: fmt::Debug + Send + Sync {
    /// Returns the monotonic time.
    fn now(&self) -> Instant;

    /// Returns the time of the wall clock.
    fn system_time(&self) -> SystemTime;

    /// Fills a buffer with random bytes.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Wakes a task once [`Simulation::now`] has reached `at`.
    fn wake_at(&self, at: Instant, waker: Waker);

    /// Runs a task in place of a thread, and returns its waker.
    fn spawn(&self, task: BoxFuture<'static, ()>) -> Waker;

    /// Passes a call to the router.
    fn start(&self, command: Command) -> SimulatedCall;

    /// Makes the router send [`ClientState::versions`](crate::ClientState::versions) after the
    /// delay of a renewal.
    fn snapshot_opened(&self, renewal: FirstRenewal);
}

impl dyn Simulation {
    /// Waits until [`Simulation::now`] has reached `end`.
    pub fn sleep_until(&self, end: Instant) -> impl Future<Output = ()> {
        let mut registered: Option<Waker> = None;
        poll_fn(move |cx| {
            if self.now() >= end {
                return Poll::Ready(());
            }
            if !registered.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
                self.wake_at(end, registered.insert(cx.waker().clone()).clone());
            }
            Poll::Pending
        })
    }
}

/// The source of a client's time and randomness. The default is the machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment(Option<Arc<dyn Simulation>>);

impl Environment {
    pub(crate) fn simulated(simulation: Arc<dyn Simulation>) -> Self {
        Self(Some(simulation))
    }

    pub(crate) fn simulation(&self) -> Option<&Arc<dyn Simulation>> {
        self.0.as_ref()
    }

    #[inline]
    pub(crate) fn now(&self) -> Instant {
        self.0.as_ref().map_or_else(Instant::now, |simulation| simulation.now())
    }

    pub(crate) fn system_time(&self) -> SystemTime {
        self.0.as_ref().map_or_else(SystemTime::now, |simulation| simulation.system_time())
    }

    /// Returns bytes that no other client gets, or [`ClientError::NoEntropy`].
    pub(crate) fn random<const N: usize>(&self) -> Result<[u8; N], ClientError> {
        let mut bytes = [0; N];
        match &self.0 {
            Some(simulation) => simulation.fill_random(&mut bytes),
            None => getrandom::fill(&mut bytes)
                .map_err(|error| ClientError::NoEntropy(error.to_string()))?,
        }
        Ok(bytes)
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        match &self.0 {
            Some(simulation) => simulation.sleep_until(simulation.now() + duration).await,
            None => Delay::new(duration).await,
        }
    }
}

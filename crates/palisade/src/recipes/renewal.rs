//! Renews the lease of a saga's runner or of a relay while the program's function runs.

use std::time::Duration;

use futures_lite::future::or;

use super::{background, time::sleep};

/// How long others wait for a holder.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeasePolicy {
    /// The time after the last renewal.
    pub(super) duration: Duration,
    /// The time for which a lease is renewed. A function that takes longer may hang.
    pub(super) max_renewal: Duration,
}

impl LeasePolicy {
    pub(super) const DEFAULT: Self =
        Self { duration: Duration::from_secs(10), max_renewal: Duration::from_mins(10) };

    /// Runs `work`, and meanwhile passes `state` through `renew` after each third of the lease.
    /// That happens on another thread, because `work` may block this one. No renewal is in flight
    /// once this returns the last state.
    pub(super) async fn renew_during<S, F, T>(
        self,
        work: impl Future<Output = T>,
        mut state: S,
        renew: impl Fn(S) -> F + Send + 'static,
    ) -> (T, S)
    where
        S: Clone + Send + 'static,
        F: Future<Output = S> + Send,
    {
        let (first, period) = (state.clone(), self.duration / 3);
        if self.max_renewal < period {
            return (work.await, first);
        }
        // Also dropping this future closes the channel.
        let (working, end) = async_channel::bounded::<()>(1);
        let renewals = background::spawn(async move {
            let mut left = self.max_renewal;
            while let Some(rest) = left.checked_sub(period) {
                let has_ended = async { end.recv().await.is_err() };
                let is_due = async {
                    sleep(period).await;
                    false
                };
                if or(has_ended, is_due).await {
                    break;
                }
                (state, left) = (renew(state).await, rest);
            }
            state
        });
        let output = work.await;
        drop(working);
        match renewals {
            Some(renewals) => (output, renewals.await),
            None => (output, first),
        }
    }
}

//! Drives a [`Reaper`] with the calls of a client.

use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use futures_lite::future::{or, pending};
use futures_timer::Delay;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_wire::{Outcome, Prefix, RecordKey};

use crate::{
    ClientError, InternalClient,
    calls::{Call, ReadMode, ScanSpan},
    error::unexpected,
    open_snapshots::OpenSnapshot,
    routing::{REAPER_TIMEOUT, Reaper},
};

impl InternalClient<'_> {
    /// Deletes expired keys and leases, until the future is dropped or the client can make no more
    /// calls. Returns the cause. The user must read and write all keys.
    pub async fn reap(self) -> ClientError {
        let Err(error) = self.reap_until(|_| None::<Infallible>).await;
        error
    }

    /// Deletes what is due now, for about `limit` at most.
    ///
    /// # Errors
    ///
    /// The client can make no more calls.
    pub async fn reap_overdue(self, limit: Duration) -> Result<(), ClientError> {
        let deadline = Instant::now() + limit;
        self.reap_until(|reaper| (reaper.is_idle() || Instant::now() >= deadline).then_some(()))
            .await
    }

    async fn reap_until<T>(self, end: impl Fn(&Reaper) -> Option<T>) -> Result<T, ClientError> {
        let (client, epoch) = (self.0.with_timeout(REAPER_TIMEOUT), Instant::now());
        let now_us = || u64::try_from(epoch.elapsed().as_micros()).unwrap_or(u64::MAX);
        let (mut reaper, mut calls) = (Reaper::default(), FuturesUnordered::new());
        let mut protected: Option<OpenSnapshot> = None;
        loop {
            while let Some((id, call)) = reaper.next_call(now_us()) {
                calls.push(client.start_call(call, Duration::ZERO).map(move |result| (id, result)));
            }
            if let Some(result) = end(&reaper) {
                return Ok(result);
            }
            if reaper.protected_ts() != protected.as_ref().map(|open| open.at_ts) {
                protected = reaper.protected_ts().map(|at_ts| client.open_snapshot(at_ts));
            }
            let answer =
                async { if calls.is_empty() { pending().await } else { calls.next().await } };
            let pause = async {
                let Some(due_us) = reaper.next_due_us() else { return pending().await };
                Delay::new(Duration::from_micros(due_us.saturating_sub(now_us()))).await;
                None
            };
            match or(answer, pause).await {
                Some((_, Err(error))) if is_final(&error) => return Err(error),
                Some((id, result)) => reaper.answered(id, result, now_us()),
                None => {}
            }
        }
    }

    /// Returns true if the database has a lease, or a key with an expiry.
    ///
    /// # Errors
    ///
    /// As for [`Client::get`](crate::Client::get).
    pub async fn has_expiries(self) -> Result<bool, ClientError> {
        for prefix in [RecordKey::EXPIRIES, RecordKey::LEASES] {
            let mut span = ScanSpan { max_rows: 1, ..ScanSpan::over(Prefix(prefix)) };
            while !span.is_empty() {
                let call = Call::Scan { span: span.clone(), mode: ReadMode::Latest };
                match self.0.call(call).await? {
                    Outcome::Page { page, .. } if !page.rows.is_empty() => return Ok(true),
                    Outcome::Page { page, .. } => match page.resume {
                        Some(resume) => span.begin = resume,
                        None => break,
                    },
                    other => return Err(unexpected(&other)),
                }
            }
        }
        Ok(false)
    }
}

fn is_final(error: &ClientError) -> bool {
    use ClientError::{Closed, Forked, LoginRefused, Stopped, Tls};
    matches!(error, Closed | Forked | LoginRefused { .. } | Stopped { .. } | Tls { .. })
}

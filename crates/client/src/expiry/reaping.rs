//! Drives a [`Reaper`] with the calls of a client.

use std::time::{Duration, Instant};

use futures_lite::future::{or, pending};
use futures_timer::Delay;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_clock::Timestamp;
use palisade_router::{Call, REAPER_TIMEOUT, ReadMode, Reaper, RouterError, ScanSpan};
use palisade_wire::{self as wire, Outcome, Prefix, RecordKey};

use crate::{
    ClientError, FirstRenewal, InternalClient, Rejection, error::unexpected,
    state::open_snapshots::OpenSnapshot,
};

/// How long a reaper without records runs on, in microseconds. A lease may soon follow another.
const LINGER_US: u64 = 2_000_000;

impl InternalClient<'_> {
    /// Deletes expired keys and leases, until there have been none for two seconds. Its watch makes
    /// the database record ceilings, so call it again only once [`Self::needs_reaper`] is true.
    ///
    /// The user must read and write all keys. `report_lag` receives how far the deletes are behind,
    /// after each step. `opened_ts` is when a database of this process was opened.
    ///
    /// # Errors
    ///
    /// The client can make no more calls.
    pub async fn reap(
        self,
        opened_ts: Option<Timestamp>,
        report_lag: impl Fn(Duration),
    ) -> Result<(), ClientError> {
        let mut busy_us = 0;
        let has_ended = |reaper: &Reaper, now_us| {
            report_lag(Duration::from_micros(reaper.lag_us(now_us)));
            if !reaper.is_empty() {
                busy_us = now_us;
            }
            now_us >= busy_us + LINGER_US
        };
        self.reap_until(opened_ts, has_ended).await
    }

    /// Returns true if [`Self::reap`] may have work. A passing error counts as that.
    ///
    /// # Errors
    ///
    /// The client can make no more calls.
    pub async fn needs_reaper(self) -> Result<bool, ClientError> {
        self.has_expiries()
            .await
            .or_else(|error| if is_final(&error) { Err(error) } else { Ok(true) })
    }

    /// Deletes what is due in a database that was opened at `opened_ts`, for about `limit` at most.
    ///
    /// # Errors
    ///
    /// The client can make no more calls.
    pub async fn reap_overdue(
        self,
        opened_ts: Timestamp,
        limit: Duration,
    ) -> Result<(), ClientError> {
        let deadline = Instant::now() + limit;
        self.reap_until(Some(opened_ts), |reaper, _| reaper.is_idle() || Instant::now() >= deadline)
            .await
    }

    async fn reap_until(
        self,
        opened_ts: Option<Timestamp>,
        mut has_ended: impl FnMut(&Reaper, u64) -> bool,
    ) -> Result<(), ClientError> {
        let (client, epoch) = (self.0.with_timeout(REAPER_TIMEOUT), Instant::now());
        let now_us = || u64::try_from(epoch.elapsed().as_micros()).unwrap_or(u64::MAX);
        let (mut reaper, mut calls) = (Reaper::default(), FuturesUnordered::new());
        if let Some(opened_ts) = opened_ts {
            reaper.ignore_outages_before(opened_ts);
        }
        let mut protected: Option<OpenSnapshot> = None;
        loop {
            while let Some((id, call)) = reaper.next_call(now_us()) {
                calls.push(client.start_call(call, Duration::ZERO).map(move |result| (id, result)));
            }
            if has_ended(&reaper, now_us()) {
                return Ok(());
            }
            if reaper.protected_ts() != protected.as_ref().map(|open| open.at_ts) {
                protected = reaper
                    .protected_ts()
                    .map(|at_ts| client.open_snapshot(at_ts, FirstRenewal::AtOnce));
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
                Some((id, result)) => {
                    reaper.answered(id, result.map_err(|it| for_reaper(&it)), now_us());
                }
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

/// Converts an error for the reaper, which tells only collected versions from other failures.
fn for_reaper(error: &ClientError) -> RouterError {
    match error {
        ClientError::Rejected(Rejection::Collected) => {
            RouterError::Rejected(wire::Rejection::Collected)
        }
        _ => RouterError::NodeDown,
    }
}

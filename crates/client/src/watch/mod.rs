//! Watches: the changes of a span of keys, as they happen.
//!
//! A watch reads what was written between two timestamps, again and again. Each read is a snapshot
//! over all ranges, so a transaction is seen as a whole or not at all, and nothing is left out
//! between two reads. The next read waits at the leaders until the span is written, so changes are
//! pushed. [`WatchLoop`] chooses the reads.

pub(crate) mod change_feed;

use std::time::{Duration, Instant};

use futures_timer::Delay;
use palisade_clock::Timestamp;
use palisade_router::{Call, ScanSpan, WatchLoop};
use palisade_wire::{Basis, MAX_HOLD_US, MAX_KEY_BYTES, Outcome};

use crate::{
    Client, ClientError, FirstRenewal, KeySpan, Rejection, WatchEvent, error::unexpected,
    state::open_snapshots::OpenSnapshot, system_rows::SystemRows, transport::StartedCall,
};

/// A watch of a span of keys; see [`Client::watch`].
#[derive(Debug)]
pub struct Watch {
    client: Client,
    state: WatchLoop,
    system_rows: SystemRows,
    /// Makes the cluster keep the changes that were not returned. `None` once some are lost.
    protected: Option<OpenSnapshot>,
    /// The call that waits for changes. It outlives a dropped future, so that a loop which drops
    /// many does not leave a call behind for each.
    waiting: Option<StartedCall>,
    /// The zero of the state's time.
    epoch: Instant,
}

impl Client {
    /// Watches a span of keys: returns all changes that are acknowledged from now on.
    ///
    /// # Errors
    ///
    /// As for [`Watch::next_changes`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example(client: Client) -> Result<(), ClientError> {
    /// let mut watch = client.watch(Prefix("settings/")).await?;
    /// client.put("settings/color", "blue").await?;
    /// let changes = watch.next_changes().await?;
    /// let (key, value) = ("settings/color".into(), "blue".into());
    /// assert_eq!(changes[0].change, DataChange::Put { key, value });
    /// # Ok(()) }
    /// ```
    pub async fn watch(&self, span: impl KeySpan) -> Result<Watch, ClientError> {
        let (span, snapshot) = (ScanSpan::over(span), self.snapshot());
        span.check().map_err(ClientError::rejected)?;
        match snapshot.page(&first_row(&span), |span, mode| Call::Scan { span, mode }).await? {
            Outcome::Page { basis: Basis::AsOf(now_ts), .. } => {
                Ok(self.watch_of(SystemRows::of(&span), WatchLoop::from_present(span, now_ts, 0)))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Watches a span of keys: returns all changes after a timestamp. That is the timestamp of a
    /// snapshot, of a commit, or the [`Watch::seen_ts`] of a watch that has ended.
    ///
    /// The changes since then must still be there: for `retention_s` of the database, or for as
    /// long as a snapshot or watch of that time is open. The default is five minutes in a new
    /// cluster, and one second otherwise.
    ///
    /// # Errors
    ///
    /// [`ClientError::Rejected`] with [`Rejection::KeySize`]: a bound is longer than
    /// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). Not retryable.
    ///
    /// [`Rejection::KeySize`]: crate::Rejection::KeySize
    ///
    /// # Examples
    ///
    /// Read the present state, and follow it:
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example(client: Client) -> Result<(), ClientError> {
    /// let snapshot = client.snapshot();
    /// let jobs = snapshot.scan_prefix("jobs/").all().await?;
    /// let mut watch = client.watch_after(Prefix("jobs/"), snapshot.at_ts().unwrap())?;
    /// drop(snapshot);
    /// loop {
    ///     for event in watch.next_changes().await? {
    ///         println!("{:?}", event.change);
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch_after(
        &self,
        span: impl KeySpan,
        seen_ts: Timestamp,
    ) -> Result<Watch, ClientError> {
        let span = ScanSpan::over(span);
        span.check().map_err(ClientError::rejected)?;
        Ok(self.watch_of(SystemRows::of(&span), WatchLoop::after(span, seen_ts)))
    }

    fn watch_of(&self, system_rows: SystemRows, state: WatchLoop) -> Watch {
        let protected = Some(self.open_snapshot(state.seen_ts(), FirstRenewal::AtOnce));
        let (client, epoch) = (self.clone(), Instant::now());
        Watch { client, state, system_rows, protected, waiting: None, epoch }
    }
}

/// Returns the scan that sets the first timestamp of a watch. It needs the rights of the watch.
fn first_row(watched: &ScanSpan) -> ScanSpan {
    // No range holds an empty span, so the key at its beginning stands for it.
    let key = &watched.begin[..watched.begin.len().min(MAX_KEY_BYTES)];
    let span = if watched.is_empty() { ScanSpan::over(key..=key) } else { watched.clone() };
    ScanSpan { max_rows: 1, ..span }
}

/// Does the work of [`WatchLoop::answered`] with the types of the client.
pub(crate) fn answered(
    watch: &mut WatchLoop,
    result: Result<Outcome, ClientError>,
    now_us: u64,
) -> Result<Option<Vec<WatchEvent>>, ClientError> {
    if let Err(ClientError::Rejected(Rejection::Collected)) = result {
        return Err(ClientError::WatchTooOld { after_ts: watch.seen_ts() });
    }
    let events = watch.answered(Ok(result?), now_us).map_err(ClientError::of_router)?;
    Ok(events.map(|events| events.into_iter().map(WatchEvent::of).collect()))
}

impl Watch {
    /// Returns the timestamp up to which all changes were returned. Another watch can go on after
    /// it: see [`Client::watch_after`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example(client: Client) -> Result<(), ClientError> {
    /// let mut watch = client.watch(..).await?;
    /// watch.next_changes().await?;
    /// let same = client.watch_after(.., watch.seen_ts())?;
    /// # Ok(()) }
    /// ```
    pub fn seen_ts(&self) -> Timestamp {
        self.state.seen_ts()
    }

    /// Waits for the next changes, without a time limit. Returns those of one or more whole
    /// transactions, in the order of their timestamps, at least one. A transaction deletes spans
    /// before it writes keys. All of its changes in the span are held in memory, however many.
    ///
    /// Nothing is read before the next call, so a slow caller needs one page at most. The cluster
    /// keeps the changes between two calls for as long as a [`Snapshot`](crate::Snapshot) stays
    /// readable. With a retention of one second, they may be lost once all replicas of a range have
    /// restarted, or moved at cluster version 19. A future that is dropped loses no change.
    ///
    /// # Errors
    ///
    /// After an error, the next call goes on after the last changes that were returned.
    ///
    /// - [`ClientError::WatchTooOld`]: the next changes are no longer kept. Not retryable: read the
    ///   present state, and begin a new watch after it.
    /// - [`ClientError::Deadline`]: a range has not answered within the time limit of a call,
    ///   after a wait for changes of up to 20 seconds. Retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; async fn example(client: Client) -> Result<(), ClientError> {
    /// let mut watch = client.watch("settings/".."settings0").await?;
    /// for event in watch.next_changes().await? {
    ///     match event.change {
    ///         DataChange::Put { key, value } => println!("{key:?} is {value:?}"),
    ///         DataChange::Delete { key } => println!("{key:?} is gone"),
    ///         DataChange::DeleteSpan(span) => println!("everything in {span:?} is gone"),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn next_changes(&mut self) -> Result<Vec<WatchEvent>, ClientError> {
        self.next_changes_until(Timestamp::MAX).await
    }

    /// Like [`Watch::next_changes`], but returns an empty list once [`Watch::seen_ts`] has advanced
    /// by `limit` without a change. That takes about as long, or less if the watch lags. Store that
    /// timestamp too, so that a later watch of quiet keys can resume from it.
    ///
    /// # Errors
    ///
    /// As for [`Watch::next_changes`]. A range that does not answer delays the call beyond `limit`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut watch = client.watch(Prefix("settings/")).await?;
    /// let first_ts = watch.seen_ts();
    /// let changes = watch.next_changes_within(std::time::Duration::from_millis(10)).await?;
    /// assert!(changes.is_empty() && watch.seen_ts() > first_ts);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn next_changes_within(
        &mut self,
        limit: Duration,
    ) -> Result<Vec<WatchEvent>, ClientError> {
        let limit_us = u64::try_from(limit.as_micros()).unwrap_or(u64::MAX);
        self.next_changes_until(self.seen_ts().saturating_add_us(limit_us)).await
    }

    /// Like [`Watch::next_changes_within`], up to a timestamp. For index builds; no part of the
    /// public API.
    #[doc(hidden)]
    pub async fn next_changes_until(
        &mut self,
        wake_ts: Timestamp,
    ) -> Result<Vec<WatchEvent>, ClientError> {
        if wake_ts < self.state.wake_ts() {
            // The call of a dropped future may wait for longer.
            self.waiting = None;
        }
        self.state.wake_by(wake_ts);
        while let Some(result) = self.next_result().await {
            let now_us = self.now_us();
            let answered = answered(&mut self.state, result, now_us);
            if let Err(ClientError::WatchTooOld { .. }) = answered {
                self.protected = None;
            }
            if let Some(mut events) = answered? {
                self.system_rows.filter_events(&mut events);
                self.protected =
                    Some(self.client.open_snapshot(self.seen_ts(), FirstRenewal::AtOnce));
                if !events.is_empty() || wake_ts <= self.seen_ts() {
                    return Ok(events);
                }
            }
        }
        // The span can hold no key.
        if wake_ts == Timestamp::MAX {
            std::future::pending::<()>().await;
        }
        let wait_us = wake_ts.physical_us().saturating_sub(self.seen_ts().physical_us());
        Delay::new(Duration::from_micros(wait_us.min(MAX_HOLD_US))).await;
        Ok(Vec::new())
    }

    /// Makes the next call, or resumes the last one. Returns `None` if the span can hold no key.
    async fn next_result(&mut self) -> Option<Result<Outcome, ClientError>> {
        let result = match self.waiting.as_mut() {
            Some(waiting) => waiting.await,
            None => match self.state.next_call(self.now_us())? {
                call @ Call::AwaitChanges { max_hold_us, .. } => {
                    let started = self.client.start_call(call, Duration::from_micros(max_hold_us));
                    if started.is_delayed() {
                        started.await
                    } else {
                        self.waiting.insert(started).await
                    }
                }
                call => return Some(self.client.call(call).await),
            },
        };
        self.waiting = None;
        Some(result.map(|outcome| self.client.seen(outcome)))
    }

    /// Makes the watch return the changes of system keys too. For feeds; no part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn with_system_keys(mut self) -> Self {
        self.system_rows = SystemRows::Shown;
        self
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

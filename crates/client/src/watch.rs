//! Watches: the changes of a span of keys, as they happen.
//!
//! A watch reads what was written between two timestamps, again and again. Each read is a snapshot
//! over all ranges, so a transaction is seen as a whole or not at all, and nothing is left out
//! between two reads. The next read waits at the shards until its timestamp has passed, so an idle
//! watch costs about twelve requests per second and range.

use std::time::Instant;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Basis, Outcome, Row, Span};

use crate::{
    Client, ClientError, KeySpan,
    calls::ScanSpan,
    error::unexpected,
    open_snapshots::OpenSnapshot,
    snapshot::{First, Snapshot},
    transport::block_on,
};

/// The time between two reads, in microseconds: while there are changes, and at most.
const ACTIVE_US: u64 = 5_000;
const IDLE_US: u64 = 80_000;

/// A change that a [`Watch`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// What has changed.
    pub change: DataChange,
    /// The timestamp of the commit. All changes of a transaction have the same one.
    pub commit_ts: Timestamp,
}

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataChange {
    /// A key has a new value.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
    },
    /// A key was deleted. It may have had no value before.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// All keys of a span were deleted at once. One delete is several changes if the span lies in
    /// several ranges.
    DeleteSpan(Span),
}

/// A watch of a span of keys; see [`Client::watch`].
#[derive(Debug)]
pub struct Watch {
    client: Client,
    span: ScanSpan,
    /// All changes up to here were returned.
    seen_ts: Timestamp,
    /// Makes the cluster keep the later ones. `None` once some of them are gone.
    protected: Option<OpenSnapshot>,
    /// The timestamp of the last read, and when it had passed.
    read: Option<(Timestamp, Instant)>,
    /// How long after that timestamp the next one is, in microseconds, unless more time has passed.
    interval_us: u64,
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
        let any_row = ScanSpan { max_rows: 1, ..ScanSpan::new(span.begin.clone(), None) };
        match snapshot.page(&any_row).await? {
            Outcome::Page { basis: Basis::AsOf(now_ts), .. } => {
                let read = Some((now_ts, Instant::now()));
                Ok(Watch { read, ..self.watch_span(span, now_ts) })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Watches a span of keys: returns all changes after a timestamp. That is the timestamp of a
    /// snapshot, of a commit, or the [`Watch::seen_ts`] of a watch that has ended.
    ///
    /// The changes since then must still be there: for `retention_s` of the database, by default
    /// one second, or for as long as a snapshot or watch of that time is open.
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
        Ok(self.watch_span(span, seen_ts))
    }

    fn watch_span(&self, span: ScanSpan, seen_ts: Timestamp) -> Watch {
        let (client, protected) = (self.clone(), Some(self.open_snapshot(seen_ts)));
        Watch { client, span, seen_ts, protected, read: None, interval_us: ACTIVE_US }
    }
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
        self.seen_ts
    }

    /// Waits for the next changes, without a time limit. Returns those of one or more whole
    /// transactions, in the order of their timestamps, at least one. A transaction deletes spans
    /// before it writes keys.
    ///
    /// Nothing is read before the next call, so a slow caller needs no memory here. The cluster
    /// keeps the changes for 60 seconds ([`MAX_SNAPSHOT_AGE_US`](crate::MAX_SNAPSHOT_AGE_US))
    /// between two calls, unless all replicas of a range have restarted or moved meanwhile. A
    /// future that is dropped loses no change.
    ///
    /// # Errors
    ///
    /// After an error, the next call goes on after the last changes that were returned.
    ///
    /// - [`ClientError::WatchTooOld`]: the next changes are no longer kept. Not retryable: read the
    ///   present state, and begin a new watch after it.
    /// - [`ClientError::Deadline`]: a range has not answered within the time limit of a call.
    ///   Retryable.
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
        if self.span.is_empty() {
            return std::future::pending().await;
        }
        loop {
            let events = self.read().await?;
            if !events.is_empty() {
                self.interval_us = ACTIVE_US;
                return Ok(events);
            }
            self.interval_us = (2 * self.interval_us).min(IDLE_US);
        }
    }

    /// Reads the changes up to a new timestamp, or up to an earlier one if there are many.
    async fn read(&mut self) -> Result<Vec<WatchEvent>, ClientError> {
        let after_ts = self.seen_ts;
        let first = match self.read {
            None => First::Fresh,
            // The last read has returned only the first of its changes, or was given up.
            Some((read_ts, _)) if after_ts < read_ts => First::At(read_ts),
            Some((read_ts, at)) => {
                let passed_us = u64::try_from(at.elapsed().as_micros()).unwrap_or(u64::MAX);
                First::At(read_ts.saturating_add_us(passed_us.max(self.interval_us)))
            }
        };
        let snapshot = Snapshot::new(self.client.clone(), first);
        let mut left = Some(ScanSpan { after_ts: Some(after_ts), ..self.span.clone() });
        let (mut events, mut seen_ts) = (Vec::new(), Timestamp::MAX);
        while let Some(span) = left.filter(|span| !span.is_empty()) {
            let page = match snapshot.page(&span).await {
                Ok(Outcome::Page { page, .. }) => page,
                Ok(other) => return Err(unexpected(&other)),
                Err(ClientError::SnapshotTooOld { .. }) => {
                    self.protected = None;
                    return Err(ClientError::WatchTooOld { after_ts });
                }
                Err(error) => return Err(error),
            };
            if let Some(read_ts) = snapshot.at_ts()
                && self.read.is_none_or(|(before_ts, _)| before_ts < read_ts)
            {
                // It has just passed.
                self.read = Some((read_ts, Instant::now()));
            }
            seen_ts = seen_ts.min(page.as_of_ts);
            let spans = page.deleted_spans.into_iter();
            let spans = spans.map(|(span, ts)| (DataChange::DeleteSpan(span), ts));
            let writes = page.rows.into_iter();
            let writes = writes
                .map(|Row { key, value, version_ts }| (DataChange::Put { key, value }, version_ts));
            let deletes = page.deletes.into_iter();
            let deletes = deletes.map(|(key, ts)| (DataChange::Delete { key }, ts));
            let event = |(change, commit_ts)| WatchEvent { change, commit_ts };
            events.extend(spans.chain(writes).chain(deletes).map(event));
            left = page.resume.map(|resume| span.split(resume).1);
        }
        // A range that has sent only the first of its changes limits all others.
        events.retain(|event| event.commit_ts <= seen_ts);
        events.sort_by_key(|event| event.commit_ts);
        // The watch may begin in the future.
        self.seen_ts = seen_ts.max(after_ts);
        self.protected = Some(self.client.open_snapshot(self.seen_ts));
        Ok(events)
    }
}

/// A [`Watch`] that blocks the calling thread; see [`BlockingClient::watch`].
///
/// [`BlockingClient::watch`]: crate::BlockingClient::watch
#[derive(Debug)]
pub struct BlockingWatch(pub(crate) Watch);

impl BlockingWatch {
    /// Returns the timestamp up to which all changes were returned, like [`Watch::seen_ts`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let watch = client.watch(..)?;
    /// println!("all changes after {} follow", watch.seen_ts());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn seen_ts(&self) -> Timestamp {
        self.0.seen_ts()
    }

    /// Waits for the next changes, like [`Watch::next_changes`].
    ///
    /// # Errors
    ///
    /// As for [`Watch::next_changes`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade_client::*; fn example(client: BlockingClient) -> Result<(), ClientError> {
    /// let changes = client.watch("a".."b")?.next_changes()?;
    /// # Ok(()) }
    /// ```
    pub fn next_changes(&mut self) -> Result<Vec<WatchEvent>, ClientError> {
        block_on(self.0.next_changes())
    }
}

//! Reads a change feed, and acknowledges its transactions.

use std::time::Instant;

use palisade_clock::Timestamp;
use palisade_router::{ScanSpan, WatchLoop};
use palisade_wire::{ChangeFeedRecord, ChangeFeedStep as Step};

use super::{ChangeFeedError, ChangeFeedInfo, records::Records};
use crate::{
    Client, ClientError, DataChange, WatchEvent, system_rows::SystemRows, watch::answered,
};

/// Without changes, a call returns once it has advanced by this, in microseconds.
const PROGRESS_US: u64 = 1_000_000;

/// All ranges learn the position once it has risen by this, in microseconds, or by a quarter of the
/// limit of the feed. Each of them writes an entry for that.
const ADVANCE_US: u64 = 60_000_000;

/// The changes of one transaction within the span of a [`ChangeFeed`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedTransaction {
    /// The timestamp of the commit. Transactions in different ranges may have the same one, and are
    /// then delivered as one.
    pub commit_ts: Timestamp,
    /// At least one change. Spans are deleted before keys are written. The delete of a key without
    /// a value may be left out.
    pub changes: Vec<DataChange>,
}

/// The reader of a change feed; see [`Client::open_change_feed`].
///
/// It delivers whole transactions in the order of their timestamps, each once. The next reader
/// begins after the last acknowledgement, so it may deliver some of them again.
///
/// # Examples
///
/// ```
/// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
/// client.create_change_feed("search", Prefix("user/"), Default::default()).await?;
/// let committed = client.put("user/42", "Ann").await?;
///
/// let mut feed = client.open_change_feed("search").await?;
/// while feed.seen_ts() < committed.commit_ts {
///     for transaction in feed.next_transactions().await? {
///         println!("{}: {:?}", transaction.commit_ts, transaction.changes);
///     }
///     feed.acknowledge(feed.seen_ts()).await?;
/// }
/// # Ok::<(), Error>(()) }).unwrap();
/// ```
#[derive(Debug)]
pub struct ChangeFeed {
    client: Client,
    /// With the last position that the first range has reported.
    record: ChangeFeedRecord,
    /// The time of that range when the feed was opened.
    opened_ts: Timestamp,
    watch: WatchLoop,
    system_rows: SystemRows,
    /// The zero of the watch's time.
    epoch: Instant,
    /// The position that was last sent to all ranges.
    advanced_ts: Timestamp,
}

impl ChangeFeed {
    pub(super) async fn open(
        client: &Client,
        record: ChangeFeedRecord,
        opened_ts: Timestamp,
    ) -> Result<Self, ChangeFeedError> {
        let feed = Self {
            client: client.clone(),
            watch: WatchLoop::after(span_of(&record), record.position_ts),
            system_rows: SystemRows::of(&span_of(&record)),
            record,
            opened_ts,
            epoch: Instant::now(),
            advanced_ts: Timestamp::ZERO,
        };
        feed.check_ranges().await?;
        Ok(feed)
    }

    /// Makes the feed deliver the changes of system keys too. For restores; no part of the public
    /// API.
    #[doc(hidden)]
    #[must_use]
    pub fn with_system_keys(self) -> Self {
        Self { system_rows: SystemRows::Shown, ..self }
    }

    /// Describes the feed, with its last known position and its lag when it was opened.
    pub fn info(&self) -> ChangeFeedInfo {
        ChangeFeedInfo::of(&self.record, self.opened_ts)
    }

    /// Returns a timestamp that is not below that of any commit that was acknowledged before the
    /// feed was opened. A reader has caught up once [`ChangeFeed::seen_ts`] reaches it.
    pub fn opened_ts(&self) -> Timestamp {
        self.opened_ts
    }

    /// Returns the timestamp up to which all transactions were returned.
    pub fn seen_ts(&self) -> Timestamp {
        self.watch.seen_ts()
    }

    /// Leaves out the transactions up to a timestamp. This suits a caller that stores its position
    /// together with its results, and may have stopped before it acknowledged that position.
    pub fn skip_to(&mut self, seen_ts: Timestamp) {
        if self.seen_ts() < seen_ts {
            self.watch = WatchLoop::after(span_of(&self.record), seen_ts);
        }
    }

    /// Waits for the next transactions. Without any, it returns an empty list once
    /// [`ChangeFeed::seen_ts`] has risen by a second or has reached [`ChangeFeed::opened_ts`].
    /// Acknowledge that too, or a feed without changes expires.
    ///
    /// A future that is dropped loses no transaction. Each one is held in memory as a whole.
    ///
    /// # Errors
    ///
    /// After an error, the next call goes on after the last transactions that were returned.
    ///
    /// - [`ChangeFeedError::Expired`], [`ChangeFeedError::HistoryLost`],
    ///   [`ChangeFeedError::Overtaken`] or [`ChangeFeedError::NotFound`]: the next changes are no
    ///   longer kept. Not retryable.
    /// - [`ChangeFeedError::Client`], as for [`Watch::next_changes`](crate::Watch::next_changes).
    pub async fn next_transactions(
        &mut self,
    ) -> Result<Vec<CommittedTransaction>, ChangeFeedError> {
        let mut due_ts = self.seen_ts().saturating_add_us(PROGRESS_US);
        if self.seen_ts() < self.opened_ts {
            due_ts = due_ts.min(self.opened_ts);
        }
        // A reader that lags has no reason to wait for a change.
        self.watch.wake_by(if self.seen_ts() < self.opened_ts { Timestamp::ZERO } else { due_ts });
        while let Some(call) = self.watch.next_call(self.now_us()) {
            let (result, now_us) = (self.client.call(call).await, self.now_us());
            match answered(&mut self.watch, result, now_us) {
                Ok(Some(mut events)) => {
                    self.system_rows.filter_events(&mut events);
                    if !events.is_empty() || due_ts <= self.seen_ts() {
                        return Ok(transactions_of(events));
                    }
                }
                Ok(None) => {}
                Err(ClientError::WatchTooOld { .. }) => return Err(self.explain_loss().await),
                Err(error) => return Err(error.into()),
            }
        }
        unreachable!("the span of a feed has keys")
    }

    /// Records durably that all transactions up to `position_ts` were processed. The next reader
    /// begins after it, and the database releases their history. A position below an earlier one
    /// has no effect.
    ///
    /// This is a write in one range. The first call, the first one that reaches
    /// [`ChangeFeed::opened_ts`], and then one a minute, write in all ranges.
    ///
    /// # Errors
    ///
    /// - [`ChangeFeedError::Invalid`] if the position is above [`ChangeFeed::seen_ts`].
    /// - [`ChangeFeedError::Expired`], [`ChangeFeedError::HistoryLost`] and
    ///   [`ChangeFeedError::NotFound`]. Not retryable.
    /// - [`ChangeFeedError::Client`], as for [`Client::get`]. The position may have risen.
    pub async fn acknowledge(&mut self, position_ts: Timestamp) -> Result<(), ChangeFeedError> {
        if position_ts > self.seen_ts() {
            return Err(ChangeFeedError::Invalid(
                "a change feed can't acknowledge transactions that it has not returned",
            ));
        }
        let wanted = ChangeFeedRecord { position_ts, ..self.record.clone() };
        match Records(&self.client).change_first(Step::Acknowledge, &wanted).await {
            Ok(position_ts) => self.record.position_ts = position_ts,
            Err(ChangeFeedError::Expired { .. }) => {
                return Err(ChangeFeedError::expired(&self.record));
            }
            Err(error) => return Err(error),
        }
        let interval_us = ADVANCE_US.min(self.record.max_age_us / 4);
        // A reader that has caught up may end now, while a move waits for its position.
        let has_caught_up =
            self.advanced_ts < self.opened_ts && self.opened_ts <= self.record.position_ts;
        if has_caught_up
            || self.advanced_ts.saturating_add_us(interval_us) <= self.record.position_ts
        {
            self.advanced_ts = self.record.position_ts;
            // A range that misses this keeps more, and must not stop the feeds of other keys.
            let results = Records(&self.client).change_all(Step::Advance, &self.record).await;
            if results.is_ok_and(|results| results.iter().any(Result::is_err)) {
                return self.check_ranges().await;
            }
        }
        Ok(())
    }

    /// Checks that the ranges of the span know the feed. One that `palisade recover` has created
    /// empty does not, and its watch would miss the lost transactions without an error.
    async fn check_ranges(&self) -> Result<(), ChangeFeedError> {
        let results = Records(&self.client).change_own(Step::Advance, &self.record).await?;
        match results.into_iter().find_map(Result::err) {
            Some(ChangeFeedError::NotFound { .. }) => Err(self.explain_loss().await),
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Returns why a range lacks the next changes.
    async fn explain_loss(&self) -> ChangeFeedError {
        let (name, after_ts) = (self.record.name.clone(), self.seen_ts());
        let (feed, now_ts) = match Records(&self.client).find(&name).await {
            Ok(found) => found,
            Err(error) => return error,
        };
        if !feed.is_same_feed(&self.record) || feed.phase != self.record.phase {
            ChangeFeedError::NotFound { name }
        } else if feed.is_expired(now_ts) {
            ChangeFeedError::expired(&feed)
        } else if after_ts < feed.position_ts {
            ChangeFeedError::Overtaken { name, position_ts: feed.position_ts }
        } else {
            ChangeFeedError::HistoryLost { name, after_ts }
        }
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

fn span_of(record: &ChangeFeedRecord) -> ScanSpan {
    ScanSpan::new(record.span.begin.clone(), record.span.end.clone())
}

/// Groups events that are in the order of their timestamps.
fn transactions_of(events: Vec<WatchEvent>) -> Vec<CommittedTransaction> {
    let mut transactions = Vec::<CommittedTransaction>::new();
    for WatchEvent { change, commit_ts } in events {
        match transactions.last_mut().filter(|last| last.commit_ts == commit_ts) {
            Some(last) => last.changes.push(change),
            None => transactions.push(CommittedTransaction { commit_ts, changes: vec![change] }),
        }
    }
    transactions
}

//! Creates, lists, opens and deletes change feeds.

use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_wire::{ChangeFeedPhase, ChangeFeedRecord, ChangeFeedStep as Step, Span};

use super::{
    ChangeFeed, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, ChangeFeedState,
    records::Records,
};
use crate::{Client, KeySpan};

impl Client {
    /// Creates a change feed of a span of keys. It delivers all transactions that are acknowledged
    /// after this call, and none that was acknowledged before. The name has 1 to 64 ASCII letters,
    /// digits and `-_.`, and each bound of the span has at most 1,024 bytes.
    ///
    /// From now on, all ranges keep their changes on disk from the position of the feed on, whether
    /// or not a program runs. So this needs the rights to read and write all keys.
    ///
    /// # Errors
    ///
    /// - [`ChangeFeedError::Invalid`], [`ChangeFeedError::Exists`], [`ChangeFeedError::TooMany`],
    ///   [`ChangeFeedError::StartTooOld`] and [`ChangeFeedError::NotFinalized`]. Not retryable.
    /// - [`ChangeFeedError::Client`], as for [`Client::get`]. The feed may exist then. Repeating
    ///   the call replaces one that is incomplete, and returns `Exists` for a complete one.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let feed = client.create_change_feed("search", Prefix("user/"), Default::default()).await?;
    /// // The state that the feed continues.
    /// let users = client.snapshot_at(feed.position_ts).scan_prefix("user/").all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn create_change_feed(
        &self,
        name: &str,
        span: impl KeySpan,
        options: ChangeFeedOptions,
    ) -> Result<ChangeFeedInfo, ChangeFeedError> {
        let mut feed = self.new_record(name, span, options).await?;
        let records = Records(self);
        let mut first_ts = records.change_first(Step::Create, &feed).await?;
        let held = records.change_all(Step::Hold, &feed).await?;
        let held = held.into_iter().try_for_each(|it| it.map(|ts| first_ts = first_ts.max(ts)));
        let too_old = options.after_ts.filter(|after_ts| *after_ts < first_ts);
        let too_old = too_old.map(|after_ts| ChangeFeedError::StartTooOld { after_ts, first_ts });
        if let Some(error) = held.err().or(too_old) {
            // A feed that stays behind is incomplete, so the next creation replaces it.
            let _ = self.delete_record(&feed).await;
            return Err(error);
        }
        if feed.position_ts < first_ts {
            // A range takes the position of a feed as proof that it has the history from there on.
            feed.position_ts = first_ts;
            records.change_all(Step::Advance, &feed).await?;
        }
        match records.change_first(Step::Activate, &feed).await {
            Ok(_) => feed.phase = ChangeFeedPhase::Active,
            // A later creation has taken the name, or a deletion has overtaken some holds.
            Err(ChangeFeedError::NotFound { name }) => {
                let _ = self.delete_record(&feed).await;
                return Err(ChangeFeedError::Exists { name });
            }
            Err(error) => return Err(error),
        }
        Ok(ChangeFeedInfo::of(&feed, feed.created_ts))
    }

    async fn new_record(
        &self,
        name: &str,
        span: impl KeySpan,
        options: ChangeFeedOptions,
    ) -> Result<ChangeFeedRecord, ChangeFeedError> {
        if options.max_age < Duration::from_secs(1) {
            return Err(ChangeFeedError::Invalid("the limit of a change feed is at least 1 s"));
        }
        let ((begin, end), created_ts) = (span.into_bounds(), self.present_ts().await?);
        let feed = ChangeFeedRecord {
            name: name.to_owned(),
            span: Span { begin, end },
            created_ts,
            max_age_us: u64::try_from(options.max_age.as_micros()).unwrap_or(u64::MAX),
            position_ts: options.after_ts.unwrap_or(created_ts),
            phase: ChangeFeedPhase::Creating,
        };
        feed.check().map_err(ChangeFeedError::Invalid)?;
        if feed.is_expired(created_ts) {
            return Err(ChangeFeedError::Invalid(
                "the start of the change feed is older than its limit",
            ));
        }
        Ok(feed)
    }

    /// Returns the change feeds whose spans the user may read, in the order of their names.
    ///
    /// # Errors
    ///
    /// [`ChangeFeedError::NotFinalized`], or [`ChangeFeedError::Client`] as for [`Client::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// for feed in client.change_feeds().await? {
    ///     println!("{} is {:?} behind", feed.name, feed.lag);
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn change_feeds(&self) -> Result<Vec<ChangeFeedInfo>, ChangeFeedError> {
        let describe = async |(feed, now_ts): (ChangeFeedRecord, _)| {
            let mut info = ChangeFeedInfo::of(&feed, now_ts);
            if info.state == ChangeFeedState::Active
                && Records(self).has_lost_changes(&feed).await?
            {
                info.state = ChangeFeedState::Lost;
            }
            Ok(info)
        };
        try_join_all(Records(self).list().await?.into_iter().map(describe)).await
    }

    /// Opens a change feed, to read the transactions after its position. This needs the right to
    /// read its span. A feed has one position: two readers both receive all transactions, and the
    /// acknowledgements of one release them for both.
    ///
    /// # Errors
    ///
    /// - [`ChangeFeedError::NotFound`], [`ChangeFeedError::Incomplete`],
    ///   [`ChangeFeedError::Expired`], [`ChangeFeedError::HistoryLost`] and
    ///   [`ChangeFeedError::NotFinalized`]. Not retryable.
    /// - [`ChangeFeedError::Client`], as for [`Client::get`].
    ///
    /// # Examples
    ///
    /// See [`ChangeFeed`].
    pub async fn open_change_feed(&self, name: &str) -> Result<ChangeFeed, ChangeFeedError> {
        let (feed, now_ts) = Records(self).find(name).await?;
        if feed.phase != ChangeFeedPhase::Active {
            return Err(ChangeFeedError::Incomplete { name: feed.name });
        }
        if feed.is_expired(now_ts) {
            return Err(ChangeFeedError::expired(&feed));
        }
        ChangeFeed::open(self, feed, now_ts).await
    }

    /// Deletes a change feed, and releases its history. This needs the rights to read and write all
    /// keys.
    ///
    /// # Errors
    ///
    /// - [`ChangeFeedError::NotFound`] and [`ChangeFeedError::NotFinalized`]. Not retryable.
    /// - [`ChangeFeedError::Client`], as for [`Client::get`]. The feed may be incomplete then, or
    ///   deleted: repeat the call.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.create_change_feed("search", .., Default::default()).await?;
    /// client.delete_change_feed("search").await?;
    /// assert!(client.change_feeds().await?.is_empty());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete_change_feed(&self, name: &str) -> Result<(), ChangeFeedError> {
        let (feed, _) = Records(self).find(name).await?;
        self.delete_record(&feed).await
    }

    async fn delete_record(&self, feed: &ChangeFeedRecord) -> Result<(), ChangeFeedError> {
        match Records(self).change_first(Step::Deactivate, feed).await {
            Ok(_) | Err(ChangeFeedError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        // A range refuses a removal only if it has no such record.
        Records(self).change_all(Step::Remove, feed).await?;
        Ok(())
    }
}

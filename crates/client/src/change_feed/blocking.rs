//! The calls of change feeds that block the calling thread.

use palisade_clock::Timestamp;

use super::{ChangeFeed, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, CommittedTransaction};
use crate::{BlockingClient, KeySpan, transport::block_on};

/// A [`ChangeFeed`] that blocks the calling thread; see [`BlockingClient::open_change_feed`].
///
/// # Examples
///
/// ```
/// # use palisade::*; let client = open_blocking("mem:")?;
/// client.create_change_feed("search", Prefix("user/"), ChangeFeedOptions::new())?;
/// client.put("user/42", "Ann")?;
///
/// let mut feed = client.open_change_feed("search")?;
/// while feed.seen_ts() < feed.opened_ts() {
///     println!("{:?}", feed.next_transactions()?);
///     feed.acknowledge(feed.seen_ts())?;
/// }
/// assert_eq!(client.change_feeds()?[0].position_ts, feed.seen_ts());
/// client.delete_change_feed("search")?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
pub struct BlockingChangeFeed(ChangeFeed);

impl BlockingClient {
    /// Creates a feed, like [`Client::create_change_feed`](crate::Client::create_change_feed).
    ///
    /// # Errors
    ///
    /// As for that call.
    ///
    /// # Examples
    ///
    /// See [`BlockingChangeFeed`].
    pub fn create_change_feed(
        &self,
        name: &str,
        span: impl KeySpan,
        options: ChangeFeedOptions,
    ) -> Result<ChangeFeedInfo, ChangeFeedError> {
        block_on(self.inner().create_change_feed(name, span, options))
    }

    /// Lists the change feeds, like [`Client::change_feeds`](crate::Client::change_feeds).
    ///
    /// # Errors
    ///
    /// As for that call.
    ///
    /// # Examples
    ///
    /// See [`BlockingChangeFeed`].
    pub fn change_feeds(&self) -> Result<Vec<ChangeFeedInfo>, ChangeFeedError> {
        block_on(self.inner().change_feeds())
    }

    /// Opens a change feed, like [`Client::open_change_feed`](crate::Client::open_change_feed).
    ///
    /// # Errors
    ///
    /// As for that call.
    ///
    /// # Examples
    ///
    /// See [`BlockingChangeFeed`].
    pub fn open_change_feed(&self, name: &str) -> Result<BlockingChangeFeed, ChangeFeedError> {
        block_on(self.inner().open_change_feed(name)).map(BlockingChangeFeed)
    }

    /// Deletes a feed, like [`Client::delete_change_feed`](crate::Client::delete_change_feed).
    ///
    /// # Errors
    ///
    /// As for that call.
    ///
    /// # Examples
    ///
    /// See [`BlockingChangeFeed`].
    pub fn delete_change_feed(&self, name: &str) -> Result<(), ChangeFeedError> {
        block_on(self.inner().delete_change_feed(name))
    }
}

impl BlockingChangeFeed {
    /// Describes the feed, like [`ChangeFeed::info`].
    pub fn info(&self) -> ChangeFeedInfo {
        self.0.info()
    }

    /// Returns the timestamp at which a reader has caught up, like [`ChangeFeed::opened_ts`].
    pub fn opened_ts(&self) -> Timestamp {
        self.0.opened_ts()
    }

    /// Returns the timestamp up to which all transactions were returned.
    pub fn seen_ts(&self) -> Timestamp {
        self.0.seen_ts()
    }

    /// Leaves out the transactions up to a timestamp, like [`ChangeFeed::skip_to`].
    pub fn skip_to(&mut self, seen_ts: Timestamp) {
        self.0.skip_to(seen_ts);
    }

    /// Waits for the next transactions, like [`ChangeFeed::next_transactions`].
    ///
    /// # Errors
    ///
    /// As for that call.
    pub fn next_transactions(&mut self) -> Result<Vec<CommittedTransaction>, ChangeFeedError> {
        block_on(self.0.next_transactions())
    }

    /// Records the position durably, like [`ChangeFeed::acknowledge`].
    ///
    /// # Errors
    ///
    /// As for that call.
    pub fn acknowledge(&mut self, position_ts: Timestamp) -> Result<(), ChangeFeedError> {
        block_on(self.0.acknowledge(position_ts))
    }
}

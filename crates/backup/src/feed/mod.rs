//! Files with the transactions of a change feed, and the restore to a point in time.
//!
//! ```text
//! feed created    backup                    the time to restore
//!      |------------|-----------------------------|---------|      the feed file ends
//!                   └─ transactions that are replayed ─┘
//! ```
//!
//! Invariants:
//! - A file has all transactions from the position in its first line to its last progress line.
//! - No position is acknowledged before its progress line is durable.
//! - A restore writes nothing unless the backups and the files cover all time up to its target.

mod error;
mod extent;
mod lines;
mod overlay;
mod point_in_time;
#[cfg(test)]
mod tests;
mod writer;

pub use error::FeedFileError;
pub use lines::FeedLines;
pub use point_in_time::{PointInTime, restore_at, verify_at};
pub use writer::FeedFile;

use palisade_client::{ChangeFeedError, ChangeFeedInfo, Client, ClientError, Span, Timestamp};

use crate::database::repeat;

fn has_all_keys(span: &Span) -> bool {
    span.begin.is_empty() && span.end.is_none()
}

/// Returns the creation times of the feeds that can continue a backup of this database.
pub(crate) async fn continuing_feeds(client: &Client) -> Result<Vec<Timestamp>, ClientError> {
    let list = || async {
        match client.change_feeds().await {
            Err(ChangeFeedError::Client(error)) => Err(error),
            // A cluster of version 19 has none.
            feeds => Ok(feeds.unwrap_or_default()),
        }
    };
    let id = |feed: &ChangeFeedInfo| has_all_keys(&feed.span).then_some(feed.created_ts);
    Ok(repeat(list).await?.iter().filter_map(id).collect())
}

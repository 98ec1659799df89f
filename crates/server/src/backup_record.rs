//! The progress of a schedule of backups, which nodes report as metrics and on their web pages.

use std::time::SystemTime;

use palisade_client::{ChangeFeedInfo, Client, ClientError};
use palisade_wire::SYSTEM_PREFIX;
use serde::{Deserialize, Serialize};

/// The value of a system key, as JSON. It counts while the change feed of its schedule exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// The name of that feed.
    pub feed: String,
    /// The directory or the URL with the backups.
    pub place: String,
    /// It never changes, because a restore takes either only encrypted files or none.
    pub is_encrypted: bool,
    /// The time between two backups, in seconds.
    pub interval_s: u64,
    /// The Unix time of the last good backup, in seconds. Until then, that of the first start.
    pub since_s: u64,
    /// The size of that backup, or `None` before the first one.
    pub bytes: Option<u64>,
}

impl BackupRecord {
    /// Returns the key of the schedule that has a feed.
    pub fn key_of(feed: &str) -> Vec<u8> {
        [SYSTEM_PREFIX, b"b/", feed.as_bytes()].concat()
    }

    pub(crate) async fn read_all(
        client: &Client,
        feeds: &[ChangeFeedInfo],
    ) -> Result<Vec<Self>, ClientError> {
        let stored = client.get_many(feeds.iter().map(|it| Self::key_of(&it.name))).await?;
        // The name becomes the label of a metric, so only that of the feed itself is trusted.
        let records = feeds.iter().zip(stored).filter_map(|(feed, stored)| {
            Some(Self { feed: feed.name.clone(), ..serde_json::from_slice(&stored?.value).ok()? })
        });
        Ok(records.collect())
    }

    pub(crate) fn age_s(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().saturating_sub(self.since_s)
    }
}

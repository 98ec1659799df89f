//! The change feeds, the backups and the expiries on the web page.

use std::time::Duration;

use palisade_client::{ChangeFeedError, Client};
use palisade_wire::RecordKey;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::BackupRecord;

/// The page counts at most so many records of each kind.
const MAX_COUNTED: usize = 1000;

/// How long a reading is shown. Taking one asks all ranges of each feed.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The latest reading.
#[derive(Debug, Default)]
pub(super) struct Records(Option<(Instant, Value)>);

impl Records {
    /// Returns `None` if the records can't be read within `limit`.
    pub(super) async fn latest(&mut self, client: &Client, limit: Duration) -> Option<Value> {
        if self.0.as_ref().is_none_or(|(taken, _)| taken.elapsed() >= MAX_AGE) {
            self.0 = Some((Instant::now(), timeout(limit, overview(client)).await.ok()?.ok()?));
        }
        self.0.as_ref().map(|(_, overview)| overview.clone())
    }
}

async fn overview(client: &Client) -> Result<Value, ChangeFeedError> {
    let feeds = client.change_feeds().await?;
    let count = async |prefix| {
        let rows = client.scan_prefix(prefix).limit(MAX_COUNTED).all().await?;
        let records = rows.iter().filter_map(|it| RecordKey::parse(&it.key));
        let count = records.filter(|it| !matches!(it, RecordKey::Renewal(_))).count();
        Ok::<_, ChangeFeedError>(json!({ "count": count, "has_more": rows.len() == MAX_COUNTED }))
    };
    let described = feeds.iter().map(|feed| {
        json!({
            "name": feed.name,
            "state": format!("{:?}", feed.state).to_lowercase(),
            "lag_s": feed.lag.as_secs(),
            "max_age_s": feed.max_age.as_secs(),
        })
    });
    Ok(json!({
        "feeds": Vec::from_iter(described),
        "backups": BackupRecord::read_all(client, &feeds).await?,
        "expiries": count(RecordKey::EXPIRIES).await?,
        "leases": count(RecordKey::LEASES).await?,
    }))
}

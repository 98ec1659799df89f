//! The time of the database, and waiting for a change.
//!
//! A timer of this process only decides when to read again. Whether a deadline has passed is
//! decided by the timestamp of that read.

use std::time::Duration;

use futures_lite::future;
use futures_timer::Delay;
use palisade_client::{Client, ClientError, KeySpan, Snapshot, Timestamp};

/// Longest single sleep, about 100 years. A later end may be beyond the range of an `Instant`.
const MAX_SLEEP: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// Returns the timestamp of a snapshot. Reads `key`, unless an earlier read has set it.
pub(super) async fn snapshot_ts(snapshot: &Snapshot, key: &[u8]) -> Result<Timestamp, ClientError> {
    loop {
        if let Some(at_ts) = snapshot.at_ts() {
            return Ok(at_ts);
        }
        snapshot.get(key).await?;
    }
}

/// Returns the timestamp that lies `duration` after `ts`, or the highest one.
pub(super) fn after(ts: Timestamp, duration: Duration) -> Timestamp {
    ts.saturating_add_us(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

/// Returns the time from `now_ts` to `due_ts`, or zero if that has passed.
pub(super) fn until(now_ts: Timestamp, due_ts: Timestamp) -> Duration {
    Duration::from_micros(due_ts.physical_us().saturating_sub(now_ts.physical_us()))
}

/// Waits on any executor.
pub(super) async fn sleep(duration: Duration) {
    Delay::new(duration.min(MAX_SLEEP)).await;
}

/// Waits until a key of `span` changes after `seen_ts`, for at most `limit`. May return earlier, so
/// the caller reads the state again.
pub(super) async fn wait_for_change(
    client: &Client,
    span: impl KeySpan,
    seen_ts: Timestamp,
    limit: Duration,
) -> Result<(), ClientError> {
    let mut watch = client.watch_after(span, seen_ts)?;
    let changed = async {
        match watch.next_changes().await {
            Ok(_) | Err(ClientError::WatchTooOld { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    };
    let timed_out = async {
        sleep(limit).await;
        Ok(())
    };
    future::or(changed, timed_out).await
}

//! Waits that outlast an outage of the database.

use std::time::Duration;

use palisade_client::{ClientError, Watch, WatchEvent};

use super::time::sleep;

/// Some retryable errors are returned at once, so a retry without a pause could spin.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn pause_before_retry() {
    sleep(RETRY_PAUSE).await;
}

/// Returns the next changes of a watch, or an error that is not retryable.
pub(super) async fn next_changes(watch: &mut Watch) -> Result<Vec<WatchEvent>, ClientError> {
    loop {
        match watch.next_changes().await {
            Err(error) if error.is_retryable() => pause_before_retry().await,
            result => return result,
        }
    }
}

//! Tests of the queue, the outbox and sagas.

mod faults;
mod outbox;
mod queue;
mod saga;
mod saga_faults;

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use crate::{BlockingClient, recipes::RecipeError};

/// A time that no test reaches, unless it fails.
const LONG: Duration = Duration::from_secs(600);
/// The shortest lease or pause. No test depends on finishing within it.
const SHORT: Duration = Duration::from_millis(1);

/// Returns a database whose ranges divide the rows of the queue, the outbox and the saga `a`.
fn database() -> BlockingClient {
    let split_keys = ["a\0ok", "a\0qq", "a\0qt", "a\0st"].map(Into::into).into();
    let storage = crate::StorageOptions { split_keys, ..Default::default() };
    let options = crate::ClientOptions { timeout: LONG, ..Default::default() };
    crate::DatabaseBuilder::from(options).storage(storage).open_memory().unwrap().into()
}

/// Returns the integer in a key, or 0.
fn number(db: &BlockingClient, key: impl AsRef<[u8]>) -> i64 {
    db.get(key).unwrap().map_or(0, |row| i64::from_be_bytes(row.value[..].try_into().unwrap()))
}

/// Returns true once a key has been written twice more, or false if that does not happen.
#[expect(clippy::disallowed_methods, reason = "waits for another thread")]
fn await_rewrites(db: &BlockingClient, key: &str) -> bool {
    let (start, mut versions) = (Instant::now(), BTreeSet::new());
    while versions.len() < 3 && start.elapsed() < LONG / 10 {
        versions.insert(db.get(key).unwrap().unwrap().version_ts);
        thread::sleep(SHORT);
    }
    versions.len() == 3
}

#[track_caller]
fn assert_invalid<T>(result: Result<T, RecipeError>, cause: &str) {
    let Err(error @ RecipeError::InvalidArgument { .. }) = result else { panic!("for {cause}") };
    assert!(error.to_string().contains(cause), "{error}");
}

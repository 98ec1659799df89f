//! Idempotency keys, each remembered for a window of time.
//!
//! A key is a row without a value, which expires at the end of the window.

use std::time::Duration;

use palisade_client::{Bytes, Transaction};

use super::{error::RecipeError, namespace::check_length, retries::check_positive};

const DEFAULT_WINDOW: Duration = Duration::from_secs(24 * 3_600);
const MAX_WINDOW: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// The keys under one prefix.
#[derive(Clone, Debug)]
pub(super) struct SeenKeys {
    prefix: Bytes,
    window: Duration,
}

impl SeenKeys {
    pub(super) fn new(prefix: Bytes) -> Self {
        Self { prefix, window: DEFAULT_WINDOW }
    }

    pub(super) fn set_window(&mut self, window: Duration) -> Result<(), RecipeError> {
        check_positive("the window", window)?;
        if window > MAX_WINDOW {
            return Err(RecipeError::invalid_argument("the window", "it is over ten years"));
        }
        self.window = window;
        Ok(())
    }

    /// Records a key in `tx`. Returns false if it is known, which does not prolong its window.
    pub(super) async fn insert(
        &self,
        tx: &mut Transaction,
        key: &[u8],
    ) -> Result<bool, RecipeError> {
        check_length("the idempotency key", key)?;
        let row = Bytes::from([&self.prefix, key].concat());
        let is_new = tx.get_for_update(row.clone()).await?.is_none();
        if is_new {
            tx.put_expiring(row, "", self.window)?;
        }
        Ok(is_new)
    }
}

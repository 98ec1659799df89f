//! Numbers that are reserved outside of transactions, in blocks that grow with their use.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_client::{Arithmetic, Client, ClientError, Commit, Timestamp};
use palisade_sql_values::error::Result;
use parking_lot::Mutex;

use super::errors::of_client;
use crate::environment::Environment;

/// A block is twice as large as the one before, if that has lasted for less than this.
const SHORT_TIME: Duration = Duration::from_millis(100);
const MAX_BLOCK: i64 = 1 << 14;

/// A further counter makes the process forget all blocks, which leaves gaps.
const MAX_COUNTERS: usize = 1 << 16;

type SharedBlock = Arc<tokio::sync::Mutex<Block>>;

/// The numbers that a process has reserved. Its threads share them, so that they count without
/// gaps. Users do not, because the store checks the right to write only in a reservation.
#[derive(Clone, Debug, Default)]
pub(super) struct Counters(Arc<Mutex<Reserved>>);

#[derive(Debug, Default)]
struct Reserved {
    /// No restore has ended between this timestamp and any of the reservations.
    bound_ts: Option<Timestamp>,
    /// By their keys and users.
    blocks: BTreeMap<(Bytes, String), SharedBlock>,
}

#[derive(Debug, Default)]
struct Block {
    left: Range<i64>,
    size: i64,
    reserved_at: Option<Instant>,
    tag: u32,
}

/// Returns the next numbers of a counter. Its first one is 1.
pub(super) async fn reserve(client: &Client, key: Bytes, count: i64) -> Result<Range<i64>> {
    let results = client
        .commit_returning(Commit::new().compute(key.clone(), Arithmetic::Add(count)))
        .await
        .map_err(of_client)?;
    let end = results.get(key).expect("the commit has computed it").saturating_add(1);
    Ok(end - count..end)
}

impl Counters {
    pub(super) fn bound_ts(&self) -> Option<Timestamp> {
        self.0.lock().bound_ts
    }

    /// Forgets all blocks, and changes the bound, unless another thread has changed it first.
    pub(super) fn rebind(&self, old_ts: Option<Timestamp>, new_ts: Option<Timestamp>) {
        let mut reserved = self.0.lock();
        if reserved.bound_ts == old_ts {
            *reserved = Reserved { bound_ts: new_ts, blocks: BTreeMap::new() };
        }
    }

    /// Returns a number for a client with a bound, and a random tag of its block. A restore sets
    /// counters back, so only the two together never repeat.
    pub(super) async fn next(
        &self,
        client: &Client,
        environment: &Environment,
        bound_ts: Timestamp,
        key: Bytes,
        user: &str,
    ) -> Result<(i64, u32)> {
        let shared = {
            let mut reserved = self.0.lock();
            if reserved.bound_ts != Some(bound_ts) {
                return Err(of_client(ClientError::Restored));
            }
            if reserved.blocks.len() > MAX_COUNTERS {
                reserved.blocks.clear();
            }
            reserved.blocks.entry((key.clone(), user.to_owned())).or_default().clone()
        };
        let mut block = shared.lock().await;
        if block.left.is_empty() {
            let is_busy = block.reserved_at.is_some_and(|at| environment.now() - at < SHORT_TIME);
            let size = if is_busy { MAX_BLOCK.min(2 * block.size) } else { 1.max(block.size / 2) };
            *block = Block {
                left: Box::pin(reserve(client, key, size)).await?,
                size,
                reserved_at: Some(environment.now()),
                tag: environment.random_u64() as u32,
            };
        }
        Ok((block.left.next().expect("it is not empty"), block.tag))
    }
}

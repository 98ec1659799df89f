//! Numbers that are reserved outside of transactions, in blocks that grow with their use.
//!
//! Invariant: a number is higher than each one that any process has drawn over a second before. So
//! the rest of a block lapses after that time, unless no later block has been reserved.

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

/// The time for which a block is used without a look at its counter.
const LIFETIME: Duration = Duration::from_secs(1);

/// A block has at most this part of the numbers that are left, because it may lapse. So the last
/// 131,071 numbers of a sequence are reserved one by one.
const MAX_SHARE: i64 = 1 << 16;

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
    /// The last time at which it is known to have been the newest block of its counter.
    newest_at: Option<Instant>,
    tag: u32,
}

impl Block {
    /// Gives up the rest of an old block, if a later one exists.
    async fn lapse(&mut self, client: &Client, key: &Bytes, now: Instant) -> Result<()> {
        if last_reserved(client, key).await? < self.left.end {
            self.newest_at = Some(now);
        } else {
            (self.left.start, self.size) = (self.left.end, 0);
        }
        Ok(())
    }
}

/// Returns the last number that any process has reserved, or 0.
pub(super) async fn last_reserved(client: &Client, key: &Bytes) -> Result<i64> {
    let stored = client.get(key).await.map_err(of_client)?;
    Ok(stored.and_then(|row| row.value.first_chunk().copied()).map_or(0, i64::from_be_bytes))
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
    /// counters back, so only the two together never repeat. `left_from` returns how many numbers
    /// can be used from a given one on.
    pub(super) async fn next(
        &self,
        client: &Client,
        environment: &Environment,
        bound_ts: Timestamp,
        key: Bytes,
        user: &str,
        left_from: impl Fn(i64) -> i64,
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
        let now = environment.now();
        if !block.left.is_empty() && block.newest_at.is_some_and(|at| now - at >= LIFETIME) {
            Box::pin(block.lapse(client, &key, now)).await?;
        }
        if block.left.is_empty() {
            let is_busy = block.reserved_at.is_some_and(|at| now - at < SHORT_TIME);
            let wanted = if is_busy { 2 * block.size } else { block.size / 2 };
            let size = wanted.min(MAX_BLOCK).min(left_from(block.left.end) / MAX_SHARE).max(1);
            *block = Block {
                left: Box::pin(reserve(client, key, size)).await?,
                size,
                reserved_at: Some(environment.now()),
                newest_at: Some(now),
                tag: environment.random_u64() as u32,
            };
        }
        Ok((block.left.next().expect("it is not empty"), block.tag))
    }
}

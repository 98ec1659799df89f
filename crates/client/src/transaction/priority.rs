//! The age of a transaction, which decides its conflicts.
//!
//! The range of the first read usually sets the age. The client sets it from its own clock if the
//! age is needed before that answer. Any age is safe: a wrong clock only affects fairness.

use std::{sync::atomic::Ordering, time::UNIX_EPOCH};

use palisade_clock::Timestamp;

use super::Transaction;
use crate::Client;

/// The age of a transaction; see [`Transaction::priority`]. The older one wins a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionPriority {
    start_ts: Timestamp,
}

impl Client {
    /// Begins a transaction as [`Client::begin`] does, with the priority of an earlier try. Its
    /// reads take the locks of transactions that began after that try, so retries do not starve.
    /// Its time limit starts now.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let priority = tx.priority();
    /// if let Err(ClientError::Aborted) = tx.commit().await {
    ///     let next_try = client.begin_with_priority(priority);
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn begin_with_priority(&self, priority: TransactionPriority) -> Transaction {
        Transaction::new(self.clone(), self.deadline(), Some(priority.start_ts))
    }
}

impl Transaction {
    /// Returns the priority for a later try. Call this at any time before the commit, and pass the
    /// result to [`Client::begin_with_priority`].
    ///
    /// The age of a transaction counts from its first read, or from this call if that is earlier.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let priority = tx.priority();
    /// if let Err(ClientError::Aborted) = tx.commit().await {
    ///     let next_try = client.begin_with_priority(priority);
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn priority(&mut self) -> TransactionPriority {
        TransactionPriority { start_ts: self.fix_start_ts() }
    }

    /// Returns the start of the transaction, and chooses it if there is none yet.
    pub(super) fn fix_start_ts(&mut self) -> Timestamp {
        let state = &self.client.state;
        *self.locks.start_ts.get_or_insert_with(|| {
            let own_time =
                state.environment.system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
            let own_us = u64::try_from(own_time.as_micros()).unwrap_or(u64::MAX);
            let seen_ts = Timestamp::from_bits(state.seen_ts.load(Ordering::Relaxed));
            state.transactions.next_start_ts(Timestamp::ZERO.saturating_add_us(own_us).max(seen_ts))
        })
    }
}

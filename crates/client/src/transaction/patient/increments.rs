//! The increments that a patient transaction leaves to its commit. See
//! `docs/design/increments.md`.
//!
//! Invariants:
//! - A read applies an increment to the value that it has found, and leaves it in the buffer. So
//!   the commit computes the row even if that read has had a weak lock, or none.
//! - Only [`Transaction::lock_increments`] replaces increments by their results. It locks their
//!   rows in the order in which they were made.

use bytes::Bytes;
use palisade_wire::{Increment, Strength, check_key};

use super::{Transaction, read_log::Target};
use crate::ClientError;

/// Enough for a short transaction that has locked all its keys ahead.
const SEARCHED_READS: usize = 16;

impl Transaction {
    /// Buffers an increment of a row that it has not written, and locks nothing. If the row can't
    /// be computed, its reads and the commit fail with [`ClientError::NotInteger`].
    ///
    /// The caller must not delete a span with the row before [`Transaction::lock_increments`].
    ///
    /// # Panics
    ///
    /// If the transaction is not patient, or has written the key.
    #[doc(hidden)]
    pub fn increment(&mut self, key: Bytes, increment: Increment) -> Result<(), ClientError> {
        check_key(&key).map_err(ClientError::rejected)?;
        self.buffer(|writes| writes.increment(key.clone(), increment))?;
        self.patient().incremented.push(key);
        Ok(())
    }

    /// Locks the rows of all buffered increments, and computes them.
    #[doc(hidden)]
    pub async fn lock_increments(&mut self) -> Result<(), ClientError> {
        self.lock_increments_but(0).await
    }

    /// Like [`Transaction::lock_increments`], but leaves so many of the last ones.
    pub(super) async fn lock_increments_but(&mut self, left: usize) -> Result<(), ClientError> {
        let Some(patient) = &self.patient else { return Ok(()) };
        let buffered = patient.incremented.iter().filter(|key| self.writes.has_increment(key));
        let mut keys = Vec::from_iter(buffered.cloned());
        keys.truncate(keys.len().saturating_sub(left));
        let reads = Vec::from_iter(keys.iter().map(|key| (key, Strength::Update)));
        let rows = self.get_locked(&[], &reads).await?;
        for (key, row) in keys.into_iter().zip(rows) {
            self.buffer(|writes| writes.set(key, row))?;
        }
        Ok(())
    }

    /// Returns true if one of its last locked reads was of this key, and has found a version that
    /// another transaction has committed since the start of this one.
    #[doc(hidden)]
    pub fn has_met_writer(&self, key: &[u8]) -> bool {
        let (Some(patient), Some(start_ts)) = (&self.patient, self.locks.start_ts) else {
            return false;
        };
        let is_of_key = |target: &Target| matches!(target, Target::Key(own) if own == key);
        let read =
            patient.log.iter().rev().take(SEARCHED_READS).find(|read| is_of_key(&read.target));
        read.and_then(|read| read.version_ts()).is_some_and(|version_ts| version_ts > start_ts)
    }
}

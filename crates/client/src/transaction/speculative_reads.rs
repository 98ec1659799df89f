//! Reads for update that return the value of a pending commit. See
//! `docs/design/distributed-transactions.md`.
//!
//! Invariant: a transaction commits only if each such key has the value that was read. Its commit
//! has that as a condition, or it reads the keys again first.

use std::mem;

use palisade_router::Chunking;
use palisade_wire::{Commit, Condition, Expected};

use super::{Speculation, Transaction};
use crate::ClientError;

/// Gives a commit its first conditions. Returns false, and adds none, if it would be large or
/// needs no entry otherwise.
pub(super) fn add_conditions(
    commit: &mut Commit,
    conditions: impl Iterator<Item = Condition>,
) -> bool {
    debug_assert!(commit.conditions.is_empty());
    if commit.is_empty() {
        return false;
    }
    commit.conditions.extend(conditions);
    let fits = !Chunking::default().is_large(commit);
    if !fits {
        commit.conditions.clear();
    }
    fits
}

impl Transaction {
    /// Lets the later reads for update return the value of a commit that is ordered, but not
    /// replicated yet. Updates of a popular row then share their rounds of replication. This covers
    /// [`Transaction::get_for_update`], its forms for many keys, and those of typed tables.
    ///
    /// The transaction stays strictly serializable. If that commit fails, as it may in a failover,
    /// this one fails with [`ClientError::Aborted`], or with an error that the value has caused,
    /// such as a forbidden key. [`Client::transact`] runs the body again in both cases, so its
    /// result never stems from such a value.
    ///
    /// **Until the transaction has committed, the value is no fact.** Do not act on it, and do not
    /// expect a read outside of the transaction to see it. Later reads of the transaction may
    /// contradict it, so return an error for a broken invariant, and do not panic.
    ///
    /// Reads wait as usual before cluster version 21, for values above 4 KiB or with an expiry, and
    /// behind commits that cover several ranges, compute, or have read nothing.
    ///
    /// [`Client::transact`]: crate::Client::transact
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let visit = async |tx: &mut Transaction| {
    ///     tx.allow_speculative_reads();
    ///     let before = tx.get_for_update("visits").await?.unwrap_or_default();
    ///     tx.put("visits", "*".repeat(before.len() + 1))
    /// };
    /// client.transact(visit).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn allow_speculative_reads(&mut self) {
        if self.speculation == Speculation::Off {
            self.speculation = Speculation::On;
        }
    }

    pub(super) fn speculates(&self) -> bool {
        self.speculation == Speculation::On
    }

    /// Makes the speculative reads hold at a commit without conditions, by adding one for each.
    /// Reads their keys again instead if the commit would be large, or needs no entry otherwise.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`]. [`ClientError::Aborted`] also states that a value differs.
    pub(super) async fn secure_speculated(
        &mut self,
        commit: &mut Commit,
    ) -> Result<(), ClientError> {
        let conditions = self.speculated.iter().map(|(key, value)| Condition {
            key: key.clone(),
            expected: value.clone().map_or(Expected::Absent, Expected::Value),
        });
        if add_conditions(commit, conditions) {
            return Ok(());
        }
        self.speculation = Speculation::Off;
        let speculated = mem::take(&mut self.speculated);
        let reads: Vec<_> = speculated.keys().map(|key| (key, true)).collect();
        // Boxed, so that the futures of all commits stay small.
        let stored = Box::pin(self.read_stored(&reads, self.call_deadline())).await?;
        if speculated.values().eq(&stored) { Ok(()) } else { Err(self.abort_speculation()) }
    }

    /// Returns true if the conditions for the speculative reads have made a commit fail.
    pub(super) fn is_failed_speculation(&self, error: &ClientError) -> bool {
        match *error {
            ClientError::ConditionFailed { condition } => condition < self.speculated.len(),
            ClientError::ReadFirst => !self.speculated.is_empty(),
            _ => false,
        }
    }

    /// Returns true if a final error may stem from a speculative value, such as a forbidden key
    /// that was computed from it.
    pub(super) fn may_stem_from_speculation(&self, error: &ClientError) -> bool {
        !self.speculated.is_empty() && !error.is_retryable() && !error.is_outcome_unknown()
    }

    /// Aborts this try, and keeps the later ones from speculating.
    pub(super) fn abort_speculation(&mut self) -> ClientError {
        self.speculation = Speculation::Forbidden;
        self.record_failure(&ClientError::Aborted);
        ClientError::Aborted
    }
}

//! The reads that a try makes for the [next statements](crate::session) of its client.

use bytes::Bytes;
use palisade_sql_plan::physical::KnownReads;
use palisade_sql_values::error::Result;
use palisade_wire::Strength;

use super::transaction::{Access, ReadSetCheck, Transaction};

/// The values that are read ahead, at most. After larger ones, the try reads ahead no more.
const MAX_VALUE_BYTES: usize = 1 << 20;

impl Transaction {
    /// Returns false while an earlier read or write still needs its lock, which must come first.
    pub(crate) fn may_read_ahead(&self) -> bool {
        self.store.has_patient_locks()
            && self.read_set_check == ReadSetCheck::None
            && !self.has_increments()
            && !self.has_large_rows
    }

    /// Returns true if some reads need no request.
    pub(crate) fn has_read_ahead(&self, KnownReads { keys, strength, .. }: &KnownReads) -> bool {
        keys.iter().all(|key| match &self.access {
            Access::Locking(tx) => tx.knows_locked(key, strength.unwrap_or_default()),
            Access::Snapshot(_) | Access::Blind(_) => self.values_ahead.contains_key(key),
        })
    }

    /// Reads keys in its snapshot, or locks them as far as that needs no wait. The values replace
    /// those of the last call.
    pub(crate) async fn read_ahead(&mut self, reads: &[(Bytes, Strength)]) -> Result<()> {
        if self.has_locks() {
            let guards = self.keys_of_unchecked_guards();
            let fits = self
                .wait_for(async |tx| tx.lock_ahead(&guards, reads, MAX_VALUE_BYTES).await)
                .await?;
            self.has_large_rows = !fits;
            return Ok(());
        }
        let keys = Vec::from_iter(reads.iter().map(|(key, _)| key.clone()));
        let values = self.snapshot_values(&keys).await?;
        self.has_large_rows =
            values.iter().flatten().map(Bytes::len).sum::<usize>() > MAX_VALUE_BYTES;
        self.values_ahead = keys.into_iter().zip(values).filter(|_| !self.has_large_rows).collect();
        Ok(())
    }

    /// Returns the values of keys in its snapshot, if it has read all of them ahead.
    pub(super) fn values_read_ahead(&self, keys: &[Bytes]) -> Option<Vec<Option<Bytes>>> {
        let all = Some(&self.values_ahead).filter(|all| !all.is_empty())?;
        keys.iter().map(|key| all.get(key).cloned()).collect()
    }
}

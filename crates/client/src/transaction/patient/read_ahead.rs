//! The locks that a patient transaction takes for its next reads, in one round trip.
//!
//! Invariants:
//! - It waits for none of them, and keeps only those before the first refusal. So its locks have
//!   the order that they would have without it.
//! - A value is used only while its lock is in the log, and the tokens are current.

use bytes::Bytes;
use palisade_wire::{Strength, check_key};

use super::{
    Transaction, Validity,
    read_log::{Target, value_of},
};
use crate::ClientError;

impl Transaction {
    /// Locks keys in their order, until one is held by another transaction. A later
    /// [`Transaction::get_locked`] of such a key needs no request, until the next call of this.
    /// Returns false, and keeps no value, if the values exceed `max_bytes`. Before the keys, it
    /// caches `guards` as that call does.
    ///
    /// # Panics
    ///
    /// If the transaction is not patient, or if a strength is `KeyShared`, which protects no value.
    #[doc(hidden)]
    pub async fn lock_ahead(
        &mut self,
        guards: &[Bytes],
        reads: &[(Bytes, Strength)],
        max_bytes: usize,
    ) -> Result<bool, ClientError> {
        for guard in guards {
            self.cache_leased(Some(guard)).await;
        }
        let mut wanted = self.uncached(guards, reads.len())?;
        let uncached = wanted.len();
        for (key, strength) in reads {
            assert!(*strength > Strength::KeyShared, "the value could change");
            check_key(key).map_err(ClientError::rejected)?;
            if self.needs_request((key, *strength)) {
                wanted.push((Target::Key(key.clone()), *strength));
            }
        }
        if wanted.len() == uncached {
            return Ok(true);
        }
        let mut answers = self.request(&wanted, false).await?.into_iter();
        self.cache_guards(&wanted[..uncached], &mut answers);
        let ahead = &mut self.patient().locked_ahead;
        ahead.clear();
        for ((target, strength), answer) in wanted.into_iter().skip(uncached).zip(answers) {
            let Target::Key(key) = target else { unreachable!("all of them are keys") };
            ahead.insert(key, (strength, value_of(answer)));
        }
        let values = ahead.values().filter_map(|(_, value)| value.as_ref());
        let fits = values.map(Bytes::len).sum::<usize>() <= max_bytes;
        if !fits {
            ahead.clear();
        }
        Ok(fits)
    }

    /// Returns true if [`Transaction::get_locked`] would send no request for a key.
    #[doc(hidden)]
    pub fn knows_locked(&self, key: &Bytes, strength: Strength) -> bool {
        !self.needs_request((key, strength)) || self.value_locked_ahead((key, strength)).is_some()
    }

    /// Returns the result of [`Transaction::get_locked`], if none of its reads needs a request.
    #[cold]
    pub(super) fn values_locked_ahead(
        &mut self,
        reads: &[(&Bytes, Strength)],
    ) -> Option<Result<Vec<Option<Bytes>>, ClientError>> {
        let is_known = reads.iter().all(|(key, strength)| self.knows_locked(key, *strength));
        let resolve = |read: &(&Bytes, Strength)| {
            let stored = self.value_locked_ahead(*read).cloned().flatten();
            self.writes.resolve(read.0, stored)
        };
        is_known.then(|| reads.iter().map(resolve).collect())
    }

    /// Returns the stored value of a key, if it was locked ahead with at least this strength.
    fn value_locked_ahead(&self, (key, strength): (&Bytes, Strength)) -> Option<&Option<Bytes>> {
        let patient = self.patient.as_ref().filter(|own| own.validity == Validity::Current)?;
        let (held, value) = patient.locked_ahead.get(key).filter(|_| !self.is_aborted)?;
        (*held >= strength).then_some(value)
    }
}

//! A hash map by transaction, whose order no result can depend on.

use hashbrown::{
    DefaultHashBuilder, HashMap,
    hash_map::{Entry, Values},
};
use palisade_wire::TxnId;

/// An empty map keeps its memory for this many transactions.
const KEPT_ENTRIES: usize = 256;

/// A map by transaction. Each method that lists its entries sorts them, except
/// [`TxnMap::unordered`].
///
/// ```
/// use palisade_txn::TxnMap;
/// use palisade_wire::{SessionId, TxnId};
///
/// let mut map = TxnMap::default();
/// for sequence in [3, 1, 2] {
///     map.insert(TxnId { session: SessionId(7), sequence }, sequence * 10);
/// }
/// assert!(map.sorted().map(|(_, value)| *value).eq([10, 20, 30]));
/// ```
#[derive(Debug)]
pub struct TxnMap<V>(HashMap<TxnId, V>);

impl<V> Default for TxnMap<V> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<V> TxnMap<V> {
    /// Returns the number of transactions.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there is no transaction.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value of a transaction.
    #[inline]
    pub fn get(&self, txn: TxnId) -> Option<&V> {
        self.0.get(&txn)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, txn: TxnId) -> Option<&mut V> {
        self.0.get_mut(&txn)
    }

    #[inline]
    pub(crate) fn entry(&mut self, txn: TxnId) -> Entry<'_, TxnId, V, DefaultHashBuilder> {
        self.0.entry(txn)
    }

    /// Sets the value of a transaction, and returns the one before.
    #[inline]
    pub fn insert(&mut self, txn: TxnId, value: V) -> Option<V> {
        self.0.insert(txn, value)
    }

    /// Removes a transaction. The last one of a burst frees its memory.
    #[inline]
    pub fn remove(&mut self, txn: TxnId) -> Option<V> {
        self.remove_if(txn, |_| true)
    }

    /// Like [`TxnMap::remove`], if `is_removed` returns true for its value.
    #[inline(always)]
    pub(crate) fn remove_if(
        &mut self,
        txn: TxnId,
        is_removed: impl FnOnce(&V) -> bool,
    ) -> Option<V> {
        // Before the removal, so that the value moves only once.
        if self.0.len() == 1 && self.0.capacity() > KEPT_ENTRIES {
            self.0.shrink_to(KEPT_ENTRIES / 2);
        }
        let Entry::Occupied(entry) = self.0.entry(txn) else { return None };
        is_removed(entry.get()).then(|| entry.remove())
    }

    /// Returns the values in a random order, for a result such as a minimum.
    #[inline]
    pub fn unordered(&self) -> Values<'_, TxnId, V> {
        self.0.values()
    }

    /// Returns the entries in the order of their ids.
    pub fn sorted(&self) -> impl Iterator<Item = (TxnId, &V)> + Clone {
        sort(self.0.iter().map(|(txn, value)| (*txn, value)))
    }

    /// Like [`TxnMap::sorted`], with the values.
    pub(crate) fn into_sorted(self) -> impl Iterator<Item = (TxnId, V)> {
        sort(self.0.into_iter())
    }

    /// Returns the results of `select` in the order of their ids. It is called in a random order.
    pub(crate) fn select<T>(
        &mut self,
        mut select: impl FnMut(&mut V) -> Option<T>,
    ) -> std::vec::IntoIter<(TxnId, T)> {
        sort(self.0.iter_mut().filter_map(|(txn, value)| Some((*txn, select(value)?))))
    }
}

fn sort<T>(entries: impl Iterator<Item = (TxnId, T)>) -> std::vec::IntoIter<(TxnId, T)> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_unstable_by_key(|(txn, _)| *txn);
    entries.into_iter()
}

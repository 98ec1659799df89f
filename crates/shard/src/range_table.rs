//! A map by range for lookups that are far more frequent than changes.

use std::collections::BTreeMap;

use palisade_wire::RangeId;

/// The number of remembered positions.
const HINTS: usize = 64;

/// Values sorted by range. A lookup tries one position before it searches. Adding or removing a
/// value moves the later ones, and new ranges have the highest ids.
#[derive(Debug)]
pub(crate) struct RangeTable<V> {
    sorted: Vec<(RangeId, V)>,
    /// By the remainder of a range's id, the position of the last one that was borrowed mutably.
    hints: [u32; HINTS],
}

impl<V> Default for RangeTable<V> {
    fn default() -> Self {
        Self::new(BTreeMap::new())
    }
}

impl<V> RangeTable<V> {
    pub(crate) fn new(values: BTreeMap<RangeId, V>) -> Self {
        Self { sorted: values.into_iter().collect(), hints: [0; HINTS] }
    }

    pub(crate) fn len(&self) -> usize {
        self.sorted.len()
    }

    #[inline(always)]
    pub(crate) fn get(&self, range: RangeId) -> Option<&V> {
        let at = self.hinted(range).or_else(|| self.search(range).ok())?;
        Some(&self.sorted[at].1)
    }

    #[inline(always)]
    pub(crate) fn get_mut(&mut self, range: RangeId) -> Option<&mut V> {
        let at = self.hinted(range).or_else(|| {
            self.search(range).ok().inspect(|at| self.hints[range.0 as usize % HINTS] = *at as u32)
        })?;
        Some(&mut self.sorted[at].1)
    }

    #[inline(always)]
    pub(crate) fn get_or_default(&mut self, range: RangeId) -> &mut V
    where
        V: Default,
    {
        let at = self.hinted(range).unwrap_or_else(|| self.search_or_add(range));
        &mut self.sorted[at].1
    }

    #[cold]
    fn search_or_add(&mut self, range: RangeId) -> usize
    where
        V: Default,
    {
        let at = self.search(range).unwrap_or_else(|at| {
            self.sorted.insert(at, (range, V::default()));
            at
        });
        self.hints[range.0 as usize % HINTS] = at as u32;
        at
    }

    /// Adds a value, or replaces that of its range.
    pub(crate) fn insert(&mut self, range: RangeId, value: V) {
        match self.search(range) {
            Ok(at) => self.sorted[at].1 = value,
            Err(at) => self.sorted.insert(at, (range, value)),
        }
    }

    pub(crate) fn remove(&mut self, range: RangeId) -> Option<V> {
        self.search(range).ok().map(|at| self.sorted.remove(at).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (RangeId, &V)> + Clone {
        self.sorted.iter().map(|(range, value)| (*range, value))
    }

    /// Returns the values of `first` and of all later ranges.
    pub(crate) fn iter_mut_from(
        &mut self,
        first: RangeId,
    ) -> impl Iterator<Item = (RangeId, &mut V)> {
        let (Ok(at) | Err(at)) = self.search(first);
        self.sorted[at..].iter_mut().map(|(range, value)| (*range, value))
    }

    #[inline(always)]
    fn hinted(&self, range: RangeId) -> Option<usize> {
        let at = self.hints[range.0 as usize % HINTS] as usize;
        (self.sorted.get(at)?.0 == range).then_some(at)
    }

    #[inline(never)]
    fn search(&self, range: RangeId) -> Result<usize, usize> {
        self.sorted.binary_search_by_key(&range, |(range, _)| *range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_behaves_like_a_tree_despite_stale_hints() {
        let (mut model, mut random) = (BTreeMap::new(), fastrand::Rng::with_seed(1));
        let mut table = RangeTable::default();
        for step in 0..10_000 {
            let range = RangeId(random.u32(..3 * HINTS as u32));
            match random.u8(..4) {
                0 => assert_eq!(table.remove(range), model.remove(&range)),
                1 => {
                    table.insert(range, step);
                    model.insert(range, step);
                }
                2 => assert_eq!(table.get_or_default(range), model.entry(range).or_default()),
                _ => assert_eq!(table.get_mut(range), model.get_mut(&range)),
            }
            assert_eq!(table.get(range), model.get(&range));
            let later = model.range_mut(range..).map(|(range, value)| (*range, value));
            assert!(table.iter_mut_from(range).eq(later));
        }
    }
}

//! Remembers the spans of keys whose rows are all in memory.

use std::{collections::BTreeMap, ops::Bound};

use super::key::Key;

/// Number of spans that are remembered, at most.
const MAX_SPANS: usize = 1024;

/// Spans without a row that is only in SSTables. A key in such a span has a value only if the
/// memtable holds the key.
#[derive(Debug)]
pub(crate) struct Coverage {
    /// The first key of each span, and its end: exclusive, or `None` for the end of the key space.
    /// No two spans overlap or touch.
    spans: BTreeMap<Key, Option<Key>>,
    /// True if one span covers all keys.
    is_all: bool,
}

impl Coverage {
    pub(crate) fn all() -> Self {
        Self { spans: BTreeMap::from([(Key::new(), None)]), is_all: true }
    }

    pub(crate) fn none() -> Self {
        Self { spans: BTreeMap::new(), is_all: false }
    }

    pub(crate) fn is_all(&self) -> bool {
        self.is_all
    }

    pub(crate) fn holds(&self, key: &[u8]) -> bool {
        self.is_all || self.around(key).is_some()
    }

    /// Returns the span that a key lies in.
    fn around(&self, key: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
        // Eviction leaves small spans among the lowest keys, so most searches end here.
        if self.spans.last_key_value()?.1.as_deref().is_some_and(|end| end <= key) {
            return None;
        }
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let (begin, end) = self.spans.range::<[u8], _>(up_to).next_back()?;
        let end = end.as_deref();
        end.is_none_or(|end| key < end).then_some((&begin[..], end))
    }

    /// Returns where the span ends that a key lies in, or `None` if it lies in none.
    pub(crate) fn end_after(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.around(key).map(|(_, end)| end)
    }

    /// Returns where the span begins that holds the keys just below `end`, or `None` if there is
    /// none.
    pub(crate) fn begin_before(&self, end: Option<&[u8]>) -> Option<&[u8]> {
        let below = (Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded));
        let (begin, reaches) = self.spans.range::<[u8], _>(below).next_back()?;
        let is_around = match (reaches, end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(reaches), Some(end)) => **reaches >= *end,
        };
        is_around.then_some(&begin[..])
    }

    /// Returns the first key that lies in no span, or `None` if all do.
    pub(crate) fn first_gap(&self) -> Option<&[u8]> {
        match self.around(&[]) {
            None => Some(&[]),
            Some((_, end)) => end,
        }
    }

    /// Adds a span. May forget another one if there are too many.
    pub(crate) fn add(&mut self, begin: &[u8], end: Option<&[u8]>) {
        if end.is_some_and(|end| begin >= end) {
            return;
        }
        let (mut begin, mut end) = (Key::from(begin), end.map(Key::from));
        let up_to = (Bound::Unbounded, Bound::Included(&begin[..]));
        if let Some((before, reaches)) = self.spans.range::<[u8], _>(up_to).next_back()
            && reaches.as_ref().is_none_or(|reaches| *reaches >= begin)
        {
            begin = before.clone();
        }
        loop {
            let to = end.as_deref().map_or(Bound::Unbounded, Bound::Included);
            let touched = self.spans.range::<[u8], _>((Bound::Included(&begin[..]), to)).next();
            let Some(touched) = touched.map(|(touched, _)| touched.clone()) else { break };
            let reaches = self.spans.remove(&touched).expect("it was found just now");
            end = end.zip(reaches).map(|(end, reaches)| end.max(reaches));
        }
        self.is_all = begin.is_empty() && end.is_none();
        self.spans.insert(begin.clone(), end);
        if self.spans.len() > MAX_SPANS {
            let last = self.spans.last_key_value().expect("there are many").0;
            let _ = if *last == begin { self.spans.pop_first() } else { self.spans.pop_last() };
        }
    }

    /// Takes in that the row of a key is only in SSTables from now on.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        let Some((begin, end)) = self.around(key) else { return };
        let (begin, end) = (Key::from(begin), end.map(Key::from));
        self.is_all = false;
        self.spans.remove(&begin);
        if begin[..] < *key {
            self.spans.insert(begin, Some(Key::from(key)));
        }
        let mut next = Key::from(key);
        next.push(0);
        if end.as_ref().is_none_or(|end| next < *end) {
            self.spans.insert(next, end);
        }
        if self.spans.len() > MAX_SPANS {
            self.spans.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u8 = 12;

    /// Compares random changes with a set of keys.
    #[test]
    fn coverage_matches_model() {
        let mut random = fastrand::Rng::with_seed(5);
        for _ in 0..200 {
            let mut coverage = if random.bool() { Coverage::all() } else { Coverage::none() };
            // The last place stands for all keys that follow.
            let mut model = [coverage.is_all(); KEYS as usize + 1];
            for _ in 0..30 {
                let at = random.u8(0..KEYS);
                if random.bool() {
                    coverage.remove(&[at]);
                    model[usize::from(at)] = false;
                } else {
                    let end = random.u8(at + 1..=KEYS + 1);
                    coverage.add(&[at], (end <= KEYS).then_some(&[end]));
                    model[usize::from(at)..usize::from(end)].fill(true);
                }
                for key in 0..=KEYS {
                    assert_eq!(coverage.holds(&[key]), model[usize::from(key)], "{key}");
                    assert_eq!(coverage.end_after(&[key]).is_some(), model[usize::from(key)]);
                }
                let spans: Vec<_> = coverage.spans.iter().collect();
                assert!(spans.windows(2).all(|two| two[0].1.as_ref().unwrap() < two[1].0));
            }
        }
    }

    #[test]
    fn span_is_found_from_both_ends() {
        let mut coverage = Coverage::none();
        assert_eq!((coverage.first_gap(), coverage.begin_before(None)), (Some(&[][..]), None));
        coverage.add(b"b", Some(b"d"));
        assert_eq!(coverage.end_after(b"c"), Some(Some(&b"d"[..])));
        assert_eq!(coverage.end_after(b"d"), None);
        assert_eq!(coverage.begin_before(Some(b"d")), Some(&b"b"[..]));
        assert_eq!(coverage.begin_before(Some(b"c")), Some(&b"b"[..]));
        assert_eq!(
            (coverage.begin_before(Some(b"e")), coverage.begin_before(Some(b"b"))),
            (None, None)
        );
        coverage.add(b"", Some(b"b"));
        assert_eq!(coverage.first_gap(), Some(&b"d"[..]));
        coverage.add(b"d", None);
        assert!(coverage.is_all() && coverage.first_gap().is_none());
        assert_eq!(coverage.begin_before(None), Some(&[][..]));
        coverage.remove(b"x");
        assert_eq!(coverage.begin_before(None), Some(&b"x\0"[..]));
        assert_eq!(coverage.first_gap(), Some(&b"x"[..]));
    }

    #[test]
    fn number_of_spans_is_bounded() {
        let mut coverage = Coverage::none();
        for key in 0..3_000_u16 {
            let key = if key % 2 == 0 { key } else { u16::MAX - key };
            let end = [&key.to_be_bytes()[..], b"a"].concat();
            coverage.add(&key.to_be_bytes(), Some(&end));
            assert!(coverage.holds(&key.to_be_bytes()), "the span that was just added is kept");
        }
        assert_eq!(coverage.spans.len(), MAX_SPANS);
    }
}

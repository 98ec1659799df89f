//! The keys that some prefixes cover.

use palisade_wire::{KeySpan, Prefix, SQL_PREFIX, Span};

/// The keys that begin with any of some prefixes.
///
/// # Examples
///
/// ```
/// let keys = palisade_access::KeySet::of_prefixes(["a", "b", "user/"]);
/// assert!(keys.holds(b"user/42") && !keys.holds(b"users"));
/// assert!(keys.covers(b"a", Some(b"c")) && !keys.covers(b"a", Some(b"user0")));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet {
    /// In order. No two of them overlap or touch.
    spans: Vec<Span>,
}

impl KeySet {
    /// Returns the set of all keys.
    pub fn all() -> Self {
        Self::of_prefixes([""])
    }

    /// Returns the keys that begin with any of the prefixes. The empty prefix covers all keys.
    pub fn of_prefixes(prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let bounds = prefixes.into_iter().map(|prefix| Prefix(prefix).into_bounds());
        Self::of_spans(bounds.map(|(begin, end)| Span { begin, end }.without_zero_bounds()))
    }

    pub(super) fn of_spans(spans: impl Iterator<Item = Span>) -> Self {
        let mut spans: Vec<_> = spans.collect();
        spans.sort_unstable_by(|one, other| one.begin.cmp(&other.begin));
        spans.dedup_by(|next, kept| {
            let touches = reaches(kept, &next.begin);
            if touches {
                kept.end = kept.end.take().zip(next.end.take()).map(|(one, other)| one.max(other));
            }
            touches
        });
        Self { spans }
    }

    /// Returns the keys that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::of_spans(self.spans.iter().chain(&other.spans).cloned())
    }

    /// Returns the spans of the keys, in order. No two of them overlap or touch.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// Returns true if it has no key.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Returns true if it has every key.
    pub fn is_all(&self) -> bool {
        matches!(&self.spans[..], [Span { begin, end: None }] if begin.is_empty())
    }

    /// Returns true if it has a key.
    pub fn holds(&self, key: &[u8]) -> bool {
        self.is_all() || self.last_from(key).is_some_and(|span| span.holds(key))
    }

    /// Returns true if it has all keys from `begin` to before `end`.
    ///
    /// The bounds of an empty span must lie in the set too, or at its edge: the answer to a request
    /// shows whether its bounds lie in a range.
    pub fn covers(&self, begin: &[u8], end: Option<&[u8]>) -> bool {
        self.last_from(begin).is_some_and(|span| match end {
            Some(end) => span.begin <= end && reaches(span, begin.max(end)),
            None => span.end.is_none(),
        })
    }

    /// Returns true if it has a key of SQL, through a span that begins among the keys of SQL.
    pub(super) fn holds_sql_key(&self, key: &[u8]) -> bool {
        key.starts_with(SQL_PREFIX)
            && self
                .last_from(key)
                .is_some_and(|it| it.begin.starts_with(SQL_PREFIX) && it.holds(key))
    }

    /// Returns the last span that begins at or before a key.
    fn last_from(&self, key: &[u8]) -> Option<&Span> {
        self.spans[..self.spans.partition_point(|span| span.begin <= key)].last()
    }
}

/// Returns true if a span ends at or after a bound.
fn reaches(span: &Span, bound: &[u8]) -> bool {
    span.end.as_ref().is_none_or(|end| bound <= end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all strings up to a length, including the empty one.
    fn strings(alphabet: &[u8], max_bytes: usize) -> Vec<Vec<u8>> {
        let shorter = max_bytes.checked_sub(1).map_or(Vec::new(), |max| strings(alphabet, max));
        let longer =
            shorter.iter().flat_map(|it| alphabet.iter().map(|byte| [&it[..], &[*byte]].concat()));
        [Vec::new()].into_iter().chain(longer).collect()
    }

    #[test]
    fn key_set_agrees_with_a_list_of_prefixes() {
        // Every gap between these bounds holds one of the keys.
        let (bounds, keys) = (strings(&[0, 1, 255], 2), &strings(&[0, 1, 2, 255], 3)[1..]);
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..100 {
            let prefixes: Vec<_> =
                (0..random.u8(0..6)).map(|_| random.choice(&bounds).unwrap()).collect();
            let is_granted = |key: &Vec<u8>| prefixes.iter().any(|it| key.starts_with(it));
            let (set, (one, other)) =
                (KeySet::of_prefixes(&prefixes), prefixes.split_at(prefixes.len() / 2));
            assert_eq!(KeySet::of_prefixes(one).union(&KeySet::of_prefixes(other)), set);
            assert_eq!(set.is_all(), keys.iter().all(is_granted), "{prefixes:?}");
            assert!(keys.iter().all(|key| set.holds(key) == is_granted(key)), "{prefixes:?}");
            for begin in &bounds {
                for end in bounds.iter().map(|end| Some(&end[..])).chain([None]) {
                    let mut inside = keys
                        .iter()
                        .filter(|key| *key >= begin && end.is_none_or(|end| key[..] < *end))
                        .peekable();
                    if inside.peek().is_some() {
                        assert_eq!(
                            set.covers(begin, end),
                            inside.all(is_granted),
                            "{prefixes:?}: {begin:?} to {end:?}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn empty_span_is_covered_only_with_both_bounds() {
        let set = KeySet::of_prefixes(["b"]);
        assert!(set.covers(b"b2", Some(b"b1")) && set.covers(b"c", Some(b"c")));
        assert!(!set.covers(b"b", Some(b"a")) && !set.covers(b"d", Some(b"b")));
    }
}

//! Rules out, without a search of the tree, that any span holds a key.
//!
//! All keys of a span begin with the common prefix of its bounds. The filter keeps these prefixes
//! in a hash table, and looks a key up once for each of their lengths. A search among 10,000 spans
//! compares about 30 bounds instead, each at another place in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use hashbrown::{HashMap, hash_map::Entry};
use palisade_wire::Span;

/// With more lengths than this, the lookups would cost as much as the search.
const MAX_LENGTHS: usize = 24;

/// The common prefixes of a set of spans.
#[derive(Debug, Default)]
pub(super) struct PrefixFilter {
    /// The number of spans with each prefix. Its order is never read.
    spans: HashMap<Bytes, u32>,
    /// The number of distinct prefixes of each length.
    lengths: BTreeMap<usize, u32>,
}

impl PrefixFilter {
    pub(super) fn insert(&mut self, span: &Span) {
        let prefix = common_prefix(span);
        let length = prefix.len();
        let spans = self.spans.entry(prefix).or_default();
        if *spans == 0 {
            *self.lengths.entry(length).or_default() += 1;
        }
        *spans += 1;
    }

    /// Removes a span that was inserted.
    pub(super) fn remove(&mut self, span: &Span) {
        let Entry::Occupied(mut spans) = self.spans.entry(common_prefix(span)) else {
            unreachable!("the span was inserted");
        };
        *spans.get_mut() -= 1;
        if *spans.get() > 0 {
            return;
        }
        let length = spans.remove_entry().0.len();
        let prefixes = self.lengths.get_mut(&length).expect("each prefix is counted");
        *prefixes -= 1;
        if *prefixes == 0 {
            self.lengths.remove(&length);
        }
        if self.spans.is_empty() {
            self.spans.shrink_to_fit();
        }
    }

    /// Returns false only if no span holds the key.
    #[inline]
    pub(super) fn may_hold(&self, key: &[u8]) -> bool {
        let mut prefixes = self.lengths.keys().map_while(|length| key.get(..*length));
        self.lengths.len() > MAX_LENGTHS || prefixes.any(|prefix| self.spans.contains_key(prefix))
    }
}

/// Returns bytes with which all keys of a span begin.
fn common_prefix(span: &Span) -> Bytes {
    let (begin, end) = (&span.begin, span.end.as_deref().unwrap_or_default());
    let equal = begin.iter().zip(end).take_while(|(one, other)| one == other).count();
    // The span of a prefix ends at the successor of its last byte, which no key of it reaches.
    let ends_at_successor = match (begin.get(equal), &end[equal..]) {
        (Some(byte), [last]) => byte.checked_add(1) == Some(*last),
        _ => false,
    };
    begin.slice(..equal + usize::from(ends_at_successor))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(begin: &'static str, end: &'static str) -> Span {
        Span { begin: begin.into(), end: Some(end.into()) }
    }

    fn draw_key(random: &mut fastrand::Rng) -> Bytes {
        (0..random.usize(..5)).map(|_| [0, 1, 2, 254, 255][random.usize(..5)]).collect()
    }

    #[test]
    fn keys_between_narrow_spans_are_ruled_out() {
        let mut filter = PrefixFilter::default();
        for span in [Span::key(b"user/17"), span("jobs/3", "jobs/4"), span("log/a", "log/k")] {
            filter.insert(&span);
        }
        for key in ["user/17", "jobs/3", "jobs/3/x", "log/b"] {
            assert!(filter.may_hold(key.as_bytes()), "{key}");
        }
        for key in ["", "user/1", "user/18", "jobs/", "jobs/4", "logs"] {
            assert!(!filter.may_hold(key.as_bytes()), "{key}");
        }
    }

    #[test]
    fn no_key_of_a_span_is_ruled_out() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut filter, mut spans) = (PrefixFilter::default(), Vec::new());
        for _ in 0..20_000 {
            let (begin, end) = (draw_key(&mut random), draw_key(&mut random));
            let span = Span { end: (begin < end).then_some(end), begin };
            filter.insert(&span);
            spans.push(span);
            while spans.len() > random.usize(1..4) {
                filter.remove(&spans.swap_remove(random.usize(..spans.len())));
            }
            let key = draw_key(&mut random);
            assert!(filter.may_hold(&key) || !spans.iter().any(|span| span.holds(&key)));
        }
        spans.iter().for_each(|span| filter.remove(span));
        assert!(filter.spans.is_empty() && filter.lengths.is_empty());
    }

    #[test]
    fn filter_gives_up_with_many_lengths() {
        let mut filter = PrefixFilter::default();
        for length in 1..=MAX_LENGTHS + 1 {
            assert!(!filter.may_hold(b"b"));
            filter.insert(&Span::key(&vec![b'a'; length]));
        }
        assert!(filter.may_hold(b"b"));
    }
}

//! Lock escalation: finds a few spans that cover many locks.
//!
//! The gaps that stay unlocked are those between the least similar keys. So locks on `order/1` to
//! `order/9999` and on `user/1` to `user/9999` leave `product/` free.

use palisade_wire::{Span, Strength};

/// Limit on the covering spans of one strength.
pub(crate) const MAX_SPANS: usize = 16;

/// Returns locks that cover all given ones, each with its strength.
pub(crate) fn cover(locks: &[(Span, Strength)]) -> impl Iterator<Item = (Span, Strength)> {
    Strength::ALL.into_iter().flat_map(|strength| {
        let spans = locks.iter().filter(|(_, it)| *it == strength).map(|(span, _)| span);
        cover_spans(spans.collect()).into_iter().map(move |span| (span, strength))
    })
}

/// Returns true if a lock makes another one superfluous.
pub(crate) fn covers((outer, strength): &(Span, Strength), inner: &(Span, Strength)) -> bool {
    *strength >= inner.1 && outer.begin <= inner.0.begin && !ends_later(&inner.0, outer)
}

fn cover_spans(mut spans: Vec<&Span>) -> Vec<Span> {
    spans.sort_unstable_by_key(|span| &span.begin);
    let mut gaps: Vec<_> = spans.windows(2).map(|pair| common_bytes(pair[0], pair[1])).collect();
    gaps.sort_unstable();
    let joined_bytes = gaps.get(MAX_SPANS - 1).copied().unwrap_or(usize::MAX);
    let groups = spans.chunk_by(|one, next| common_bytes(one, next) >= joined_bytes);
    let bounds = |group: &[&Span]| {
        let last =
            group.iter().fold(group[0], |last, it| if ends_later(it, last) { it } else { last });
        Span { begin: group[0].begin.clone(), end: last.end.clone() }
    };
    groups.map(bounds).collect()
}

/// Returns the length of the prefix that the first keys of two spans share.
fn common_bytes(one: &Span, other: &Span) -> usize {
    if one.begin == other.begin {
        return usize::MAX;
    }
    one.begin.iter().zip(&other.begin).take_while(|(one, other)| one == other).count()
}

fn ends_later(one: &Span, other: &Span) -> bool {
    other.end.as_ref().is_some_and(|end| one.end.as_ref().is_none_or(|own| own > end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cover_keeps_tables_and_strengths_apart() {
        let lock = |table, n, strength| (Span::key(format!("{table}/{n}").as_bytes()), strength);
        let tables =
            [("order", Strength::Shared), ("user", Strength::Shared), ("z", Strength::Exclusive)];
        let locks: Vec<_> =
            (0..2_000).flat_map(|n| tables.map(|(table, it)| lock(table, n, it))).collect();
        let spans: Vec<_> = cover(&locks).collect();
        let is_covered = |lock: &_| spans.iter().any(|span| covers(span, lock));
        assert!(spans.len() <= 2 * MAX_SPANS && locks.iter().all(is_covered));
        assert!(!is_covered(&lock("product", 5, Strength::Shared)));
        assert!(!is_covered(&lock("user", 5, Strength::Exclusive)));
    }
}

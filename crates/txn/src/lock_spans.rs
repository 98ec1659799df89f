//! Which transactions hold which spans of the key space.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use palisade_wire::{Span, Strength, TxnId};
use smallvec::SmallVec;

use crate::key_map::KeyMap;

/// The holders of a key or a piece. Most have one, which takes no allocation.
type Holds = SmallVec<Hold, 1>;

/// The locks that are held. Most of them cover a single key, and are found by one lookup.
#[derive(Debug, Default)]
pub(crate) struct LockSpans {
    /// The holds on single keys, each list sorted by owner and not empty.
    keys: KeyMap<Holds>,
    /// The holds on longer spans.
    pieces: Pieces,
}

/// The key space, cut into pieces where locks of spans begin and end. A piece reaches to the next
/// one, and keys before the first piece are free.
#[derive(Debug, Default)]
struct Pieces {
    /// The holds of each piece by its first key, sorted by owner. `hold` may leave neighbours with
    /// equal holds; `release` merges those within its span.
    pieces: BTreeMap<Bytes, Holds>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) owner: TxnId,
    pub(crate) strength: Strength,
}

/// Returns true if a lock of one list conflicts with a lock of the other. Both lists must be sorted
/// by the begin of their spans, so that one walk over both is enough.
pub(crate) fn conflict(one: &[(Span, Strength)], other: &[(Span, Strength)]) -> bool {
    let mut reach = [Reach::default(), Reach::default()];
    let (mut one, mut other) = (one.iter().peekable(), other.iter().peekable());
    loop {
        let from_one = match (one.peek(), other.peek()) {
            (None, None) => return false,
            (Some((this, _)), Some((that, _))) => this.begin <= that.begin,
            (this, _) => this.is_some(),
        };
        let next = if from_one { one.next() } else { other.next() };
        let (span, strength) = next.expect("it was looked at just now");
        let (own, others) = if from_one { (0, 1) } else { (1, 0) };
        if reach[others].meets(&span.begin, *strength) {
            return true;
        }
        reach[own].extend(span, *strength);
    }
}

/// For each strength, the span that reaches furthest among those of a list that have begun, and are
/// at least as strong.
#[derive(Debug, Default)]
struct Reach<'a>([Option<&'a Span>; Strength::ALL.len()]);

impl<'a> Reach<'a> {
    fn extend(&mut self, span: &'a Span, strength: Strength) {
        let ends_before = |known: &Span| match (&known.end, &span.end) {
            (Some(known), Some(end)) => known < end,
            (known, None) => known.is_some(),
            (None, Some(_)) => false,
        };
        for known in &mut self.0[..=strength as usize] {
            if known.is_none_or(ends_before) {
                *known = Some(span);
            }
        }
    }

    /// Returns true if one of the spans reaches beyond `begin` and conflicts with `strength`.
    fn meets(&self, begin: &Bytes, strength: Strength) -> bool {
        let furthest = self.0[strength.weakest_excluded() as usize];
        furthest.is_some_and(|span| span.end.as_ref().is_none_or(|end| end > begin))
    }
}

/// Adds a lock to the holds of some keys. If its owner has one already, the stronger of the two
/// remains.
fn add(holds: &mut Holds, hold: Hold) {
    match holds.binary_search_by_key(&hold.owner, |hold| hold.owner) {
        Ok(at) => holds[at].strength = holds[at].strength.max(hold.strength),
        Err(at) if at == holds.len() => holds.push(hold),
        Err(at) => holds.insert(at, hold),
    }
}

impl LockSpans {
    /// Returns the holds on any part of a span. A hold may be returned several times.
    pub(crate) fn holders<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = Hold> {
        let (begin, is_key) = (&span.begin, span.is_key());
        let key = is_key.then(|| self.keys.get(begin)).flatten();
        let keys =
            (!is_key && !span.is_empty()).then(|| self.keys.within(begin, span.end.as_deref()));
        let holds = key.into_iter().chain(keys.into_iter().flatten());
        self.pieces.holders(span).chain(holds.flatten().copied())
    }

    /// Returns true if no owner but `own` holds any part of a span. For a key, this is faster than
    /// [`LockSpans::holders`].
    pub(crate) fn is_free(&self, span: &Span, own: Option<TxnId>) -> bool {
        let is_own = |hold: Hold| Some(hold.owner) == own;
        if span.is_key() && self.pieces.pieces.is_empty() {
            return self.keys.get(&span.begin).is_none_or(|it| it.iter().copied().all(is_own));
        }
        self.holders(span).all(is_own)
    }

    /// Adds a lock. Where its owner has one already, the stronger of the two counts.
    pub(crate) fn hold(&mut self, span: &Span, hold: Hold) {
        if span.is_key() {
            add(self.keys.get_or_insert_with(&span.begin, Holds::new), hold);
        } else {
            self.pieces.hold(span, hold);
        }
    }

    /// Removes a lock of an owner.
    pub(crate) fn release(&mut self, span: &Span, owner: TxnId) {
        if !span.is_key() {
            return self.pieces.release(span, owner);
        }
        self.keys.remove_if(&span.begin, |holds| {
            holds.retain(|hold| hold.owner != owner);
            holds.is_empty()
        });
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.pieces.pieces.is_empty()
    }
}

impl Pieces {
    /// Returns the holds on any part of a span. A hold on several pieces is returned several times.
    fn holders(&self, span: &Span) -> impl Iterator<Item = Hold> + '_ {
        let up_to = (Bound::Unbounded, Bound::Included(&span.begin[..]));
        let first = self.pieces.range::<[u8], _>(up_to).next_back().map(|(_, holds)| holds);
        let rest = (!span.is_empty()).then(|| {
            let end = span.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            self.pieces.range::<[u8], _>((Bound::Excluded(&span.begin[..]), end))
        });
        let rest = rest.into_iter().flatten().map(|(_, holds)| holds);
        first.into_iter().chain(rest).flatten().copied()
    }

    fn hold(&mut self, span: &Span, hold: Hold) {
        self.cut(&span.begin);
        if let Some(end) = &span.end {
            self.cut(end);
        }
        self.inside_mut(span).for_each(|(_, holds)| add(holds, hold));
    }

    /// Removes all holds of an owner on a span.
    fn release(&mut self, span: &Span, owner: TxnId) {
        for (_, holds) in self.inside_mut(span) {
            holds.retain(|hold| hold.owner != owner);
        }
        let end = span.end.as_deref().map_or(Bound::Unbounded, Bound::Included);
        let cuts = self.pieces.range::<[u8], _>((Bound::Included(&span.begin[..]), end));
        let mut before = self.before(&span.begin);
        let mut needless = Vec::new();
        for (begin, holds) in cuts {
            if before == &holds[..] {
                needless.push(begin.clone());
            }
            before = holds;
        }
        for begin in needless {
            self.pieces.remove(&begin);
        }
    }

    fn inside_mut(&mut self, span: &Span) -> impl Iterator<Item = (&Bytes, &mut Holds)> {
        assert!(!span.is_empty(), "there are no keys in {span:?} to lock");
        self.pieces.range_mut::<[u8], _>(span.bounds())
    }

    /// Returns the holds on the keys right before `key`.
    fn before(&self, key: &Bytes) -> &[Hold] {
        let before = (Bound::Unbounded, Bound::Excluded(&key[..]));
        let last = self.pieces.range::<[u8], _>(before).next_back();
        last.map_or(&[], |(_, holds)| &holds[..])
    }

    /// Makes a piece begin at a key.
    fn cut(&mut self, at: &Bytes) {
        if !self.pieces.contains_key(at) {
            let holds = self.before(at).into();
            self.pieces.insert(at.clone(), holds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overlap(one: &Span, other: &Span) -> bool {
        let ends_after =
            |span: &Span, begin: &Bytes| span.end.as_ref().is_none_or(|end| *end > *begin);
        ends_after(one, &other.begin) && ends_after(other, &one.begin)
    }

    /// Compares the walk over two lists with a check of every pair.
    #[test]
    fn lock_lists_conflict_if_any_pair_conflicts() {
        let mut random = fastrand::Rng::with_seed(5);
        let mut found = [0; 2];
        for _ in 0..20_000 {
            let mut list = || {
                let lock = |_| {
                    let (begin, length) = (random.u8(0..40), random.u8(1..6));
                    let end = (random.u8(0..30) > 0).then(|| vec![begin + length].into());
                    let strength = Strength::ALL[random.usize(..Strength::ALL.len())];
                    (Span { begin: vec![begin].into(), end }, strength)
                };
                let mut list: Vec<_> = (0..3).map(lock).collect();
                list.sort_by(|one, other| one.0.begin.cmp(&other.0.begin));
                list
            };
            let (one, other) = (list(), list());
            let pairs = one.iter().flat_map(|this| other.iter().map(move |that| (this, that)));
            let expected = pairs.into_iter().any(|((span, strength), (with, held))| {
                overlap(span, with) && strength.conflicts(*held)
            });
            assert_eq!(conflict(&one, &other), expected, "{one:?} and {other:?}");
            found[usize::from(expected)] += 1;
        }
        assert!(found.iter().all(|count| *count > 2_000), "{found:?}");
    }
}

//! Maps each key to the latest range tombstone over it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use palisade_clock::Timestamp;

use super::key::{Key, KeyBounds, as_range};

/// When keys were deleted last, by pieces of the key space. A piece reaches to the next one, whose
/// timestamp differs. Keys before the first piece were not deleted.
#[derive(Debug, Default)]
pub(crate) struct LastDeletes {
    pieces: BTreeMap<Key, Option<Timestamp>>,
    /// The pieces that have a timestamp. The span of a delete may hold many of later deletes, which
    /// its removal does not visit.
    by_ts: BTreeSet<(Timestamp, Key)>,
}

impl LastDeletes {
    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Adds a delete. Those with the same timestamp must not overlap.
    pub(crate) fn add(&mut self, ts: Timestamp, bounds: &KeyBounds) {
        self.cut(bounds);
        let inside = self.pieces.range::<[u8], _>(as_range(&bounds.0, bounds.1.as_deref()));
        let earlier = inside.filter(|(_, last)| last.is_none_or(|last| last < ts));
        let earlier: Vec<_> = earlier.map(|(piece, _)| piece.clone()).collect();
        self.replace(&earlier, Some(ts), bounds);
    }

    /// Removes a delete. Earlier ones in its span must be gone.
    pub(crate) fn remove(&mut self, ts: Timestamp, bounds: &KeyBounds) {
        // A neighbour may have the same timestamp.
        self.cut(bounds);
        let is_inside = |piece: &[u8]| bounds.1.as_deref().is_none_or(|end| piece < end);
        let from_begin = self.by_ts.range((ts, Key::from(&*bounds.0))..);
        let own = from_begin.take_while(|(last, piece)| *last == ts && is_inside(piece));
        let own: Vec<_> = own.map(|(_, piece)| piece.clone()).collect();
        self.replace(&own, None, bounds);
    }

    /// Returns when a key was deleted last.
    pub(crate) fn of(&self, key: &[u8]) -> Option<Timestamp> {
        self.pieces((Bound::Unbounded, Bound::Included(key))).next_back()?.1
    }

    /// Returns the pieces that begin within some bounds: their first keys, and their timestamps.
    pub(crate) fn pieces<'a>(
        &'a self,
        within: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], Option<Timestamp>)> + use<'a> {
        self.pieces.range::<[u8], _>(within).map(|(begin, last)| (&begin[..], *last))
    }

    /// Returns all pieces, in order.
    pub(crate) fn into_pieces(self) -> Vec<(Key, Option<Timestamp>)> {
        self.pieces.into_iter().collect()
    }

    /// Makes a piece begin at each end of a span.
    fn cut(&mut self, (begin, end): &KeyBounds) {
        for at in [begin].into_iter().chain(end) {
            self.set(Key::from(&**at), self.of(at));
        }
    }

    /// Sets the timestamp of some pieces of a span that was cut, and merges equal neighbours.
    fn replace(&mut self, pieces: &[Key], last: Option<Timestamp>, (begin, end): &KeyBounds) {
        pieces.iter().for_each(|piece| self.set(piece.clone(), last));
        for piece in pieces {
            let next = self.pieces((Bound::Excluded(piece), Bound::Unbounded)).next();
            if let Some((next, _)) = next.filter(|(_, next_last)| *next_last == last) {
                self.merge_with_previous(&Key::from(next));
            }
            self.merge_with_previous(piece);
        }
        [begin].into_iter().chain(end).for_each(|at| self.merge_with_previous(at));
    }

    fn set(&mut self, piece: Key, last: Option<Timestamp>) {
        let before = self.pieces.insert(piece.clone(), last).flatten();
        if before != last {
            self.unlist(before, &piece);
            self.by_ts.extend(last.map(|last| (last, piece)));
        }
    }

    /// Drops the piece that begins at a key, if the piece before has the same timestamp.
    fn merge_with_previous(&mut self, key: &[u8]) {
        let needless = {
            let mut up_to = self.pieces((Bound::Unbounded, Bound::Included(key))).rev();
            let (piece, before) = (up_to.next(), up_to.next().and_then(|(_, last)| last));
            piece == Some((key, before))
        };
        if needless {
            let last = self.pieces.remove(key).flatten();
            self.unlist(last, key);
        }
    }

    fn unlist(&mut self, last: Option<Timestamp>, piece: &[u8]) {
        if let Some(last) = last {
            self.by_ts.remove(&(last, Key::from(piece)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_match_a_model_and_are_merged() {
        const KEYS: u8 = 12;
        let mut random = fastrand::Rng::with_seed(6);
        for _ in 0..300 {
            let (mut deletes, mut model) = (LastDeletes::default(), [None; KEYS as usize]);
            for _ in 0..40 {
                let begin = random.u8(..KEYS);
                let end = random.u8(begin + 1..=KEYS);
                let bounds = (vec![begin].into(), (end < KEYS).then(|| vec![end].into()));
                let ts = Timestamp::from_physical_us(random.u64(1..5));
                let inside = model[begin.into()..end.into()].iter_mut();
                if random.u8(..3) == 0 {
                    deletes.add(ts, &bounds);
                    inside.for_each(|last| *last = Some(ts).max(*last));
                } else {
                    deletes.remove(ts, &bounds);
                    inside.for_each(|last| *last = last.filter(|last| *last != ts));
                }
                assert!((0..KEYS).map(|key| deletes.of(&[key])).eq(model));
                let pieces = model.chunk_by(|a, b| a == b).skip_while(|same| same[0].is_none());
                assert_eq!(deletes.pieces.len(), pieces.count());
                assert_eq!(deletes.by_ts.len(), deletes.pieces.values().flatten().count());
            }
        }
    }
}

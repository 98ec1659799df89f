//! The keys of a run that the range tombstones of later runs hide.

use bytes::Bytes;

use crate::{manifest::RangeTombstones, memtable::KeyBounds};

/// Adjacent range tombstones that are followed from one end of a span, at most. Those of one run
/// never touch, so more are rare.
const MAX_HOPS: usize = 64;

/// The range tombstones of some runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct HiddenKeys<'a>(pub(super) &'a [RangeTombstones]);

impl<'a> HiddenKeys<'a> {
    pub(super) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Returns a span without the hidden keys at its ends, or `None` if no key is left.
    pub(super) fn trim(
        self,
        mut begin: &'a Bytes,
        mut end: Option<&'a Bytes>,
    ) -> Option<KeyBounds> {
        for _ in 0..MAX_HOPS {
            let Some((_, next)) = self.0.iter().find_map(|spans| spans.around(begin)) else {
                break;
            };
            begin = next.as_ref()?;
        }
        for _ in 0..MAX_HOPS {
            let limit = end.map(|end| &end[..]);
            let Some(next) = self.0.iter().find_map(|spans| spans.begin_before(limit)) else {
                break;
            };
            end = Some(next);
        }
        end.is_none_or(|end| begin < end).then(|| (begin.clone(), end.cloned()))
    }

    /// Returns the first part of a span, or the last one, up to a bound of a range tombstone.
    /// Returns `None` if the span holds no such bound.
    pub(super) fn first_part(self, (begin, end): &KeyBounds, backward: bool) -> Option<KeyBounds> {
        if backward {
            let border =
                self.0.iter().filter_map(|spans| spans.border_below(end.as_ref())).max()?;
            (begin < border).then(|| (border.clone(), end.clone()))
        } else {
            let border = self.0.iter().filter_map(|spans| spans.border_above(begin)).min()?;
            let is_inside = end.as_ref().is_none_or(|end| border < end);
            is_inside.then(|| (begin.clone(), Some(border.clone())))
        }
    }

    /// Returns a function that tests whether a key is hidden. The keys must ascend: it searches
    /// only when they pass a bound of a range tombstone.
    pub(super) fn ascending(self) -> impl FnMut(&[u8]) -> bool {
        let (mut is_hidden, mut until) = (false, Some(&[][..]));
        move |key| {
            if until.is_some_and(|until| until <= key) {
                is_hidden = self.0.iter().any(|spans| spans.around(key).is_some());
                let borders = self.0.iter().filter_map(|spans| spans.border_above(key));
                until = borders.min().map(|border| &border[..]);
            }
            is_hidden
        }
    }
}

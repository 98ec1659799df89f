//! Derives the ranges from the replicas that are left, because the surviving range map may be older
//! or newer than they are.
//!
//! ```text
//! r1  begun          |-----------|                    has lost keys to r4
//! r4  begun          |-----|
//! r5  sealed pending child        |-----|                    no other range has its keys
//! result             | r4  | r5  | no copy  |
//! ```

use std::{cmp::Reverse, collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::RangeMap;
use palisade_wire::{Generation, RangeId, Span};
use serde::{Deserialize, Serialize};

/// How much of its range a replica holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Holding {
    /// Its log is empty, or it is a pending child that lacks its seal.
    #[default]
    Nothing,
    /// It is a pending child with all that the range inherits. Its plan may have been cancelled.
    Inherited,
    /// The range has begun, and the replica has its state at some time.
    Begun,
}

impl Holding {
    /// Returns what a log holds, from the term and the index of its last entry.
    pub fn of((term, index): (u64, u64), is_child: bool, is_sealed: bool) -> Self {
        match (is_child && Generation::of(term) == Generation::default(), is_sealed) {
            (true, true) => Self::Inherited,
            (false, _) if index > 0 => Self::Begun,
            _ => Self::Nothing,
        }
    }
}

/// The best that is left of a range with keys.
#[derive(Clone, Debug)]
pub struct SurvivingReplica {
    /// The range.
    pub range: RangeId,
    /// Its keys.
    pub bounds: Span,
    /// How much is left.
    pub holding: Holding,
    /// The highest timestamp in its log.
    pub last_ts: Timestamp,
}

/// Divides all keys into spans, in order, each with the range that continues there.
///
/// Of ranges that have begun and share keys, the one with the highest id continues. A range of
/// `map` in its first generation may never have had an entry, so it continues if none of its keys
/// has a copy. Other keys without a copy have no range.
pub fn continuing_ranges(
    mut surviving_replicas: Vec<SurvivingReplica>,
    map: &RangeMap,
) -> Vec<(Span, Option<RangeId>)> {
    surviving_replicas.sort_by_key(|it| Reverse((it.holding, it.range)));
    let mut cover = Cover::default();
    surviving_replicas
        .iter()
        .filter(|it| it.holding == Holding::Begun)
        .for_each(|it| cover.fill(it));
    surviving_replicas.retain(|it| it.holding == Holding::Inherited);
    for pending_child in &surviving_replicas {
        if let Some(better) = cover.with_pending_child(pending_child, &surviving_replicas) {
            cover = better;
        }
    }
    for known in map.ranges()[1..].iter().filter(|known| known.origin.is_none()) {
        let (holding, last_ts) = (Holding::Nothing, Timestamp::ZERO);
        cover.fill(&SurvivingReplica {
            range: known.range,
            bounds: known.bounds(),
            holding,
            last_ts,
        });
    }
    cover.divide(&Span { begin: Bytes::new(), end: None })
}

/// Ranges that share no key, by their first keys.
#[derive(Clone, Default)]
struct Cover(BTreeMap<Bytes, SurvivingReplica>);

impl Cover {
    /// Returns the ranges that have keys of a span, in order.
    fn overlapping(&self, span: &Span) -> Vec<&SurvivingReplica> {
        let below = self.0.range::<[u8], _>((Bound::Unbounded, span.bounds().1)).map(|(_, it)| it);
        let reaches =
            |it: &&SurvivingReplica| it.bounds.end.as_ref().is_none_or(|end| span.begin < end);
        let mut found: Vec<_> = below.rev().take_while(reaches).collect();
        found.reverse();
        found
    }

    /// Returns those ranges, and the parts of the span between them.
    fn divide(&self, span: &Span) -> Vec<(Span, Option<RangeId>)> {
        let (mut parts, mut next) = (Vec::new(), Some(span.begin.clone()));
        for SurvivingReplica { range, bounds, .. } in self.overlapping(span) {
            parts.extend(next.map(|begin| (Span { begin, end: Some(bounds.begin.clone()) }, None)));
            parts.push((bounds.clone(), Some(*range)));
            next = bounds.end.clone();
        }
        parts.extend(next.map(|begin| (Span { begin, end: span.end.clone() }, None)));
        parts.retain(|(part, _)| !part.is_empty());
        parts
    }

    /// Adds a range unless another has some of its keys.
    fn fill(&mut self, surviving_replica: &SurvivingReplica) {
        if !surviving_replica.bounds.is_empty()
            && self.overlapping(&surviving_replica.bounds).is_empty()
        {
            self.0.insert(surviving_replica.bounds.begin.clone(), surviving_replica.clone());
        }
    }

    fn has_gap(&self, span: &Span) -> bool {
        self.divide(span).iter().any(|(_, range)| range.is_none())
    }

    /// Returns the ranges with a sealed pending child, if it adds keys or commits. The ranges that
    /// it replaces must not have continued after its seal, and later `pending_children` must have
    /// their other keys.
    fn with_pending_child(
        &self,
        pending_child: &SurvivingReplica,
        pending_children: &[SurvivingReplica],
    ) -> Option<Self> {
        let replaced = self.overlapping(&pending_child.bounds);
        let is_later = |later: &&SurvivingReplica| {
            replaced.iter().all(|it| it.range < later.range && it.last_ts <= later.last_ts)
        };
        let has_more = self.has_gap(&pending_child.bounds)
            || replaced.iter().all(|it| it.last_ts < pending_child.last_ts);
        let mut next = (has_more && is_later(&pending_child)).then(|| self.clone())?;
        replaced.iter().for_each(|it| drop(next.0.remove(&it.bounds.begin)));
        [pending_child]
            .into_iter()
            .chain(pending_children)
            .filter(is_later)
            .for_each(|it| next.fill(it));
        replaced.iter().all(|it| !next.has_gap(&it.bounds)).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::Bootstrap;
    use palisade_wire::{Mode, NodeId};

    use super::{
        Holding::{Begun, Inherited, Nothing},
        *,
    };

    const WHOLE: (&str, Option<&str>) = ("", None);
    const LOWER: (&str, Option<&str>) = ("", Some("m"));
    const UPPER: (&str, Option<&str>) = ("m", None);

    type Left = (u32, (&'static str, Option<&'static str>), Holding, u64);

    /// Returns the ids that continue, with 0 for a new range. The map has r1 and r2.
    fn ids(left: &[Left]) -> Vec<u32> {
        let shape = Bootstrap {
            nodes: vec![NodeId(0)],
            shards: 1,
            ranges_per_mode: 1,
            only: Some(Mode::Raft),
        };
        let surviving_replicas =
            left.iter().map(|&(range, (begin, end), holding, us)| SurvivingReplica {
                range: RangeId(range),
                bounds: Span { begin: begin.into(), end: end.map(Bytes::from) },
                holding,
                last_ts: Timestamp::from_physical_us(us),
            });
        let ranges = continuing_ranges(surviving_replicas.collect(), &shape.range_map());
        ranges.iter().map(|(_, range)| range.unwrap_or_default().0).collect()
    }

    #[test]
    fn sealed_pending_child_continues_beside_its_sibling_that_has_begun() {
        assert_eq!(
            ids(&[(3, WHOLE, Begun, 5), (4, LOWER, Begun, 6), (5, UPPER, Inherited, 5)]),
            [4, 5]
        );
    }

    #[test]
    fn parent_continues_unless_it_is_older_than_its_pending_children() {
        let beside =
            |us| ids(&[(3, WHOLE, Begun, us), (4, LOWER, Inherited, 5), (5, UPPER, Inherited, 5)]);
        assert_eq!([beside(4), beside(5), beside(6)], [vec![4, 5], vec![3], vec![3]]);
    }

    #[test]
    fn parent_continues_if_a_pending_child_lacks_its_seal() {
        assert_eq!(
            ids(&[(3, WHOLE, Begun, 4), (4, LOWER, Inherited, 5), (5, UPPER, Nothing, 4)]),
            [3]
        );
    }

    #[test]
    fn pending_child_of_a_merge_stands_in_for_a_dropped_parent() {
        assert_eq!(ids(&[(4, UPPER, Begun, 5), (5, WHOLE, Inherited, 5)]), [5]);
        assert_eq!(ids(&[(4, UPPER, Begun, 6), (5, WHOLE, Inherited, 5)]), [0, 4]);
    }

    #[test]
    fn keys_without_a_copy_keep_their_range_or_get_a_new_one() {
        assert_eq!(ids(&[(4, LOWER, Begun, 5), (5, UPPER, Nothing, 5)]), [4, 0, 2]);
    }
}

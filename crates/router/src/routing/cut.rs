//! Cuts a commit into its parts for each range.

use std::{collections::BTreeMap, mem};

use palisade_map::RangeMap;
use palisade_wire::{ClusterVersion, Commit, Outcome, RangeId, RangeIds, check_parts};

use super::{fault::RouterFault, routes::Routes};
use crate::{RouterError, calls::Locks};

/// The parts of a commit beside the one that stays in its call.
#[derive(Clone, Debug)]
pub(super) struct Cut {
    /// The range of the call's own part. It decides if there are participants.
    pub(super) range: RangeId,
    /// The parts in other ranges.
    pub(super) participants: Vec<(RangeId, Commit)>,
    /// If there are participants, the range of each condition and then of each write.
    places: RangeIds,
    /// True if the own part has a row that is far more popular than the others.
    pub(super) is_popular: bool,
    /// True if a later view has shown that a part lies outside its range.
    pub(super) is_misplaced: bool,
}

impl Cut {
    /// Returns true if several parts have increments. Two such commits could each prepare one hot
    /// row, and wait for the other.
    #[inline]
    pub(super) fn divides_increments(&self, own: &Commit) -> bool {
        let parts = self.participants.iter().map(|(_, part)| part).chain([own]);
        !self.participants.is_empty() && parts.filter(|part| part.has_increments()).count() > 1
    }

    /// Cuts a commit by the present map, and leaves only the coordinator's part in it.
    ///
    /// # Errors
    ///
    /// [`RouterError::Aborted`] if it has locks in a retired range.
    pub(super) fn new(
        commit: &mut Commit,
        locks: Option<&Locks>,
        routes: &mut Routes,
    ) -> Result<Self, RouterError> {
        let tokens = locks.map_or(&[][..], |locks| &locks.tokens);
        if tokens.iter().all(|token| token.range == tokens[0].range)
            && let Some(range) = routes.only_range_of(commit)
            && tokens.first().is_none_or(|token| token.range == range)
        {
            return Ok(Self {
                range,
                participants: Vec::new(),
                places: RangeIds::new(),
                is_popular: false,
                is_misplaced: false,
            });
        }
        let mut locked: RangeIds = tokens.iter().map(|token| token.range).collect();
        if routes.planted.is(RouterFault::DropRetiredTokens) {
            locked.retain(|range| routes.is_live(*range));
        } else if !routes.are_live(tokens) {
            return Err(RouterError::Aborted);
        }
        let places: RangeIds = commit.keys().map(|key| routes.range_of(key)).collect();
        let spans: Vec<_> =
            commit.deleted_spans().iter().flat_map(|span| routes.parts_of(span)).collect();
        let mut ranges = places.clone();
        // Most locks are on written keys, and a short list takes no allocation.
        let is_new = |range: &RangeId| places.spilled() || !places.contains(range);
        let deleted = spans.iter().map(|(range, _)| *range);
        locked.iter().copied().filter(is_new).chain(deleted).for_each(|range| ranges.push(range));
        ranges.sort_unstable();
        ranges.dedup();
        let (checked, written) = places.split_at(commit.conditions.len());
        let popular = routes.popularity.record(&commit.writes, written);
        let range = routes.coordinator((commit, written), &ranges, &locked, popular);
        let Commit { wants_results, makes_room, knows_deadlines, deadline_ts, .. } = *commit;
        let empty = || {
            let mut part = Commit::new();
            (part.makes_room, part.knows_deadlines) = (makes_room, knows_deadlines);
            part
        };
        let Commit { conditions, writes, .. } = mem::replace(commit, empty());
        (commit.wants_results, commit.deadline_ts) = (wants_results, deadline_ts);
        ranges.retain(|other| *other != range);
        let mut parts: Vec<_> = ranges.iter().map(|range| (*range, empty())).collect();
        for (range, span) in spans {
            part_in(&mut parts, commit, range).add_deleted_span(span);
        }
        for (condition, range) in conditions.into_iter().zip(checked) {
            part_in(&mut parts, commit, *range).conditions.push(condition);
        }
        for (write, range) in writes.into_iter().zip(written) {
            part_in(&mut parts, commit, *range).writes.push(write);
        }
        Ok(Self {
            range,
            participants: parts,
            places,
            is_popular: popular.is_some(),
            is_misplaced: false,
        })
    }

    /// Returns the ranges of all parts.
    pub(super) fn ranges(&self) -> impl Iterator<Item = RangeId> {
        self.participants.iter().map(|(range, _)| *range).chain([self.range])
    }

    /// Checks the number and the total size of the parts.
    pub(super) fn check(&self, own: &Commit, version: ClusterVersion) -> Result<(), RouterError> {
        if self.participants.is_empty() {
            return Ok(());
        }
        let all = self.participants.iter().map(|(_, part)| part).chain([own]);
        check_parts(all, version).map_err(RouterError::Rejected)
    }

    /// Compares the parts with a new view, as far as that knows the ranges of their keys.
    pub(super) fn check_places(&mut self, own: &Commit, map: &RangeMap) {
        let others = self.participants.iter().map(|(range, part)| (*range, part));
        self.is_misplaced |= others.chain([(self.range, own)]).any(|(range, part)| {
            map.visible_keys().is_none_or(|keys| keys.holds_all_of(part))
                && map.get(range).is_some_and(|known| !known.holds_all_of(part))
        });
    }

    /// Puts the other parts back into the coordinator's, in their first order.
    pub(super) fn join(self, commit: &mut Commit) {
        if self.participants.is_empty() {
            return;
        }
        let own = mem::take(commit);
        (commit.wants_results, commit.makes_room) = (own.wants_results, own.makes_room);
        (commit.knows_deadlines, commit.deadline_ts) = (own.knows_deadlines, own.deadline_ts);
        let mut parts = BTreeMap::new();
        for (range, part) in self.participants.into_iter().chain([(self.range, own)]) {
            part.deleted_spans().iter().for_each(|span| commit.add_deleted_span(span.clone()));
            parts.insert(range, (part.conditions.into_iter(), part.writes.into_iter()));
        }
        for range in self.places {
            let (conditions, writes) = parts.get_mut(&range).expect("it has a part");
            match conditions.next() {
                Some(condition) => commit.conditions.push(condition),
                None => commit.writes.extend(writes.next()),
            }
        }
    }

    /// Turns the failures of parts into the first failure of the whole commit.
    pub(super) fn whole_outcome(&self, outcome: Outcome) -> Result<Outcome, RouterError> {
        let Outcome::PartsFailed { ref conditions, as_of_ts } = outcome else { return Ok(outcome) };
        let place = |&(range, at): &(RangeId, u16)| {
            (0..).zip(&self.places).filter(|(_, it)| **it == range).nth(at.into())
        };
        let (condition, _) = conditions
            .iter()
            .filter_map(place)
            .min()
            .ok_or_else(|| RouterError::unexpected(&outcome))?;
        Ok(Outcome::ConditionFailed { condition, as_of_ts })
    }
}

/// Returns the part of a range among the sorted `parts` of participants, or else the `own` one.
#[inline]
fn part_in<'a>(
    parts: &'a mut [(RangeId, Commit)],
    own: &'a mut Commit,
    range: RangeId,
) -> &'a mut Commit {
    parts.binary_search_by_key(&range, |(range, _)| *range).map_or(own, |at| &mut parts[at].1)
}

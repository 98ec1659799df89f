//! Splits a range into many parts, at keys that were all chosen at the beginning.
//!
//! A plan has two children, so each part splits again as soon as it exists. The parts of one round
//! split side by side, and together log no more than the first split. A plan that fails ends the
//! division of its range. The rules then judge that range by its own reports.

use std::{collections::BTreeMap, mem};

use palisade_map::{Change, RangeMap};
use palisade_wire::RangeId;

use super::{
    action::{Action, Proposal},
    thresholds::Thresholds,
};
use crate::Reason;

/// The divisions in progress, by the range whose split was proposed.
#[derive(Debug, Default)]
pub(super) struct Divisions(BTreeMap<RangeId, Division>);

#[derive(Debug)]
struct Division {
    /// The key of the proposed split.
    key: Vec<u8>,
    later_keys: Vec<Vec<u8>>,
    reason: Reason,
    proposed_us: u64,
}

impl Divisions {
    /// Remembers the later keys of an action that is proposed now.
    pub(super) fn begin(&mut self, action: &mut Action, now_us: u64) {
        if let Proposal::Change(Change::Split { key, .. }, reason) = &action.proposal
            && !action.later_keys.is_empty()
        {
            let (key, later_keys) = (key.clone(), mem::take(&mut action.later_keys));
            let division = Division { key, later_keys, reason: *reason, proposed_us: now_us };
            self.0.insert(action.range, division);
        }
    }

    /// Returns the number of splits that are still to be proposed.
    pub(super) fn later_splits(&self) -> usize {
        self.0.values().map(|division| division.later_keys.len()).sum()
    }

    /// Returns the splits of the parts that have come to exist, and forgets the failed divisions.
    pub(super) fn next_splits(
        &mut self,
        map: &RangeMap,
        thresholds: &Thresholds,
        now_us: u64,
    ) -> Vec<Action> {
        let has_ended = |range: &RangeId, division: &mut Division| {
            let is_late = division.proposed_us + thresholds.report_us < now_us;
            map.get(*range).is_none() || is_late && map.layout().plan_of(*range).is_none()
        };
        let mut splits = Vec::new();
        for (_, Division { key, later_keys, reason, .. }) in self.0.extract_if(.., has_ended) {
            if map.find(&key).start != key {
                continue;
            }
            for part in [map.find_before(Some(&key)), map.find(&key)] {
                let inside = later_keys.iter().filter(|it| part.holds(it) && part.start != **it);
                let keys: Vec<_> = inside.cloned().collect();
                if !keys.is_empty() && map.is_at_rest(part) {
                    splits.push(Action::divide(part, keys, reason));
                }
            }
        }
        splits
    }
}

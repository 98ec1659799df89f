//! Tracks a transaction against the limits of the lock tables, to name the one that it exceeds.
//!
//! A range rejects a transaction with too many locks like one that waits for others, and aborts an
//! idle one like one that is wounded. Only the client can tell that a retry would not help.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use palisade_control::RangeMap;
use palisade_wire::{MAX_IDLE_US, MAX_LOCKS, RangeId};

use crate::calls::{Call, ReadMode};

/// The locks and pauses of one try of a transaction.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// The locks that were granted, by range.
    locks: BTreeMap<RangeId, usize>,
    /// The end of the last call, once there are locks.
    answered: Option<Instant>,
    longest_pause: Duration,
}

impl Usage {
    /// Records that a call begins at `now`.
    pub(super) fn begin_call(&mut self, now: Instant) {
        let pause = self.answered.take().map(|at| now.saturating_duration_since(at));
        self.longest_pause = self.longest_pause.max(pause.unwrap_or_default());
    }

    /// Records that a call ends at `now`, and the range that has granted it a lock.
    pub(super) fn end_call(&mut self, granted: Option<RangeId>, now: Instant) {
        if let Some(range) = granted {
            *self.locks.entry(range).or_default() += 1;
        }
        self.answered = (!self.locks.is_empty()).then_some(now);
    }

    /// Returns the longest pause between two calls, if locks do not last that long.
    pub(super) fn idle(&self) -> Option<Duration> {
        Some(self.longest_pause).filter(|pause| *pause >= Duration::from_micros(MAX_IDLE_US))
    }

    /// Returns false if a call keeps the limit on locks, in whichever ranges its keys lie.
    pub(super) fn is_near_limit(&self, call: &Call) -> bool {
        let wanted = if let Call::Commit { commit, .. } = call { commit.parts() } else { 1 };
        self.locks.values().any(|held| held + wanted > MAX_LOCKS)
    }

    /// Returns true if a call needs more locks in a range than the transaction may have.
    pub(super) fn exceeds_limit(&self, call: &Call, map: &RangeMap) -> bool {
        let ranges = match call {
            Call::Get { key, mode: ReadMode::Locked(_) } => vec![map.find(key)],
            Call::Scan { span, mode: ReadMode::Locked(_) } if span.backward => {
                vec![map.find_before(span.end.as_deref())]
            }
            Call::Scan { span, mode: ReadMode::Locked(_) } => vec![map.find(&span.begin)],
            Call::Commit { commit, .. } => commit.keys().map(|key| map.find(key)).collect(),
            _ => Vec::new(),
        };
        let mut locks = self.locks.clone();
        ranges.iter().for_each(|known| *locks.entry(known.range).or_default() += 1);
        locks.values().any(|count| *count > MAX_LOCKS)
    }
}

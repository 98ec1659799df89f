//! Stores replaced versions until no read can see them.
//!
//! With a list per key, every write and every collection would touch that list, which is as cold in
//! the cache as the key. But versions are replaced nearly in timestamp order, and can be collected
//! in the order in which they were replaced: a version waits for those before it, and is then kept
//! a little longer than needed. So all of them are in one sequence: added at the end, dropped at
//! the front. Each version links to the previous version of its key. A link to a dropped version
//! needs no update: the version that holds the link replaced the dropped one at or below the
//! GC watermark, and no read goes back further.
//!
//! A read of a key that is written often would follow thousands of links. So the versions of a key
//! form runs, and each version also links to the last version of the previous run.

use bytes::{Bytes, BytesMut};
use palisade_base::{Sequence, prefetch_after, prefetch_before};
use palisade_clock::Timestamp;

/// A version: its timestamp and its value, or `None` for a delete.
pub(crate) type Dated = (Timestamp, Option<Bytes>);

/// Number of versions in a full run.
const RUN: u32 = 32;

/// Distance from a version that is dropped to the one that is prefetched.
const PREFETCH_VERSIONS: u64 = 8;

/// An undo buffer takes this part of the replaced values, up to a limit in bytes. The unused ends
/// of the first and the last one do not count as memory.
const UNDO_PART: u64 = 16;
const MAX_UNDO_BYTES: u64 = 32 * 1024;

/// The number of no version.
const NONE: u64 = u64::MAX;

/// A version that was replaced.
#[derive(Debug)]
struct Past {
    version: Dated,
    replaced_ts: Timestamp,
    /// Number of the previous version of the key, or `NONE`.
    previous: u64,
    /// Number of the last version in the previous run of the key, or `NONE`.
    run_before: u64,
}

/// The last replaced version of a key. The key's slot holds it, so that the next write of the key
/// does not have to fetch that version.
///
/// It takes 12 bytes, so that a slot takes 96.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
pub(crate) struct LastReplaced {
    /// Number of the version, which may have been collected, or `NONE`.
    number: u64,
    /// `RUN` times the distance to [`Past::run_before`], plus the number of versions before this
    /// one in its run. The distance is 0 if there is no such run, or if it is too far away.
    run: u32,
}

impl Default for LastReplaced {
    fn default() -> Self {
        Self { number: NONE, run: 0 }
    }
}

impl LastReplaced {
    fn new(number: u64, run_before: u64, in_run: u32) -> Self {
        let distance = number.checked_sub(run_before).and_then(|it| u32::try_from(it).ok());
        Self { number, run: distance.and_then(|it| it.checked_mul(RUN)).unwrap_or(0) + in_run }
    }

    fn run_before(self) -> u64 {
        match self.run / RUN {
            0 => NONE,
            distance => self.number - u64::from(distance),
        }
    }
}

/// All versions except the newest one of each key, in the order in which they were replaced.
#[derive(Debug, Default)]
pub(crate) struct ReplacedVersions {
    past: Sequence<Past>,
    /// Bytes of the values of all versions that were added, and of those that were dropped.
    added_bytes: u64,
    dropped_bytes: u64,
    /// The room that is left in the last buffer for copied values.
    undo: BytesMut,
}

impl ReplacedVersions {
    /// Adds a version that was replaced at `replaced_ts`. `last` is the key's version before it.
    #[inline(always)]
    pub(crate) fn push(
        &mut self,
        version: Dated,
        replaced_ts: Timestamp,
        last: LastReplaced,
    ) -> LastReplaced {
        let previous = last.number;
        let (run_before, in_run) = match last.run % RUN + 1 {
            _ if previous == NONE => (NONE, 0),
            RUN => (previous, 0),
            in_run => (last.run_before(), in_run),
        };
        self.added_bytes += value_bytes(&version);
        let number = self.past.push(Past { version, replaced_ts, previous, run_before });
        LastReplaced::new(number, run_before, in_run)
    }

    /// Like [`ReplacedVersions::push`], with a copy of a value.
    #[inline]
    pub(crate) fn push_copy(
        &mut self,
        (ts, value): (Timestamp, &[u8]),
        replaced_ts: Timestamp,
        last: LastReplaced,
    ) -> LastReplaced {
        if self.undo.capacity() < value.len() {
            let bytes = (self.value_bytes() / UNDO_PART).min(MAX_UNDO_BYTES) as usize;
            self.undo = BytesMut::with_capacity(bytes.max(4 * value.len()));
        }
        self.undo.extend_from_slice(value);
        prefetch_after(&self.undo);
        let copy = self.undo.split().freeze();
        self.push((ts, Some(copy)), replaced_ts, last)
    }

    /// Adds the version before all those of a key that are known. It was replaced at `replaced_ts`
    /// or earlier. `last` is the last replaced version of the key.
    pub(crate) fn add_first(
        &mut self,
        version: Dated,
        replaced_ts: Timestamp,
        last: &mut LastReplaced,
    ) {
        self.added_bytes += value_bytes(&version);
        let past = Past { version, replaced_ts, previous: NONE, run_before: NONE };
        let number = self.past.push(past);
        if last.number == NONE {
            *last = LastReplaced { number, ..LastReplaced::default() };
        }
        let mut at = last.number;
        // Stops at a version that was collected: no read goes back further.
        while let Some(past) = self.past.get_mut(at)
            && at != number
        {
            if past.run_before == NONE && past.previous == NONE {
                past.previous = number;
            }
            at = if past.run_before == NONE { past.previous } else { past.run_before };
        }
    }

    /// Returns the newest version at or below `at_ts` among `last` and the earlier versions of its
    /// key.
    pub(crate) fn at(&self, last: LastReplaced, at_ts: Timestamp) -> Option<&Dated> {
        let mut number = last.number;
        loop {
            let past = self.past.get(number)?;
            if past.version.0 <= at_ts {
                return Some(&past.version);
            }
            let run = self.past.get(past.run_before);
            let is_later = run.is_some_and(|last| last.version.0 > at_ts);
            number = if is_later { past.run_before } else { past.previous };
        }
    }

    /// Drops the first version if no read at or above the GC watermark can see it. Returns true if
    /// it was dropped.
    pub(crate) fn collect(&mut self, watermark_ts: Timestamp) -> bool {
        let is_due = self.is_due(watermark_ts);
        if is_due {
            self.drop_first();
        }
        is_due
    }

    /// Returns true if no read at or above the GC watermark can see the first version.
    pub(crate) fn is_due(&self, watermark_ts: Timestamp) -> bool {
        self.past.front().is_some_and(|first| first.replaced_ts <= watermark_ts)
    }

    /// Drops the first version, whether or not it is still visible.
    pub(crate) fn drop_first(&mut self) {
        let later = self.past.get(self.past.first() + PREFETCH_VERSIONS);
        if let Some(Past { version: (_, Some(value)), .. }) = later {
            prefetch_before(value);
        }
        if let Some(first) = self.past.pop_front() {
            self.dropped_bytes += value_bytes(&first.version);
            if self.past.is_empty() {
                self.undo = BytesMut::new();
            }
        }
    }

    /// Returns the number of versions.
    pub(crate) fn len(&self) -> usize {
        self.past.len()
    }

    /// Returns the bytes of their values.
    pub(crate) fn value_bytes(&self) -> u64 {
        self.added_bytes - self.dropped_bytes
    }

    /// Returns the bytes of the values of all versions that were ever added.
    pub(crate) fn added_bytes(&self) -> u64 {
        self.added_bytes
    }
}

fn value_bytes((_, value): &Dated) -> u64 {
    value.as_ref().map_or(0, Bytes::len) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two keys: one is written each microsecond, the other once in a hundred microseconds.
    #[test]
    fn version_lookup_is_exact_across_growth_and_collection() {
        const VERSIONS: u64 = 500;
        let ts = Timestamp::from_physical_us;
        let mut history = ReplacedVersions::default();
        let (mut hot, mut cold) = (LastReplaced::default(), LastReplaced::default());
        for us in 1..=VERSIONS {
            hot = history.push((ts(us), None), ts(us + 1), hot);
            if us % 100 == 0 {
                cold = history.push((ts(us - 99), None), ts(us + 1), cold);
            }
        }
        for watermark in 0..=VERSIONS {
            while history.collect(ts(watermark)) {}
            for at in [watermark, watermark + 1, watermark + 30, watermark + 200, VERSIONS] {
                let found = history.at(hot, ts(at)).map(|(found, _)| found.physical_us());
                let expected = at.min(VERSIONS);
                assert_eq!(found, (expected > 0).then_some(expected), "{at} from {watermark} on");
                // Each of its versions was replaced a hundred microseconds later.
                let found = history.at(cold, ts(at)).map(|(found, _)| found.physical_us());
                let expected = (at > 0).then(|| (at.min(VERSIONS) - 1) / 100 * 100 + 1);
                assert_eq!(found, expected, "{at} from {watermark} on");
            }
        }
    }
}

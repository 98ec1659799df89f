//! The open snapshots of a client, whose versions the cluster must keep.

use std::{collections::BTreeMap, sync::Arc};

use palisade_clock::Timestamp;
use palisade_wire::Protection;
use parking_lot::Mutex;

/// Least distance between two timestamps that are protected, in microseconds. Shards protect
/// timestamps that are older by this than snapshots may be.
const SPACING_US: u64 = 5_000_000;

/// Most timestamps that are renewed one by one. They cover the last 70 seconds at least, which is
/// enough for the default age at nodes of version 19.
const MAX_PROTECTED: usize = 16;

/// The timestamps of the open snapshots of a client and its clones.
#[derive(Debug, Default)]
pub(crate) struct OpenSnapshots {
    /// Number of open snapshots at each timestamp.
    open: Mutex<BTreeMap<Timestamp, usize>>,
}

/// An open snapshot, until this is dropped.
#[derive(Debug)]
pub(crate) struct OpenSnapshot {
    pub(crate) at_ts: Timestamp,
    all: Arc<OpenSnapshots>,
}

impl OpenSnapshots {
    /// Counts a snapshot as open at `at_ts` until the returned value is dropped.
    pub(crate) fn open(self: &Arc<Self>, at_ts: Timestamp) -> OpenSnapshot {
        *self.open.lock().entry(at_ts).or_default() += 1;
        OpenSnapshot { at_ts, all: self.clone() }
    }

    /// Returns true if an open snapshot is protected together with an earlier one.
    pub(crate) fn is_covered(&self, at_ts: Timestamp) -> bool {
        let from_ts = at_ts.saturating_sub_us(SPACING_US);
        self.open.lock().range(from_ts..at_ts).next().is_some()
    }

    /// Returns the timestamps to protect, the oldest first. What protects one of them protects all
    /// later ones. But the oldest snapshots may be too old to be protected, so a later one follows
    /// after each [`SPACING_US`].
    pub(crate) fn spaced(&self) -> Vec<Timestamp> {
        let mut spaced: Vec<Timestamp> = Vec::new();
        for ts in self.open.lock().keys() {
            if spaced.last().is_none_or(|last| last.saturating_add_us(SPACING_US) <= *ts) {
                spaced.push(*ts);
            }
        }
        spaced
    }

    /// Returns the oldest and the newest of [`OpenSnapshots::spaced`], at most [`MAX_PROTECTED`],
    /// and one protection for all between them. Only the shards know which of those are too old.
    pub(crate) fn to_protect(&self) -> (Vec<Timestamp>, Option<Protection>) {
        let mut spaced = self.spaced();
        let Some(excess @ 1..) = spaced.len().checked_sub(MAX_PROTECTED) else {
            return (spaced, None);
        };
        let between = Protection::Snapshots { first_ts: spaced[1], last_ts: spaced[excess] };
        spaced.drain(1..=excess);
        (spaced, Some(between))
    }
}

impl Drop for OpenSnapshot {
    fn drop(&mut self) {
        let mut open = self.all.open.lock();
        let count = open.get_mut(&self.at_ts).expect("it was counted when it was opened");
        *count -= 1;
        if *count == 0 {
            open.remove(&self.at_ts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_is_open_until_its_last_clone_is_dropped() {
        let all = Arc::new(OpenSnapshots::default());
        let ts = Timestamp::from_physical_us;
        let oldest = || all.spaced().first().copied();
        assert_eq!(oldest(), None);
        let (later, earlier, same) = (all.open(ts(9)), all.open(ts(5)), all.open(ts(5)));
        assert_eq!(oldest(), Some(ts(5)));
        assert!(all.is_covered(ts(9)) && !all.is_covered(ts(5)) && !all.is_covered(ts(6_000_000)));
        drop(earlier);
        assert_eq!(oldest(), Some(ts(5)));
        drop(same);
        assert_eq!(oldest(), Some(ts(9)));
        drop(later);
        assert_eq!(oldest(), None);
    }

    /// Bug: only the oldest open snapshot was protected. If it was too old, none was.
    #[test]
    fn forgotten_snapshots_do_not_keep_others_from_being_protected() {
        let all = Arc::new(OpenSnapshots::default());
        let ts = |seconds: u64| Timestamp::from_physical_us(seconds * 1_000_000);
        assert_eq!(all.to_protect(), (vec![], None));
        let _open = [1, 100, 104, 105, 109, 111].map(|seconds| all.open(ts(seconds)));
        assert_eq!(all.to_protect(), ([1, 100, 105, 111].map(ts).into(), None));
        let _many: Vec<_> = (0..50).map(|at| all.open(ts(200 + 5 * at))).collect();
        let (protected, between) = all.to_protect();
        assert_eq!(between, Some(Protection::Snapshots { first_ts: ts(100), last_ts: ts(370) }));
        assert_eq!((protected.len(), protected[0]), (MAX_PROTECTED, ts(1)));
        assert_eq!(protected[1..], (35..50).map(|at| ts(200 + 5 * at)).collect::<Vec<_>>());
    }
}

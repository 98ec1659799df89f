//! Dots, which name the writes of a document, and version vectors, which summarize them.

use std::{collections::BTreeMap, fmt};

/// The name under which a replica writes. It is durable, and random.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub(super) u64);

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// One write of a document. A dot is greater than all dots that its writer had seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dot {
    pub(super) time_us: u64,
    pub(super) replica: ReplicaId,
}

/// The time of the last dot that was seen of each replica. All of its earlier dots were seen too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VersionVector(BTreeMap<ReplicaId, u64>);

impl VersionVector {
    /// Returns the last dot of each replica, in the order of the replicas.
    pub(super) fn dots(&self) -> impl ExactSizeIterator<Item = Dot> {
        self.0.iter().map(|(&replica, &time_us)| Dot { time_us, replica })
    }

    pub(super) fn last_us(&self, replica: ReplicaId) -> Option<u64> {
        self.0.get(&replica).copied()
    }

    pub(super) fn covers(&self, dot: Dot) -> bool {
        self.last_us(dot.replica) >= Some(dot.time_us)
    }

    pub(super) fn observe(&mut self, dot: Dot) {
        let last_us = self.0.entry(dot.replica).or_default();
        *last_us = dot.time_us.max(*last_us);
    }

    /// Returns a new dot at the time `now_us`, or later if a known dot is. Returns `None` at the
    /// end of the clock's range.
    pub(super) fn advance(&mut self, replica: ReplicaId, now_us: u64) -> Option<Dot> {
        let last_us = self.0.values().max().copied().unwrap_or(0);
        let dot = Dot { time_us: last_us.checked_add(1)?.max(now_us), replica };
        self.observe(dot);
        Some(dot)
    }
}

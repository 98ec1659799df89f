//! The sizes, loads and times at which ranges change by themselves.

/// When ranges split, merge and move. All other thresholds are multiples of these, so that no
/// setting makes splits and merges undo each other.
///
/// ```
/// use palisade_control::Thresholds;
///
/// let small = Thresholds { split_bytes: 16 << 20, ..Thresholds::default() };
/// assert_eq!(small.split_bytes_with(3, 6), 1 << 20);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// The size above which a range splits, in bytes.
    pub split_bytes: u64,
    /// The units of work from which on a shard is busy, unless it measures its
    /// [usage](crate::ResourceUse). They leave out sockets and syncs, so a core is full at a few
    /// million.
    pub busy_work_per_s: u64,
    /// How long neighbours must have been cold to merge, in microseconds. `u64::MAX` for never.
    pub merge_after_us: u64,
    /// The interval in which each shard measures and reports its load, in microseconds. At most an
    /// hour.
    pub report_us: u64,
    /// No range splits by load once there are this many for each shard.
    pub ranges_per_shard: usize,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            split_bytes: 1 << 30,
            busy_work_per_s: 1_500_000,
            merge_after_us: 600_000_000,
            report_us: 2_000_000,
            ranges_per_shard: usize::MAX,
        }
    }
}

impl Thresholds {
    /// Returns the split size in a cluster with so many replicas of keys, and shards of all nodes.
    /// It is small only while a shard must be without rows.
    pub fn split_bytes_with(&self, replicas: usize, shards: usize) -> u64 {
        if replicas < shards { self.split_bytes / 16 } else { self.split_bytes }
    }

    /// Returns the size below which only a busy shard splits a range.
    pub(super) fn small_bytes(&self) -> u64 {
        self.split_bytes / 32
    }

    /// Returns the work below which the leader of a range is chosen by counts.
    pub fn idle_work_per_s(&self) -> u64 {
        (self.busy_work_per_s / 300).max(1)
    }

    /// Returns for how long a range must be idle before that choice. Its clients may all be waiting
    /// for another range.
    pub fn lull_us(&self) -> u64 {
        10 * self.report_us
    }

    /// Returns the work from which the planner chooses the leader of a range. The gap to idle keeps
    /// a range from alternating between that choice and the one by counts.
    pub(super) fn active_work_per_s(&self) -> u64 {
        2 * self.idle_work_per_s()
    }

    /// Returns the bytes that a replica counts beside its rows, so that empty ones spread too.
    pub(super) fn replica_bytes(&self) -> u64 {
        (self.split_bytes / 1024).max(1)
    }

    /// Returns the least time between two looks.
    pub(super) fn look_us(&self) -> u64 {
        self.report_us / 8
    }

    /// Returns how long a shard must have been above others before it gives anything away.
    pub(super) fn patience_us(&self) -> u64 {
        3 * self.report_us
    }

    /// Returns how long a cluster counts as spreading after an action for an even load.
    pub(super) fn spreading_us(&self) -> u64 {
        20 * self.report_us
    }

    /// Returns the age at which a report is forgotten.
    pub(super) fn expiry_us(&self) -> u64 {
        5 * self.report_us
    }

    /// Returns how long a range rests after so many proposals for it.
    pub(super) fn rest_us(&self, tries: u32) -> u64 {
        self.report_us << tries.min(8)
    }

    /// Returns how long a range counts as crossed after a sample has shown that.
    pub(super) fn crossed_pause_us(&self) -> u64 {
        15 * self.report_us
    }

    /// Returns how long a range stays away from a node that it has left.
    pub(super) fn absence_us(&self) -> u64 {
        150 * self.report_us
    }

    /// Returns how long a range is not split by load after it had a hot key.
    pub(super) fn hot_pause_us(&self) -> u64 {
        150 * self.report_us
    }
}

//! Faults of the reaper that tests plant to prove that their checks can fail.

/// A rule that the reaper breaks on purpose. Planted only in builds with the feature
/// `planted-faults` of `palisade-base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReaperFault {
    /// Leases get no more time after an outage, or from a new reaper.
    NoGrace,
    /// A key is deleted without a condition on its version.
    NoVersionCondition,
    /// Keys and leases expire 200 ms early.
    EarlyDeadline,
    /// A new reaper follows the changes, but does not scan the existing records.
    NoScan,
    /// The keys of a lease are deleted one at a time.
    KeyByKey,
    /// The deadlines of released programs do not reach their rows.
    NoMigration,
}

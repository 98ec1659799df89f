//! Faults of transactions that tests plant to prove that their checks can fail.

/// A rule of the locks or of two-phase commit that is broken on purpose. Planted only in builds
/// with the feature `planted-faults` of `palisade-base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnFault {
    /// A participant votes for a transaction before its `Prepare` is committed.
    EagerVotes,
    /// A new leader aborts the transactions whose parts an earlier one has prepared, without asking
    /// the participants.
    AbortPrepared,
    /// A coordinator's range that does not know a transaction calls it aborted, without an entry.
    GuessAborts,
    /// A new leader asks all participants but one about a transaction that an earlier one has left.
    SkipParticipant,
    /// A coordinator forgets a decision that some participants may not have applied.
    ForgetDecisions,
    /// `Prepare` entries leave out the spans that the transaction has read.
    ForgetReadLocks,
    /// Spans are deleted without locks on them.
    UnlockedSpans,
    /// A participant gives the locks of a prepared transaction to an older one.
    ReleasePrepared,
    /// A range that ends a read-only vote does not raise the timestamps of later commits.
    LowReleases,
    /// Prepare timestamps do not follow the clock.
    PrepareWithoutClock,
    /// Clients get the coordinator's prepare timestamp as the commit timestamp, and wait for it.
    AnswerPrepareTs,
    /// Every lock request is granted at once, even if it conflicts.
    IgnoreLocks,
    /// A coordinator commits although the conditions of a participant are false.
    IgnoreFailedParts,
    /// The same, only if its own part comes last.
    DecideAlone,
    /// A coordinator's part that comes last takes no locks.
    UnlockedLastPart,
    /// A new leader does not lock the keys that prepared transactions only check.
    ForgetConditionLocks,
    /// A leader does not lock the staged keys of a transaction.
    UnlockedStages,
    /// A new leader does not lock the staged keys of prepared transactions.
    ForgetStagedLocks,
    /// The locks of a large transaction end with its decision, before its chunks are written.
    ReleaseBeforeInstall,
    /// A new leader does not continue to install large transactions.
    AbandonInstalls,
    /// Chunks outlive their expiry.
    KeepExpiredStages,
    /// A transaction commits after the deadline of a row that it has read with a lock.
    CommitAfterDeadline,
    /// A coordinator ignores the deadlines in the votes.
    IgnoreVotedDeadlines,
}

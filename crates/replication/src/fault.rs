//! Faults of the protocols that tests plant to prove that their checks can fail.

/// A rule of a protocol that a test breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolFault {
    /// Learners count in elections and commits as if they were voters.
    CountLearners,
    /// A vote is sent before it is durable.
    UnsyncedVote,
    /// An entry is confirmed before it is durable.
    UnsyncedConfirmation,
    /// A leader commits entries of earlier terms by counting replicas.
    CommitByCounting,
    /// A leader relies on a lease that has expired.
    EndlessLease,
    /// A voter ignores its promises to its leader.
    BreakPromises,
    /// A pre-candidate stands without checking whether a promise was renewed since its pre-vote
    /// began.
    StandUnlooked,
    /// A leader serves reads before an entry of its own term is committed.
    EarlyReads,
    /// New voters take over at once, without a joint configuration.
    NoJointConsensus,
    /// A voter does not compare a candidate's log with its own.
    IncompleteLeader,
    /// A chain enters an epoch while members that it removes may still serve reads.
    HastyEpoch,
    /// A member of a chain accepts messages of other epochs.
    AnyEpoch,
    /// The new tail of a chain serves before it holds what was committed in earlier epochs.
    UnfedTail,
    /// The new tail of a chain is reported to hold all entries before it does.
    HastyTail,
    /// A chain's tail commits what is durable at the tail alone.
    EagerTail,
    /// A replica serves reads after its log was sealed.
    SealedReads,
    /// All voters found the next generation, even those that lack the seal.
    EagerFounders,
}

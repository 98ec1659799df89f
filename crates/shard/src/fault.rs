//! Faults of the shard that tests plant to prove that their checks can fail.

use palisade_control::{PlannerFault, ResizeFault};
use palisade_replication::ProtocolFault;
use palisade_storage::StorageFault;
use palisade_txn::TxnFault;

/// A guarantee that the shard breaks on purpose. Planted only in builds with the feature
/// `planted-faults` of `palisade-base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestFault {
    /// A read of the newest value returns the version before it, if there is one.
    StaleReads,
    /// A restart drops the last entries of each group but the control range's, acknowledged or not.
    ForgetOnRestart {
        /// Number of entries to drop.
        entries: usize,
    },
    /// A restart drops the protocol state, such as votes, of every group but the control range.
    ForgetVotes,
    /// Snapshots leave out the outcomes of transactions.
    ForgetOutcomes,
    /// Snapshots leave out the prepared transactions.
    ForgetPrepared,
    /// Reads do not wait for the decision about transactions that write what they read.
    IgnorePrepared,
    /// The votes of ranges that a transaction has only read never end.
    EndlessReadOnlyVotes,
    /// The commits of a new leader do not begin above the read-only votes of earlier ones.
    ForgetReadOnlyVotes,
    /// A decision does not raise the timestamps of later commits.
    LowDecisions,
    /// A shard whose log was lost takes part at once, as if it had never voted or acknowledged.
    TrustEmptyLog,
    /// A shard whose log is an older copy claims to have all writes that its peers have seen.
    TrustOlderLog,
    /// Replies do not wait for the timestamp of the commit that they reveal to pass.
    NoCommitWait,
    /// Replies wait for only half of the clock's uncertainty.
    HalfCommitWait,
    /// Commits take effect even if their conditions do not hold.
    IgnoreConditions,
    /// A transaction that has lost its locks commits anyway.
    TrustLostLocks,
    /// A locked read does not wait for the writes proposed before it.
    EarlyLockedReads,
    /// The value of a pending commit is returned as if it were committed.
    UnmarkedSpeculation,
    /// A read of several items locks only the first one.
    UnlockedItems,
    /// A read of several items waits only for the decisions about the first one.
    UndecidedItems,
    /// Commits take effect even if they have expired.
    RunExpired,
    /// Reports requests that were passed on and got no response as rejected, although they may have
    /// run.
    ForgetForwarded,
    /// A shard that has restarted passes requests on under ids of its earlier sessions.
    ReuseForwardIds,
    /// Reads of the latest state do not wait for the writes proposed before them.
    IgnorePendingWrites,
    /// Reads without a turn return the state before the writes that are proposed and not applied.
    EarlyImmediateReads,
    /// Members of a chain read keys that entries write which may be committed elsewhere.
    IgnoreDirtyKeys,
    /// A leader that may be deposed answers locked reads.
    UnconfirmedLockedReads,
    /// A leader that may be deposed aborts transactions whose locks are lost.
    UnconfirmedAborts,
    /// Reads at a timestamp wait neither for it to pass nor for the entries proposed before.
    HastySnapshots,
    /// A follower uses the leader's safe time before it has applied the entries that it covers.
    EagerSafeTime,
    /// A replica of a chain that was dropped comes back empty, as the full member that it was.
    ReviveReplicas,
    /// A replica does not know what an earlier one at its address has voted and confirmed.
    ForgetDepartures,
    /// A change of the replication mode drops the prepared transactions.
    SwitchWithoutPrepared,
    /// A change of the replication mode drops the outcomes of transactions.
    SwitchWithoutOutcomes,
    /// A replica that can't read all of its rows goes on, and installs a snapshot of an older
    /// state.
    InstallOlderState,
    /// A turn writes all rows of a checkpoint.
    EndlessFlush,
    /// A page of writes that ends early says that it has all of them.
    WholeWatches,
    /// A replica that loses its leadership advances its waiting watches to the present.
    HandOverAtPresent,
    /// The replicas on node 1 hold other data than the others.
    OtherState,
    /// The cluster version is raised before the directories of the other nodes are.
    FinalizeEarly,
    /// A node that is added after a finalization takes part before its directory is raised.
    JoinEarly,
    /// A recovery keeps only the entries that a survivor knows to be committed.
    InventoryOnlyCommitted,
    /// A restart forgets which nodes were removed.
    ForgetFence,
    /// A pending child does not receive the last write of each commit.
    PendingChildMissesWrite,
    /// Children do not inherit the outcomes of commits.
    SucceedWithoutOutcomes,
    /// A range retires although it has prepared transactions.
    RetirePrepared,
    /// A range retires although participants may lack its decisions.
    RetireDecided,
    /// A pending child acknowledges its seal before that is durable.
    UnsyncedPendingChild,
    /// A merged range continues from the lower timestamp of its parents' seals.
    LowerSeal,
    /// The sealed parents of a cancelled plan do not resume.
    NoResumption,
    /// A restart forgets which replicas have retired.
    ReviveRetired,
    /// A sealed pending child founds its group before range 0 has decided the plan.
    EarlyFounder,
    /// A coordinator's part that comes last commits although its conditions are false.
    UncheckedLastPart,
    /// Reads do not wait for a large transaction once its first step is installed.
    ReadHalfInstalled,
    /// A leader gives chunks an outline before the cluster has their version.
    EarlyOutlines,
    /// The copy of an entry in the log replaces the entries after it.
    CopiesTruncate,
    /// An update is applied to a later policy than its base.
    RepeatPolicyUpdates,
    /// Snapshots leave out the policy.
    ForgetPolicy,
    /// A shard takes the policy from entries that are not committed.
    UncommittedPolicy,
    /// A shard replaces its policy by an earlier one.
    RewindPolicy,
    /// A shard does not fetch a later policy from its peers.
    NoPolicyFetch,
    /// A shard trusts its policy without recent evidence.
    EndlessPolicyTrust,
    /// A shard trusts its policy on evidence from before its start.
    InheritedPolicyTrust,
    /// Snapshots and checkpoints leave out the change feeds.
    ForgetChangeFeeds,
    /// A pending child does not hold its history before it has the records of the change feeds.
    PendingChildWithoutHold,
    /// The record of a received snapshot leaves out the history that change feeds hold.
    ReceiveWithoutHold,
    /// A replica that can't take a checkpoint for a snapshot sends its rows without the history.
    RowsWithoutHistory,
    /// A move removes a replica although no other one has the history of a change feed.
    MoveWithoutHistory,
    /// Reads ignore the deadlines of rows.
    ReadExpiredRows,
    /// A leader proposes batches before the cluster has their version.
    EarlyBatches,
    /// A new leader takes over only the first transaction of each unapplied batch.
    InheritOneOfBatch,
    /// Messages between ranges are bundled before the cluster has that version.
    EarlyBundles,
    /// A pending child receives the writes of a batch with one timestamp.
    MergeStreamedBatches,
    /// A commit without locks takes effect after its deadline.
    LateUnlockedCommits,
    /// A commit without locks that has missed its deadline is called aborted without an entry.
    UnloggedLateAborts,
    /// A request is served although a restore has replaced the data to which it is bound.
    IgnoreBounds,
    /// Writers do not wait for read leases.
    IgnoreReadLeases,
    /// A read lease ends when a writer waits for it, although some holders have not given it back.
    EndLeaseAtRecall,
    /// A new leader does not lock the keys with read leases.
    ForgetReadLeases,
    /// A leader does not pass the locks of patient transactions to other replicas.
    ForgetPatientLocks,
    /// A leader ends its term before the other replicas have acknowledged those locks.
    HastyHandOver,
    /// Snapshots and checkpoints leave out the read leases.
    SnapshotWithoutReadLeases,
    /// Children do not inherit the read leases.
    SucceedWithoutReadLeases,
    /// A read lease is granted although a writer holds the lock of its key, or waits for it.
    LeaseDespiteWriters,
    /// A read lease outlasts the deadline of its row.
    LeaseBeyondExpiry,
    /// A replication protocol breaks one of its rules.
    Protocol(ProtocolFault),
    /// The planner breaks one of its rules.
    Planner(PlannerFault),
    /// The leader of range 0 breaks a rule about the number of replicas.
    Resize(ResizeFault),
    /// The storage engine breaks one of its rules.
    Storage(StorageFault),
    /// The locks or two-phase commit break one of their rules.
    Txn(TxnFault),
}

impl TestFault {
    /// Returns the rule of the planner that is broken.
    pub(crate) fn of_planner(self) -> Option<PlannerFault> {
        match self {
            Self::Planner(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns the rule about the number of replicas that is broken.
    pub(crate) fn of_resize(self) -> Option<ResizeFault> {
        match self {
            Self::Resize(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns the rule of the storage engine that is broken.
    pub(crate) fn of_storage(self) -> Option<StorageFault> {
        match self {
            Self::Storage(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns the rule of transactions that is broken.
    pub(crate) fn of_txn(self) -> Option<TxnFault> {
        match self {
            Self::Txn(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns the rule of a replication protocol that is broken.
    pub(crate) fn of_protocol(self) -> Option<ProtocolFault> {
        match self {
            Self::Protocol(fault) => Some(fault),
            _ => None,
        }
    }
}

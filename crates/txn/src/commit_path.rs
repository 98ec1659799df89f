//! Chooses how a commit with a coordinator runs. A small commit in one range needs none.

use std::iter;

use palisade_wire::{Commit, CommitProtocol, CommitRequest, LockClaim, Participant as Part};

/// The request that a coordinator receives from a client.
#[derive(Clone, Debug)]
pub struct DistributedCommit {
    /// The transaction, with the part in the coordinator's range.
    pub request: CommitRequest,
    /// Its locks in that range.
    pub claim: LockClaim,
    /// The parts in the other ranges.
    pub participants: Vec<Part>,
    /// The client's choice. It chooses the classic protocol for a popular row too.
    pub protocol: CommitProtocol,
    /// True if all participants are Raft ranges in which it writes nothing. The head of a chain
    /// can't cast a read-only vote.
    pub expects_read_only_votes: bool,
}

/// The steps of a commit. `docs/design/distributed-transactions.md` has their costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitPath {
    /// All ranges prepare their parts at once, which commits the transaction.
    Parallel,
    /// The coordinator logs its part with the decision, after all votes.
    Classic,
    /// Like `Classic`, and the participants vote without entries.
    ReadOnly,
    /// Like `Classic`, and the coordinator takes its locks after all votes.
    HotRow,
    /// Like `Parallel`, and `Install` entries write the chunks after the decision.
    Staged,
}

impl DistributedCommit {
    /// Returns the path of this commit. `is_hot` is true if the coordinator's part has a hot row.
    pub(crate) fn path(&self, is_hot: bool) -> CommitPath {
        let (own, others) =
            (&self.request.commit, || self.participants.iter().map(|it| &it.commit));
        let all = || iter::once(own).chain(others());
        // With read-only votes, such a commit keeps its locks for no round of replication.
        let is_brief = || own.is_plain() && others().all(Commit::is_empty);
        match self.protocol {
            _ if all().any(Commit::is_staged) => CommitPath::Staged,
            _ if is_hot && !is_brief() => CommitPath::HotRow,
            // The client needs the evaluation of each part, which its `Prepare` entry yields.
            _ if !all().all(Commit::is_plain) => CommitPath::Parallel,
            _ if self.expects_read_only_votes => CommitPath::ReadOnly,
            CommitProtocol::Parallel => CommitPath::Parallel,
            CommitProtocol::Classic => CommitPath::Classic,
        }
    }
}

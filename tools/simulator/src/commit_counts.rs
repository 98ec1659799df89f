//! Counts staged, one-shot and batched commits, to show that a run has had some.

use palisade_wire::{Commit, Operation};

/// How often the forms of commits of cluster versions 20 and 21 have occurred in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitCounts {
    /// Staged commits that were acknowledged.
    pub staged: u64,
    /// Chunks that a replica has held only on disk.
    pub flushed_chunks: u64,
    /// One-shot commits over several ranges that were acknowledged.
    pub one_shot: u64,
    /// Those that had a false condition instead.
    pub failed_one_shot: u64,
    /// Entries with several commands, in the logs of all replicas.
    pub batches: u64,
    /// Commits under a read lease that were acknowledged.
    pub leased: u64,
    /// Commits in one range after a speculative read that were acknowledged.
    pub speculative: u64,
}

impl CommitCounts {
    /// Counts a commit that was acknowledged.
    pub(crate) fn add(&mut self, operation: &Operation) {
        self.leased += u64::from(operation.commits().any(Commit::has_deadline));
        if let Operation::Commit { request, claim: Some(_), .. } = operation {
            self.speculative += u64::from(!request.commit.conditions.is_empty());
        }
        let Operation::CommitDistributed { request, participants, .. } = operation else { return };
        let mut parts = participants.iter().map(|part| &part.commit).chain([&request.commit]);
        self.staged += u64::from(parts.clone().any(Commit::is_staged));
        self.one_shot += u64::from(parts.any(Commit::depends_on_state));
    }
}

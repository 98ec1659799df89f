//! Keeps commits of a range without another replica away from rows that are lost.
//!
//! The rows that a commit reads are fetched before it is proposed. If one is damaged, the commit is
//! refused and the log has no entry that can't be applied. For entries that are in the log already,
//! see `state::poisoned_keys`.

use std::collections::BTreeMap;

use palisade_storage::{Ticket, Wanted};
use palisade_wire::{CommitRequest, LockClaim, Rejection};

use super::member::Member;
use crate::{state::Applied, turn::RequestOrigin};

/// A commit that is proposed once its rows were read.
#[derive(Debug)]
pub(super) struct CheckedCommit {
    pub(super) origin: RequestOrigin,
    pub(super) request: CommitRequest,
    pub(super) claim: Option<LockClaim>,
    pub(super) rows_left: usize,
}

/// The commits that wait for rows, by their tickets.
#[derive(Debug, Default)]
pub(super) struct CheckedCommits {
    waiting: BTreeMap<Ticket, CheckedCommit>,
    bytes: usize,
}

impl CheckedCommits {
    pub(super) fn origins(&self) -> impl Iterator<Item = RequestOrigin> {
        self.waiting.values().map(|commit| commit.origin)
    }

    /// Returns their size. The log keeps room for them, because all may continue in one turn.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, ticket: Ticket, commit: CheckedCommit) {
        self.bytes += commit.request.commit.bytes();
        self.waiting.insert(ticket, commit);
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<CheckedCommit> {
        self.waiting.remove(&ticket).inspect(|commit| self.bytes -= commit.request.commit.bytes())
    }

    /// Counts a row that was read for a commit. Removes and returns the commit after its last row.
    pub(super) fn count_row(&mut self, ticket: Ticket) -> Option<CheckedCommit> {
        let commit = self.waiting.get_mut(&ticket)?;
        commit.rows_left -= 1;
        if commit.rows_left == 0 { self.remove(ticket) } else { None }
    }
}

/// Returns the rows that must be fetched before a commit is proposed. Usually there are none.
///
/// # Errors
///
/// [`Rejection::Damaged`] if the commit depends on a key that is poisoned.
pub(super) fn unchecked_rows(
    request: &CommitRequest,
    member: &Member<'_>,
) -> Result<Vec<Wanted>, Rejection> {
    let (Applied { engine, state, poisoned, .. }, commit) = (&*member.applied, &request.commit);
    let is_checked = commit.depends_on_state()
        && (!engine.status().is_in_memory || !poisoned.is_empty())
        && !member.has_others()
        && member.descriptor.holds_all_of(commit)
        && state.outcome_of(request.txn).is_none();
    if !is_checked {
        return Ok(Vec::new());
    }
    if poisoned.decide(commit) {
        return Err(Rejection::Damaged);
    }
    let missing = commit.keys_read().filter(|key| engine.newest(key).is_none());
    Ok(missing.map(|key| Wanted::key(key)).collect())
}

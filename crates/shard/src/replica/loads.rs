//! What waits for rows that are being read from tables: see `loading`.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_storage::{LoadedRows, Ticket};
use palisade_wire::{CommitRequest, LockClaim, Locking, PeerAddress, ScanRequest};

use super::pending_reads::PendingRead;
use crate::turn::RequestOrigin;

/// What waits for rows.
#[derive(Debug)]
pub(super) enum Waiter {
    /// A read that is to be answered.
    Read(PendingRead),
    /// A scan that must find the end of its page before it can lock it.
    LockedScan(RequestOrigin, Box<ScanRequest>, Locking),
    /// The commit with this ticket in [`Loads::commits`].
    Commit(Ticket),
    /// The next committed entry.
    Entry,
    /// One of the entries after it, which will need the row soon.
    LaterEntry,
    /// The snapshot for another replica.
    Snapshot(PeerAddress),
    /// The comparison with the other replicas.
    Comparison,
    /// Nothing: there is memory for the rows.
    Memory,
}

impl Waiter {
    /// Returns true if a client may wait for the rows.
    pub(super) fn is_urgent(&self) -> bool {
        matches!(
            self,
            Self::Read(_) | Self::LockedScan(..) | Self::Commit(_) | Self::Entry | Self::LaterEntry
        )
    }
}

/// A commit that is ordered once its rows were read.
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

/// The loads of a replica.
#[derive(Debug, Default)]
pub(super) struct Loads {
    in_progress: BTreeMap<Ticket, Waiter>,
    /// The requests that read the history, with their timestamps.
    pub(super) of_history: BTreeMap<Ticket, (RequestOrigin, Timestamp)>,
    pub(super) commits: CheckedCommits,
    /// Numbers of some of the loads in progress.
    requests: usize,
    pub(super) for_entry: usize,
    pub(super) for_comparison: usize,
    pub(super) for_memory: usize,
    /// The rows that were loaded for the next entry. They may leave the memory before the last one
    /// is there.
    pub(super) entry_rows: LoadedRows,
    /// Index of the last entry whose rows were requested.
    pub(super) requested_index: u64,
}

impl Loads {
    /// Returns the number of requests that wait.
    pub(super) fn requests(&self) -> usize {
        self.requests + self.of_history.len()
    }

    pub(super) fn add(&mut self, ticket: Ticket, waiter: Waiter) {
        *self.count(&waiter) += 1;
        self.in_progress.insert(ticket, waiter);
    }

    /// Removes the waiter of a load that has ended.
    pub(super) fn take(&mut self, ticket: Ticket) -> Waiter {
        let waiter = self.in_progress.remove(&ticket).expect("each ticket ends once");
        *self.count(&waiter) -= 1;
        waiter
    }

    /// Returns the number of loads with the same kind of waiter.
    fn count(&mut self, waiter: &Waiter) -> &mut usize {
        match waiter {
            Waiter::Read(_) | Waiter::LockedScan(..) | Waiter::Commit(_) => &mut self.requests,
            Waiter::Entry => &mut self.for_entry,
            Waiter::Comparison => &mut self.for_comparison,
            Waiter::LaterEntry | Waiter::Snapshot(_) | Waiter::Memory => &mut self.for_memory,
        }
    }
}

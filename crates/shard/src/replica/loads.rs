//! What waits for rows that are being read from tables: see `loading`.

use std::collections::BTreeMap;

use palisade_wire::{CommitRequest, LockClaim, Locking, PeerAddress, ScanRequest};

use super::pending_reads::PendingRead;
use crate::{
    history::HistoryRead,
    tables::{Load, LoadedRows},
    turn::RequestOrigin,
};

/// What waits for rows.
#[derive(Debug)]
pub(super) enum Waiter {
    /// A read that is to be answered.
    Read(PendingRead),
    /// A scan that must find the end of its page before it can lock it.
    LockedScan(RequestOrigin, Box<ScanRequest>, Locking),
    /// The commit with this number in [`Loads::commits`].
    Commit(u64),
    /// The next committed entry.
    Entry,
    /// One of the entries after it, which will need the row soon.
    LaterEntry,
    /// The checkpoint in progress.
    Checkpoint,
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

/// The commits that wait for rows, by their numbers.
#[derive(Debug, Default)]
pub(super) struct CheckedCommits {
    waiting: BTreeMap<u64, CheckedCommit>,
    bytes: usize,
}

impl CheckedCommits {
    /// Returns their size. The log keeps room for them, because all may continue in one turn.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, number: u64, commit: CheckedCommit) {
        self.bytes += commit.request.commit.bytes();
        self.waiting.insert(number, commit);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<CheckedCommit> {
        self.waiting.remove(&number).inspect(|commit| self.bytes -= commit.request.commit.bytes())
    }

    /// Counts a row that was read for a commit. Removes and returns the commit after its last row.
    pub(super) fn count_row(&mut self, number: u64) -> Option<CheckedCommit> {
        let commit = self.waiting.get_mut(&number)?;
        commit.rows_left -= 1;
        if commit.rows_left == 0 { self.remove(number) } else { None }
    }
}

/// The loads of a replica.
#[derive(Debug, Default)]
pub(super) struct Loads {
    next: u64,
    in_progress: BTreeMap<u64, (Load, Waiter)>,
    /// The reads of the history, with their requests.
    pub(super) of_history: BTreeMap<u64, (Box<HistoryRead>, RequestOrigin)>,
    pub(super) commits: CheckedCommits,
    /// Numbers of some of the loads in progress.
    requests: usize,
    pub(super) for_entry: usize,
    pub(super) for_checkpoint: usize,
    pub(super) for_comparison: usize,
    pub(super) for_memory: usize,
    /// The rows that were loaded for the next entry. They may leave the memory before the last one
    /// is there.
    pub(super) entry_rows: LoadedRows,
    /// Index of the last entry whose rows were requested.
    pub(super) requested_index: u64,
}

impl Loads {
    /// Creates an empty set. Numbers start after `last`, which is drawn at random, so that what was
    /// read for an earlier replica of the range is not mistaken for a part of a load.
    pub(super) fn new(last: u64) -> Self {
        Self { next: last, ..Self::default() }
    }

    /// Returns the number of requests that wait.
    pub(super) fn requests(&self) -> usize {
        self.requests + self.of_history.len()
    }

    /// Returns the number of loads that were started. The count begins at a random number.
    pub(super) fn started(&self) -> u64 {
        self.next
    }

    /// Returns a number that no load has.
    pub(super) fn next_number(&mut self) -> u64 {
        self.next = self.next.wrapping_add(1);
        self.next
    }

    /// Adds a load, and returns its number.
    pub(super) fn add(&mut self, load: Load, waiter: Waiter) -> u64 {
        *self.count(&waiter) += 1;
        let number = self.next_number();
        self.in_progress.insert(number, (load, waiter));
        number
    }

    /// Returns a load, or `None` if it has ended.
    pub(super) fn get_mut(&mut self, number: u64) -> Option<&mut Load> {
        self.in_progress.get_mut(&number).map(|(load, _)| load)
    }

    /// Removes a load.
    ///
    /// # Panics
    ///
    /// If it has ended.
    pub(super) fn take(&mut self, number: u64) -> (Load, Waiter) {
        let (load, waiter) = self.in_progress.remove(&number).expect("the load is in progress");
        *self.count(&waiter) -= 1;
        (load, waiter)
    }

    /// Returns the number of loads with the same kind of waiter.
    fn count(&mut self, waiter: &Waiter) -> &mut usize {
        match waiter {
            Waiter::Read(_) | Waiter::LockedScan(..) | Waiter::Commit(_) => &mut self.requests,
            Waiter::Entry => &mut self.for_entry,
            Waiter::Checkpoint => &mut self.for_checkpoint,
            Waiter::Comparison => &mut self.for_comparison,
            Waiter::LaterEntry | Waiter::Snapshot(_) | Waiter::Memory => &mut self.for_memory,
        }
    }
}

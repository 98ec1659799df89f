//! Reads rows from tables into memory, for what needs them.
//!
//! The shard never waits for a disk. A request, an entry or a checkpoint that finds a row missing
//! waits here, and continues from its beginning once the row is in memory: by then, the row may
//! have changed. What is fetched is used in the same step, so it can't leave the memory before.
//! Readers of all rows, such as checkpoints, keep what they read to themselves.
//!
//! Reads keep their own tickets: see `reads`.

use std::collections::BTreeMap;

use palisade_storage::{Damaged, Engine, FetchedRows, Started, Ticket, Wanted};
use palisade_wire::{Locking, PeerAddress, ScanRequest};

use crate::turn::{RequestOrigin, Turn};

/// What waits for rows.
#[derive(Debug)]
pub(super) enum Waiter {
    /// A scan that must find the end of its page before it can lock it.
    LockedScan(RequestOrigin, Box<ScanRequest>, Locking),
    /// The commit with this ticket among the checked commits.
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
    fn is_urgent(&self) -> bool {
        matches!(self, Self::LockedScan(..) | Self::Commit(_) | Self::Entry | Self::LaterEntry)
    }
}

/// The fetches in progress, and their waiters.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    in_progress: BTreeMap<Ticket, Waiter>,
    /// Numbers of the fetches in progress, by the kind of waiter.
    requests: usize,
    for_entry: usize,
    for_comparison: usize,
    for_memory: usize,
}

impl Fetches {
    /// Returns the number of requests that wait.
    pub(super) fn requests(&self) -> usize {
        self.requests
    }

    /// Returns the scans that wait.
    pub(super) fn origins(&self) -> impl Iterator<Item = RequestOrigin> {
        self.in_progress.values().filter_map(|waiter| match waiter {
            Waiter::LockedScan(origin, ..) => Some(*origin),
            _ => None,
        })
    }

    pub(super) fn is_fetching_for_entry(&self) -> bool {
        self.for_entry > 0
    }

    pub(super) fn is_fetching_for_comparison(&self) -> bool {
        self.for_comparison > 0
    }

    /// Returns true while rows are read ahead, for a snapshot, or to fill the memory.
    pub(super) fn is_fetching_ahead(&self) -> bool {
        self.for_memory > 0
    }

    /// Begins to fetch rows. Returns them with their waiter if no disk read is needed.
    pub(super) fn begin(
        &mut self,
        wanted: Wanted,
        waiter: Waiter,
        engine: &mut Engine,
        turn: &mut Turn<'_>,
    ) -> Option<(Result<FetchedRows, Damaged>, Waiter)> {
        if waiter.is_urgent() {
            turn.budget.warm_up.record_miss();
        }
        match engine.fetch(wanted, waiter.is_urgent(), turn.disk) {
            Started::Done(rows) => Some((rows, waiter)),
            Started::Pending(ticket) => {
                *self.count(&waiter) += 1;
                self.in_progress.insert(ticket, waiter);
                None
            }
        }
    }

    /// Removes the waiter of a fetch that has ended.
    pub(super) fn take(&mut self, ticket: Ticket) -> Waiter {
        let waiter = self.in_progress.remove(&ticket).expect("each ticket ends once");
        *self.count(&waiter) -= 1;
        waiter
    }

    /// Returns the number of fetches with the same kind of waiter.
    fn count(&mut self, waiter: &Waiter) -> &mut usize {
        match waiter {
            Waiter::LockedScan(..) | Waiter::Commit(_) => &mut self.requests,
            Waiter::Entry => &mut self.for_entry,
            Waiter::Comparison => &mut self.for_comparison,
            Waiter::LaterEntry | Waiter::Snapshot(_) | Waiter::Memory => &mut self.for_memory,
        }
    }
}

//! What a lock table knows of one transaction.

use std::ops::Range;

use palisade_clock::Timestamp;
use palisade_wire::{LockToken, MAX_COMMIT_BYTES, MAX_LOCKS, MAX_PREPARE_BYTES, Span};
use smallvec::SmallVec;

use crate::{Priority, Strength, escalation::MAX_SPANS, lock_request::OF_COMMIT};

/// Limit on the locks of all transactions, held or waited for.
pub(super) const MAX_LOCKS_OF_ALL: usize = 256 * 1024;

/// Above this number, all transactions escalate early.
pub(super) const NEARLY_FULL_LOCKS: usize = MAX_LOCKS_OF_ALL / 4 * 3;

/// The locks of a transaction are escalated at this size, so that they fit its `Prepare` entry.
const MAX_LOCKS_BYTES: usize = MAX_PREPARE_BYTES - MAX_COMMIT_BYTES - 32 * 1024;

/// The number of the locks that an escalation has merged. No release by number ends them.
pub(super) const MERGED: u32 = 0;

/// The order of waiting requests: by priority, then by ticket.
pub(super) type Place = (Priority, u64);

#[derive(Debug)]
pub(super) struct Owner {
    pub(super) token: LockToken,
    pub(super) priority: Priority,
    pub(super) locks: SmallVec<(Span, Strength), 2>,
    /// The size of their spans.
    pub(super) locks_bytes: usize,
    /// The ticket of its last request for spans that cover them.
    pub(super) escalation: Option<u64>,
    /// Its waiting requests that keep their locks.
    pub(super) waiting: Vec<Place>,
    pub(super) idle_since_us: u64,
    /// If it is prepared, the priority that it had before.
    pub(super) prepared: Option<Priority>,
    /// The first deadline of the rows that it has read.
    pub(super) deadline_ts: Timestamp,
    /// `Some` if it is patient and has read in this range, so that its client renews its locks.
    pub(super) reader: Option<Box<PatientReader>>,
}

/// The further state of a patient owner.
#[derive(Debug, Default)]
pub(super) struct PatientReader {
    /// The number of the request of each lock, in the order of [`Owner::locks`].
    pub(super) numbers: SmallVec<u32, 8>,
    /// The number of its last read, and the time at which that first arrived.
    pub(super) arrival: Option<(u32, Timestamp)>,
    /// The numbers of its last release, which a late hand-over must not undo.
    pub(super) released: Range<u32>,
    /// True if an earlier leader has handed over some locks. They may conflict with other ones.
    pub(super) has_inherited: bool,
}

impl Owner {
    pub(super) fn new(token: LockToken, priority: Priority, idle_since_us: u64) -> Self {
        let (locks, locks_bytes, escalation, waiting, prepared, reader) = Default::default();
        Self {
            token,
            priority,
            locks,
            locks_bytes,
            escalation,
            waiting,
            idle_since_us,
            prepared,
            deadline_ts: Timestamp::MAX,
            reader,
        }
    }

    /// Returns the start of its first try, also if it is prepared.
    pub(super) fn start_ts(&self) -> Timestamp {
        self.prepared.unwrap_or(self.priority).start_ts
    }

    /// Returns true if its locks are to be escalated, in a table with `all_locks`.
    pub(super) fn has_too_many(&self, all_locks: usize) -> bool {
        let most = if all_locks > NEARLY_FULL_LOCKS { 4 * MAX_SPANS } else { MAX_LOCKS };
        let is_waiting = |ticket| self.waiting.iter().any(|(_, other)| *other == ticket);
        (self.locks.len() >= most || self.locks_bytes >= MAX_LOCKS_BYTES)
            && !self.escalation.is_some_and(is_waiting)
    }

    /// Makes it a patient reader, unless it is one.
    pub(super) fn begin_reading(&mut self) -> &mut PatientReader {
        self.reader.get_or_insert_with(|| {
            let numbers = smallvec::from_elem(OF_COMMIT, self.locks.len());
            Box::new(PatientReader { numbers, ..PatientReader::default() })
        })
    }
}

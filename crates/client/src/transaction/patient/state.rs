//! What a patient transaction keeps beside the state of all transactions.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_wire::{LockToken, RangeId, Strength};

use super::read_log::LockedRead;

/// The reads in a log, at most. They take about 30 MiB.
const MAX_LOGGED_READS: usize = 1 << 18;

/// The further state of a patient transaction.
#[derive(Debug)]
pub(in crate::transaction) struct Patient {
    /// The reads whose locks it relies on.
    pub(super) log: Vec<LockedRead>,
    /// True once it has dropped the log, and so can't continue after a refused token.
    pub(super) is_log_incomplete: bool,
    pub(super) next_number: u32,
    /// The numbers of the reads in flight. It stays if their future is dropped.
    pub(super) pending: Option<Range<u32>>,
    /// The releases that must have arrived before it waits again, or it could close a false cycle.
    pub(super) releases: Vec<(RangeId, Range<u32>)>,
    pub(super) validity: Validity,
    /// The tokens that it has given up. Their ranges may have reserved locks for it.
    pub(super) former_tokens: Vec<LockToken>,
    /// The commits that were aborted.
    pub(super) aborted_commits: u32,
    /// The keys of its increments, in their order. A later write may have replaced some.
    pub(super) incremented: Vec<Bytes>,
    /// The commits that were not sent because of their increments.
    pub(super) refused_commits: u8,
    /// The keys that it has locked for its next reads, with their stored values.
    pub(super) locked_ahead: BTreeMap<Bytes, (Strength, Option<Bytes>)>,
}

impl Patient {
    pub(super) fn record(&mut self, read: LockedRead) {
        if self.log.len() >= MAX_LOGGED_READS {
            (self.log, self.is_log_incomplete) = (Vec::new(), true);
        }
        if !self.is_log_incomplete {
            self.log.push(read);
        }
    }
}

/// What a patient transaction knows of its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    /// No range has refused one.
    Current,
    /// A range has refused one.
    Doubtful,
    /// It reads its keys again. Those reads can't be withdrawn.
    Revalidating,
}

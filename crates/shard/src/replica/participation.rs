//! The transactions in which a replica participates, while it sequences the writes of its range.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::Timestamp;
use palisade_wire::{RangeId, TxnId};

use super::voting::Repeat;
use crate::protocol::range_messages::Promise;

/// The transactions in which this replica participates, while it sequences the writes.
#[derive(Debug, Default)]
pub(super) struct Participation {
    /// When the vote for each prepared transaction is repeated.
    pub(super) asking: BTreeMap<TxnId, Repeat>,
    /// Those whose `Prepare` is ordered and not applied.
    pub(super) preparing: BTreeSet<TxnId>,
    /// Those whose `Resolve` is ordered and not applied.
    pub(super) resolving: BTreeMap<TxnId, Resolving>,
    /// The index of the last `Prevent` that was ordered for each transaction, until it is applied.
    pub(super) preventing: BTreeMap<TxnId, u64>,
    /// The votes for transactions that have only read here, without a log entry.
    pub(super) promises: BTreeMap<TxnId, Promised>,
    /// Owners of locks whose transactions were not prepared after all.
    pub(super) refused: Vec<TxnId>,
}

/// A decision that is ordered and not applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resolving {
    /// The index of the entry.
    pub(super) index: u64,
    /// `None` if the transaction is aborted.
    pub(super) commit_ts: Option<Timestamp>,
}

/// A vote that is a promise, and that the coordinator may rely on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promised {
    pub(super) coordinator: RangeId,
    pub(super) expires_ts: Timestamp,
    /// The owner of the locks.
    pub(super) owner: TxnId,
    /// The start of the transaction's first try.
    pub(super) start_ts: Timestamp,
    /// Above every commit that the transaction may have read here.
    pub(super) floor_ts: Timestamp,
    pub(super) promise: Promise,
    pub(super) since_us: u64,
    pub(super) repeat: Repeat,
}

impl Participation {
    /// Returns true if locks are to be released.
    pub(super) fn wants_ticks(&self) -> bool {
        !self.refused.is_empty()
    }

    pub(super) fn end_term(&mut self) {
        *self = Self::default();
    }
}

//! What follows from an entry that was applied.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::{Decision, MapUpdate};
use palisade_txn::{Command, Prepare};
use palisade_wire::{Evaluation, Outcome, RangeId, Span, TxnId, WireError};

/// What follows from an entry that was applied.
#[derive(Debug)]
pub(crate) struct Effect {
    /// The outcomes of the commands before the last one, if the entry is a batch.
    pub(crate) earlier: Vec<Outcome>,
    /// The outcome for the proposer.
    pub(crate) outcome: Outcome,
    /// What has changed in the range map, and why.
    pub(crate) changed: Option<Box<(MapUpdate, Decision)>>,
    /// What a distributed transaction needs next.
    pub(crate) settling: Option<Settling>,
    /// Committed writes that can't be applied, because stored data is lost: see `doubts`.
    pub(crate) lost: Option<(Timestamp, Vec<Span>)>,
}

impl Effect {
    pub(crate) fn done() -> Self {
        Self {
            earlier: Vec::new(),
            outcome: Outcome::ControlDone,
            changed: None,
            settling: None,
            lost: None,
        }
    }

    /// Returns the effect of an entry that [contradicts](NotApplied::Contradiction) the state. The
    /// leader must release the locks of a `Prepare`, which no decision would end.
    pub(crate) fn of_skipped(payload: &Bytes) -> Option<Self> {
        let Command::Prepare(prepare) = Command::of_distributed(payload)? else { return None };
        let Prepare { txn, owner, coordinator, .. } = *prepare;
        Some(Self::of(Settling::Refused { txn, owner, coordinator }))
    }

    pub(super) fn of(settling: Settling) -> Self {
        Self { settling: Some(settling), ..Self::done() }
    }
}

/// What the replica that sequences the writes must do after an entry.
#[derive(Debug)]
pub(crate) enum Settling {
    /// The transaction is prepared: vote for it.
    Prepared(TxnId),
    /// The transaction was not prepared, because it has expired or is decided.
    Refused { txn: TxnId, owner: TxnId, coordinator: RangeId },
    /// The range has decided: tell the participants.
    Decided {
        txn: TxnId,
        expires_ts: Timestamp,
        commit_ts: Option<Timestamp>,
        participants: Vec<RangeId>,
        /// The result of the range's own part, if this entry has evaluated it.
        evaluation: Option<Evaluation>,
    },
    /// The transaction is not prepared and never will be: tell the coordinator.
    Prevented { txn: TxnId, expires_ts: Timestamp, coordinator: RangeId },
    /// A step of a large transaction is applied: order the next. Step 0 records the decision.
    Installed { txn: TxnId, commit_ts: Timestamp, step: u16, written_bytes: u32 },
    /// The decision is applied: tell the coordinator.
    Resolved { txn: TxnId, coordinator: RangeId },
}

/// Why a command has changed nothing.
#[derive(Debug)]
pub(crate) enum NotApplied {
    /// The payload is no command of this build. Another build may know it, so the replica stops.
    Unreadable(WireError),
    /// No correct leader orders this command in this state. All replicas skip it, and apply the
    /// other commands of its batch.
    Contradiction(&'static str),
}

impl From<WireError> for NotApplied {
    fn from(cause: WireError) -> Self {
        Self::Unreadable(cause)
    }
}

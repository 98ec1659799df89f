//! What follows from a command that was applied.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::Decision;
use palisade_map::MapUpdate;
use palisade_txn::{Command, Settling};
use palisade_wire::{Outcome, Rejection, Span, WireError};

/// What follows from a command that was applied.
#[derive(Debug)]
pub(crate) struct Effect {
    /// The outcome for the proposer.
    pub(crate) outcome: Outcome,
    /// What has changed in the range map, and why.
    pub(crate) changed: Option<Box<(MapUpdate, Decision)>>,
    /// What a distributed transaction needs next.
    pub(crate) settling: Option<Settling>,
    /// Committed writes that can't be applied, because stored data is lost: see `poisoned_keys`.
    pub(crate) lost: Option<Box<(Timestamp, Vec<Span>)>>,
}

impl Effect {
    #[inline]
    pub(crate) fn done() -> Self {
        Self { outcome: Outcome::ControlDone, changed: None, settling: None, lost: None }
    }

    /// Returns the effect of a command that is skipped, because it
    /// [contradicts](NotApplied::Contradiction) the state or is poisoned. The leader of a
    /// transaction over several ranges must not wait for it.
    pub(super) fn of_skipped(payload: &Bytes) -> Self {
        let settling = Command::of_distributed(payload).as_ref().and_then(Settling::without_effect);
        Self { outcome: Outcome::Rejected(Rejection::Unknown), settling, ..Self::done() }
    }

    #[inline]
    pub(super) fn of(settling: Settling) -> Self {
        Self { settling: Some(settling), ..Self::done() }
    }
}

/// Why a command has changed nothing.
#[derive(Debug)]
pub(crate) enum NotApplied {
    /// The payload is no command of this build. Another build may know it, so the replica stops.
    Unreadable(WireError),
    /// No correct leader proposes this command in this state. All replicas skip it, and apply the
    /// other commands of its batch.
    Contradiction(&'static str),
}

impl From<WireError> for NotApplied {
    fn from(cause: WireError) -> Self {
        Self::Unreadable(cause)
    }
}

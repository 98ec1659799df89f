//! The results of applying the commands of two-phase commit.

use palisade_clock::Timestamp;
use palisade_wire::{Evaluation, RangeId, RangeIds, TxnId};

use crate::{Command, Prepare};

/// A decision to commit, which a range keeps until all participants have applied it.
#[derive(Clone, Debug)]
pub struct Decided {
    /// The timestamp of the writes.
    pub commit_ts: Timestamp,
    /// The expiry of the attempt that has committed.
    pub expires_ts: Timestamp,
    /// The other ranges that have prepared a part.
    pub participants: RangeIds,
}

/// The step that an applied command has taken for a transaction.
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are those of the commands")]
pub enum Settling {
    /// The part is prepared.
    Prepared(TxnId),
    /// The part was not prepared, because the transaction has expired or is decided.
    Refused { txn: TxnId, owner: TxnId, coordinator: RangeId },
    /// The range has decided, as the coordinator.
    Decided {
        txn: TxnId,
        expires_ts: Timestamp,
        commit_ts: Option<Timestamp>,
        participants: RangeIds,
        /// The result of the range's own part and its timestamp, if this command has evaluated it.
        evaluation: Option<(Evaluation, Timestamp)>,
    },
    /// The part is not prepared, and never will be.
    Prevented { txn: TxnId, expires_ts: Timestamp, coordinator: RangeId },
    /// A step of a large transaction is applied. Step 0 records the decision.
    Installed { txn: TxnId, commit_ts: Timestamp, step: u16, written_bytes: u32 },
    /// The decision of another range is applied.
    Resolved { txn: TxnId, coordinator: RangeId },
    /// A `Decide`, `Resolve` or `Prevent` had no effect.
    Skipped(TxnId),
}

impl Settling {
    /// Returns the step of a command that had no effect, or `None` if no leader waits for it.
    pub fn without_effect(command: &Command) -> Option<Self> {
        match command {
            Command::Prepare(prepare) => {
                let Prepare { txn, owner, coordinator, .. } = **prepare;
                Some(Self::Refused { txn, owner, coordinator })
            }
            Command::Decide(decide) => Some(Self::Skipped(decide.request.txn)),
            Command::Resolve { txn, .. } | Command::Prevent { txn, .. } => {
                Some(Self::Skipped(*txn))
            }
            _ => None,
        }
    }
}

//! Why a clone fails.

use palisade_wire::WireError;
use thiserror::Error;

use crate::{
    record::ImportError,
    sst::{Damaged, NoSlot},
};

/// Why a clone has failed. The parent keeps all of its data. End the catch-up stream and close the
/// child; a retry needs new ones.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CloneError {
    /// The child's file can't grow.
    #[error("the file of the SSTables has no room for the new range")]
    Full,
    /// An SSTable that must be copied or rewritten is damaged.
    #[error("the SSTable in slot {} is damaged: {}", .0.slot, .0.what)]
    Damaged(Damaged),
    /// The parent's flush has found no free slot.
    #[error("the flush for the clone was abandoned, because the file of the SSTables is full")]
    FlushLacksRoom,
    /// The parent's flush has needed a damaged row.
    #[error("the flush for the clone was abandoned, because an SSTable is damaged")]
    FlushDamaged,
    /// The parent has installed an import.
    #[error("the data of the clone was replaced by a snapshot")]
    Replaced,
    /// The engine has no such target or source, or no longer has it.
    #[error("the clone is not in progress")]
    NotInProgress,
    /// A part is malformed, missing or out of order, or lists an SSTable that was released.
    #[error("the clone is invalid: {0}")]
    Invalid(&'static str),
}

impl From<WireError> for CloneError {
    fn from(error: WireError) -> Self {
        // Its own message blames a peer.
        match error {
            WireError::Invalid(what) => Self::Invalid(what),
            _ => Self::Invalid("a part can't be decoded"),
        }
    }
}

impl From<Damaged> for CloneError {
    fn from(damaged: Damaged) -> Self {
        Self::Damaged(damaged)
    }
}

impl From<NoSlot> for CloneError {
    fn from(NoSlot: NoSlot) -> Self {
        Self::Full
    }
}

impl From<ImportError> for CloneError {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Invalid(error) => error.into(),
            ImportError::Full => Self::Full,
        }
    }
}

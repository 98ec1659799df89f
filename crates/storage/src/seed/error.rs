//! Why a seed fails.

use palisade_wire::WireError;
use thiserror::Error;

use crate::{
    record::ImportError,
    sst::{Damaged, NoSlot},
};

/// Why a seed has failed. The predecessor keeps all of its data. End the feed and close the
/// successor; a retry needs new ones.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SeedError {
    /// The successor's file can't grow.
    #[error("the file of the SSTables has no room for the new range")]
    Full,
    /// An SSTable that must be copied or rewritten is damaged.
    #[error("the SSTable in slot {} is damaged: {}", .0.slot, .0.what)]
    Damaged(Damaged),
    /// The predecessor's flush has found no free slot.
    #[error("the flush for the seed was abandoned, because the file of the SSTables is full")]
    FlushLacksRoom,
    /// The predecessor's flush has needed a damaged row.
    #[error("the flush for the seed was abandoned, because an SSTable is damaged")]
    FlushDamaged,
    /// The predecessor has installed an import.
    #[error("the data of the seed was replaced by a snapshot")]
    Replaced,
    /// The engine has no such target or source, or no longer has it.
    #[error("the seed is not in progress")]
    NotInProgress,
    /// A part is malformed, missing or out of order, or lists an SSTable that was released.
    #[error("the seed is invalid: {0}")]
    Invalid(&'static str),
}

impl From<WireError> for SeedError {
    fn from(error: WireError) -> Self {
        // Its own message blames a peer.
        match error {
            WireError::Invalid(what) => Self::Invalid(what),
            _ => Self::Invalid("a part can't be decoded"),
        }
    }
}

impl From<Damaged> for SeedError {
    fn from(damaged: Damaged) -> Self {
        Self::Damaged(damaged)
    }
}

impl From<NoSlot> for SeedError {
    fn from(NoSlot: NoSlot) -> Self {
        Self::Full
    }
}

impl From<ImportError> for SeedError {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Invalid(error) => error.into(),
            ImportError::Full => Self::Full,
        }
    }
}

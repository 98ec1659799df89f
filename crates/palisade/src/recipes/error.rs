//! The errors of all recipes.

use palisade_client::{Bytes, ClientError, ErrorKind};
use thiserror::Error;

/// Why a call of a recipe has failed. It converts to [`Error`](crate::Error).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RecipeError {
    /// A call of the client has failed. That error states whether it is retryable, and whether the
    /// outcome is unknown.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A lock, a leadership, a membership or a place in a queue is lost. Nothing was changed. Not
    /// retryable: acquire it again, with a new lease if the old one has ended.
    #[error(
        "the lock, leadership or membership is lost: its lease has ended, or its row was deleted \
         or replaced"
    )]
    Lost,
    /// An argument is outside of its limits. Nothing was changed. Not retryable.
    #[error("{argument} is invalid: {reason}")]
    #[non_exhaustive]
    InvalidArgument {
        /// The argument, such as "the name".
        argument: &'static str,
        /// The limit that it breaks.
        reason: String,
    },
    /// A row of the recipe is missing or can't be decoded. Nothing was changed. Not retryable.
    #[error(
        "the row {key:?} of a recipe is missing or has an unknown format: a later release or \
         another program has written there"
    )]
    #[non_exhaustive]
    InvalidRow {
        /// The key of the row.
        key: Bytes,
    },
    /// The receipt of a message has ended. Nothing was changed. Not retryable.
    #[error(
        "the receipt has ended: its message was acknowledged, released, delivered again or moved \
         to the dead letters"
    )]
    StaleReceipt,
    /// No saga has this id. Nothing was changed. Not retryable.
    #[error("the saga {id:?} was not started, or was removed")]
    #[non_exhaustive]
    SagaNotFound {
        /// The id.
        id: String,
    },
    /// Only a finished saga can be removed. Nothing was changed. Not retryable until it has run.
    #[error("the saga {id:?} has not finished: run it before you remove it")]
    #[non_exhaustive]
    SagaUnfinished {
        /// The id of the saga.
        id: String,
    },
    /// The saga was started with other steps. Nothing was changed. Not retryable.
    #[error(
        "the saga {id:?} was started with another definition ({difference}): finish it with that \
         one, and give the new definition a new name"
    )]
    #[non_exhaustive]
    SagaChanged {
        /// The id of the saga.
        id: String,
        /// The first step that differs.
        difference: String,
    },
}

impl RecipeError {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Client(error) => error.kind(),
            Self::InvalidArgument { .. } => ErrorKind::InvalidInput,
            Self::InvalidRow { .. } => ErrorKind::InvalidData,
            Self::Lost
            | Self::StaleReceipt
            | Self::SagaNotFound { .. }
            | Self::SagaUnfinished { .. }
            | Self::SagaChanged { .. } => ErrorKind::FailedPrecondition,
        }
    }

    /// Returns true if the same call may succeed later. For a change, check
    /// [`RecipeError::is_outcome_unknown`] first.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_retryable())
    }

    /// Returns true if a change may have taken effect despite the error.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_outcome_unknown())
    }

    pub(super) fn invalid_argument(argument: &'static str, reason: impl Into<String>) -> Self {
        Self::InvalidArgument { argument, reason: reason.into() }
    }

    pub(super) fn invalid_row(key: &[u8]) -> Self {
        Self::InvalidRow { key: Bytes::copy_from_slice(key) }
    }
}

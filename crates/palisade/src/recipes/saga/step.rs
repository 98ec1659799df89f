//! The steps of a saga: their actions, what an action receives, and how it fails.

use std::{fmt::Display, pin::Pin};

use palisade_client::{Bytes, ClientError, Rejection, Transaction};
use thiserror::Error;

use crate::recipes::{error::RecipeError, retries::error_text};

/// Largest input of a saga, and largest output of a step, in bytes.
pub const MAX_DATA_BYTES: usize = 64 * 1024;

/// Most steps of a saga.
pub const MAX_STEPS: usize = 100;

/// The future of an asynchronous action in a transaction: `Box::pin(async move { … })`.
pub type StepFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StepError>> + Send + 'a>>;

type ExternalFn = dyn Fn(StepContext) -> StepFuture<'static, Bytes> + Send + Sync;
type TransactionFn =
    dyn for<'a> Fn(&'a mut Transaction, StepContext) -> StepFuture<'a, Bytes> + Send + Sync;

/// An action or a compensation. The output of a compensation is empty.
pub(super) enum Action {
    External(Box<ExternalFn>),
    Transaction(Box<TransactionFn>),
}

pub(super) struct Step {
    pub(super) name: String,
    pub(super) action: Action,
    pub(super) compensation: Option<Action>,
}

/// The data of a saga, as an action or a compensation receives it.
#[derive(Clone, Debug)]
pub struct StepContext {
    pub(super) id: String,
    pub(super) input: Bytes,
    pub(super) outputs: Vec<(String, Bytes)>,
    pub(super) idempotency_key: String,
    pub(super) action_key: String,
    pub(super) attempt: u64,
}

impl StepContext {
    /// Returns the id with which the saga was started.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the input with which the saga was started.
    pub fn input(&self) -> &Bytes {
        &self.input
    }

    /// Returns the output of a step that has succeeded. A compensation finds none for its own step
    /// if the outcome of that step is unknown.
    pub fn output(&self, step: &str) -> Option<&Bytes> {
        self.outputs.iter().find(|(name, _)| name == step).map(|(_, output)| output)
    }

    /// Returns a key of at most 40 ASCII characters that is the same in all attempts of this action
    /// or compensation. Every other one has another key, also in a later saga with the same id.
    pub fn idempotency_key(&self) -> &str {
        &self.idempotency_key
    }

    /// Returns the idempotency key of this step's action. A compensation names with it the request
    /// that it cancels.
    pub fn action_key(&self) -> &str {
        &self.action_key
    }

    /// Returns the number of this attempt, from 1. An attempt counts even if its runner was killed.
    pub fn attempt(&self) -> u64 {
        self.attempt
    }
}

/// The failure of an action or a compensation. A compensation is retried after either kind.
///
/// `?` converts the errors of the client and of recipes. Those that the data causes are permanent:
/// a failed condition, a duplicate key, an invalid integer, row, argument or size. All others are
/// transient.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct StepError {
    pub(super) message: String,
    pub(super) is_permanent: bool,
}

impl StepError {
    /// Returns a failure after which the action is tried again. The attempt may have had its
    /// effect, as after a timeout.
    pub fn transient(cause: impl Display) -> Self {
        Self { message: error_text(cause), is_permanent: false }
    }

    /// Returns a failure after which the saga compensates. It states that this attempt has had no
    /// effect, as for a declined card.
    pub fn permanent(cause: impl Display) -> Self {
        Self { message: error_text(cause), is_permanent: true }
    }
}

impl From<ClientError> for StepError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::ConditionFailed { .. }
            | ClientError::DuplicateKey { .. }
            | ClientError::NotInteger { .. }
            | ClientError::InvalidRow { .. }
            | ClientError::InvalidExpiry(_)
            | ClientError::Rejected(
                Rejection::KeySize { .. }
                | Rejection::ValueSize { .. }
                | Rejection::CommitSize { .. },
            ) => Self::permanent(error),
            _ => Self::transient(error),
        }
    }
}

impl From<RecipeError> for StepError {
    fn from(error: RecipeError) -> Self {
        match error {
            RecipeError::Client(error) => error.into(),
            RecipeError::InvalidArgument { .. } => Self::permanent(error),
            _ => Self::transient(error),
        }
    }
}

pub(super) fn check_data(argument: &'static str, data: &[u8]) -> Result<(), RecipeError> {
    if data.len() > MAX_DATA_BYTES {
        let reason = format!("it has {} bytes, and may have {MAX_DATA_BYTES}", data.len());
        return Err(RecipeError::invalid_argument(argument, reason));
    }
    Ok(())
}

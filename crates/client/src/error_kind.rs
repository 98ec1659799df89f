//! The kinds of errors.

use crate::{ChangeFeedError, ClientError, Refusal, Rejection};

/// What a program can do about an error. After any kind except [`ErrorKind::UnknownOutcome`], the
/// commit has changed nothing. Of those, only `Aborted` and `Unavailable` are worth a retry.
///
/// # Examples
///
/// ```
/// # use palisade::*; let db = open_blocking("mem:")?;
/// db.insert("user/42", "Ann")?;
/// let advice = match db.insert("user/42", "Bob").unwrap_err().kind() {
///     ErrorKind::FailedPrecondition => "choose another id",
///     ErrorKind::Aborted | ErrorKind::Unavailable => "try again",
///     ErrorKind::UnknownOutcome => "the user may have been created",
///     _ => "ask the operator",
/// };
/// assert_eq!(advice, "choose another id");
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A change may have taken effect. Repeat only a read or an idempotent change.
    UnknownOutcome,
    /// The transaction has lost its locks. Run it again.
    Aborted,
    /// The database can't serve the call now. Try again later.
    Unavailable,
    /// The state of the database rules the call out: a condition is false, a key is taken, or a
    /// lease or snapshot has ended.
    FailedPrecondition,
    /// An argument or an option is invalid, or exceeds a limit.
    InvalidInput,
    /// A credential is refused, or lacks a right.
    PermissionDenied,
    /// The database is full. Delete data, or raise its limit.
    StorageFull,
    /// Data is damaged, or has another type than the program expects.
    InvalidData,
    /// The operating system has failed, or the client can no longer be used. Remove the cause, and
    /// open the database again.
    System,
}

impl ClientError {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            _ if self.is_outcome_unknown() => ErrorKind::UnknownOutcome,
            Self::Closed | Self::Protocol(_) => ErrorKind::UnknownOutcome,
            Self::Aborted | Self::Deadlock { .. } => ErrorKind::Aborted,
            _ if self.is_retryable() => ErrorKind::Unavailable,
            Self::Deadline { .. }
            | Self::Unreachable { .. }
            | Self::NodeDown
            | Self::TooManyCalls
            | Self::TooManyConnections { .. }
            | Self::NoResources(_)
            | Self::ReadFirst => ErrorKind::Unavailable,
            Self::Rejected(rejection) => kind_of_final(*rejection),
            Self::ConditionFailed { .. }
            | Self::NotInteger { .. }
            | Self::DuplicateKey { .. }
            | Self::SchemaMismatch { .. }
            | Self::SnapshotTooOld { .. }
            | Self::WatchTooOld { .. }
            | Self::LeaseEnded { .. }
            | Self::Restored
            | Self::ExpiryUnavailable
            | Self::CannotLead { .. }
            | Self::CannotChangeRanges { .. } => ErrorKind::FailedPrecondition,
            Self::LoginRefused { .. }
            | Self::Tls { .. }
            | Self::Refused(
                Refusal::KeyNeeded | Refusal::UnknownKey | Refusal::NoProof | Refusal::WrongProof,
            ) => ErrorKind::PermissionDenied,
            Self::InvalidSavepoint
            | Self::InvalidCredentials(_)
            | Self::InvalidExpiry(_)
            | Self::Refused(_)
            | Self::WrongPort { .. } => ErrorKind::InvalidInput,
            #[expect(deprecated, reason = "a program may build it")]
            Self::SeveralRanges => ErrorKind::InvalidInput,
            Self::WrongType { .. } | Self::InvalidRow { .. } => ErrorKind::InvalidData,
            Self::Stopped { .. } | Self::Forked | Self::NoEntropy(_) => ErrorKind::System,
        }
    }
}

/// Returns the kind of a rejection that is not retryable, and whose outcome is known.
fn kind_of_final(rejection: Rejection) -> ErrorKind {
    match rejection {
        Rejection::Aborted => ErrorKind::Aborted,
        Rejection::KeySize { .. }
        | Rejection::ValueSize { .. }
        | Rejection::CommitSize { .. }
        | Rejection::LifetimeTooLong => ErrorKind::InvalidInput,
        Rejection::NotPermitted => ErrorKind::PermissionDenied,
        Rejection::StateTooLarge => ErrorKind::StorageFull,
        Rejection::Damaged => ErrorKind::InvalidData,
        Rejection::IdReused => ErrorKind::System,
        _ => ErrorKind::FailedPrecondition,
    }
}

impl ChangeFeedError {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Client(error) => error.kind(),
            Self::Invalid(_) => ErrorKind::InvalidInput,
            _ => ErrorKind::FailedPrecondition,
        }
    }
}

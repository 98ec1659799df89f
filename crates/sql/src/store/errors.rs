//! The errors of the client as those of SQL.

use palisade_client::{ClientError, ErrorKind, Rejection, routing::is_lack_of_room};
use palisade_sql_values::error::{Code, Error, Field, Retry};

/// Converts the error of a call to the store, other than the commit that ends a transaction.
#[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
pub fn of_client(error: ClientError) -> Error {
    let code = match (&error, error.kind()) {
        (ClientError::Deadlock { label }, _) => return deadlock(*label),
        (ClientError::Restored | ClientError::Rejected(Rejection::Restoring), _) => {
            let message = "terminating connection because a restore replaces the data";
            return Error::new(Code::AdminShutdown, message).retried(Retry::AfterRollback);
        }
        // If an increment can't be computed, the next try locks its row and finds the cause.
        (ClientError::SnapshotTooOld { .. } | ClientError::NotInteger { .. }, _)
        | (_, ErrorKind::Aborted) => {
            return Retry::Conflict.into();
        }
        // The commit of a transaction does not come here. This one has reserved numbers or has
        // claimed an advisory lock, so it may be repeated, and another try finds the cause.
        (ClientError::Rejected(_), ErrorKind::UnknownOutcome) => return Retry::Conflict.into(),
        (ClientError::Deadline { .. }, _) | (_, ErrorKind::Unavailable) => {
            Code::InsufficientResources
        }
        (_, ErrorKind::PermissionDenied) => Code::InsufficientPrivilege,
        (_, ErrorKind::StorageFull) => Code::DiskFull,
        (_, ErrorKind::InvalidData) => Code::DataCorrupted,
        (_, ErrorKind::InvalidInput) => Code::LimitExceeded,
        _ => Code::System,
    };
    Error::new(code, error.to_string()).retried(Retry::AfterRollback)
}

/// Returns the error of a victim that has waited for the transaction with this label.
pub(super) fn deadlock(holder: u32) -> Error {
    with_holder(error!(DeadlockDetected, "deadlock detected"), Some(holder))
        .retried(Retry::Deadlock)
}

/// Adds to an error whose lock its statement has waited for.
pub(super) fn with_holder(error: Error, label: Option<u32>) -> Error {
    match label {
        None => error,
        // A deadlock names it already.
        _ if error.fields.iter().any(|(field, _)| *field == Field::Detail) => error,
        Some(0) => error.with(Field::Detail, "It has waited for a lock that no session holds."),
        Some(id) => {
            error.with(Field::Detail, format_args!("It has waited for a lock of process {id}."))
        }
    }
}

/// Converts the error of the commit that ends a transaction.
pub(super) fn of_commit(error: ClientError) -> Error {
    match (&error, error.kind()) {
        (_, ErrorKind::UnknownOutcome) => {
            error!(CompletionUnknown, "the transaction may have committed: {error}")
        }
        (ClientError::Deadline { reason, .. }, _) if is_lack_of_room(reason) => of_client(error),
        (
            ClientError::ConditionFailed { .. }
            | ClientError::LeaseEnded { .. }
            | ClientError::Deadline { .. },
            _,
        ) => Error::new(Code::SerializationFailure, error.to_string()).retried(Retry::Conflict),
        _ => of_client(error),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn unknown_outcome_of_a_reservation_is_retryable_unless_the_client_has_ended() {
        let code = |error: ClientError| of_client(error).code;
        let late =
            ClientError::Deadline { after: Duration::ZERO, reason: "", outcome_unknown: true };
        assert_eq!(code(late), Code::InsufficientResources);
        assert_eq!(code(ClientError::Rejected(Rejection::Unknown)), Code::SerializationFailure);
        assert_eq!(code(ClientError::Closed), Code::System);
    }
}

//! Why a request about users and roles fails.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Grant, MAX_NAME_BYTES, PolicyLimit, PublicKeyHash};

/// Why a request about users and roles has failed. Unless stated otherwise, none of its changes
/// took effect, and it is not retryable. Messages show users' text escaped.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PolicyError {
    /// The cluster is at version 19.
    #[error("users and roles need cluster version 20: run `palisade upgrade finalize`")]
    NotFinalized,
    /// The database is embedded.
    #[error("an embedded database has no users: the permissions of its directory protect it")]
    Embedded,
    /// The request or its reply can't be decoded. After an invalid reply, the outcome is unknown.
    #[error("a message about users can't be decoded: the node may run another version")]
    Malformed,
    /// Another update was applied first. Retryable, and a [`PolicyCall`](super::PolicyCall) does
    /// that by itself.
    #[error("users or roles were changed at the same time: retry")]
    Conflict {
        /// The number of the current policy.
        number: u64,
    },
    /// The update is older than those that the cluster remembers. It may have taken effect, but
    /// can't do so any more.
    #[error("the outcome of the change is unknown: list the users and roles to check it")]
    OutcomeUnknown,
    /// The text is not allowed as a name: see [`check_name`].
    #[error(
        "{0:?} is not a valid name: use 1 to {MAX_NAME_BYTES} ASCII letters, digits and `-_.@`, \
         and begin with a letter or a digit"
    )]
    InvalidName(String),
    /// The text is no id of a token. It is not shown, because it may be the token itself.
    #[error("the id of a token has 16 hexadecimal digits: see `palisade user list`")]
    InvalidTokenId,
    /// A limit would be exceeded.
    #[error("{0}")]
    Limit(PolicyLimit),
    /// A user has this name already.
    #[error("the user {0:?} exists already")]
    UserExists(String),
    /// No user has this name.
    #[error("there is no user {0:?}: see `palisade user list`")]
    UnknownUser(String),
    /// A role has this name already.
    #[error("the role {0:?} exists already")]
    RoleExists(String),
    /// No role has this name.
    #[error("there is no role {0:?}: see `palisade role list`")]
    UnknownRole(String),
    /// The role is `client` or `admin`.
    #[error("the role {0:?} is built in, and can't be changed")]
    BuiltInRole(String),
    /// The user lacks the role that is to be revoked.
    #[error("the user {user:?} does not have the role {role:?}")]
    RoleNotHeld {
        /// The name of the user.
        user: String,
        /// The name of the role.
        role: String,
    },
    /// The role lacks the grant that is to be revoked. A part of a prefix can't be revoked.
    #[error("the role {role:?} has no grant to {grant}: revoke a grant exactly as it was given")]
    GrantNotHeld {
        /// The name of the role.
        role: String,
        /// The missing grant.
        grant: Grant,
    },
    /// A user has this token already.
    #[error("the token is in use already: create another")]
    TokenExists,
    /// The user has no token with this id.
    #[error("the user {user:?} has no token {id:?}")]
    UnknownToken {
        /// The name of the user.
        user: String,
        /// The id of the token.
        id: String,
    },
    /// The key that is to be accepted is revoked.
    #[error("the key {0} is revoked: create a certificate with a new key")]
    KeyRevoked(PublicKeyHash),
    /// The revocation that is to be removed does not exist.
    #[error("there is no such revocation")]
    NotRevoked,
}

/// Checks the name of a user or a role. Names are case-sensitive.
///
/// # Errors
///
/// [`PolicyError::InvalidName`], unless it has 1 to [`MAX_NAME_BYTES`] ASCII letters, digits and
/// `-_.@`, and begins with a letter or a digit.
pub fn check_name(name: &str) -> Result<(), PolicyError> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.@".contains(it));
    require(is_valid, || PolicyError::InvalidName(excerpt(name)))
}

/// Shortens text that is too long for a name. A token or a key that was given by mistake loses
/// its secret digits.
pub(super) fn excerpt(text: &str) -> String {
    if text.len() <= MAX_NAME_BYTES {
        return text.to_owned();
    }
    text.chars().take(15).chain("...".chars()).collect()
}

pub(super) fn require(holds: bool, error: impl FnOnce() -> PolicyError) -> Result<(), PolicyError> {
    if holds { Ok(()) } else { Err(error()) }
}

pub(super) fn check_limit(limit: PolicyLimit, value: usize) -> Result<(), PolicyError> {
    require(value <= limit.max(), || PolicyError::Limit(limit))
}

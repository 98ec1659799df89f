//! Limits on the size of a policy.

use std::fmt;

use palisade_wire::MAX_KEY_BYTES;
use serde::{Deserialize, Serialize};

/// Maximum length of the name of a user or a role, in bytes. X.509 has the same limit for a common
/// name.
pub const MAX_NAME_BYTES: usize = 64;

/// Maximum number of changes that are applied together.
pub const MAX_CHANGES: usize = 1024;

/// Maximum encoded size of all users, roles and revocations, in bytes. A user with a token and a
/// role of its own takes about 130 bytes.
pub const MAX_POLICY_BYTES: usize = 1024 * 1024;

/// A limit that a change may exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PolicyLimit {
    /// The number of changes in a request.
    Changes,
    /// Their encoded size.
    RequestBytes,
    /// The length of a prefix.
    PrefixBytes,
    /// The number of grants of a role.
    Grants,
    /// The number of roles of a user.
    Roles,
    /// The number of tokens of a user, including expired ones.
    Tokens,
    /// The size of the policy.
    PolicyBytes,
    /// The size up to which revocations are still accepted.
    PolicyBytesWithRevocations,
}

impl PolicyLimit {
    /// Returns the highest value that is allowed.
    pub const fn max(self) -> usize {
        match self {
            Self::Changes => MAX_CHANGES,
            Self::RequestBytes => 256 * 1024,
            Self::PrefixBytes => MAX_KEY_BYTES,
            Self::Grants => 256,
            Self::Roles | Self::Tokens => 64,
            Self::PolicyBytes => MAX_POLICY_BYTES,
            Self::PolicyBytesWithRevocations => MAX_POLICY_BYTES + 128 * 1024,
        }
    }
}

impl fmt::Display for PolicyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, unit, advice) = match self {
            Self::Changes => ("a request", "changes", "split it"),
            Self::RequestBytes => ("a request", "bytes of changes", "split it"),
            Self::PrefixBytes => ("a prefix", "bytes", "no key is longer"),
            Self::Grants => ("a role", "grants", "use shorter prefixes, or another role"),
            Self::Roles => ("a user", "roles", "combine some of them"),
            Self::Tokens => ("a user", "tokens", "revoke expired or unused ones"),
            Self::PolicyBytes | Self::PolicyBytesWithRevocations => {
                ("a cluster", "bytes of users, roles and revocations", "remove unused ones")
            }
        };
        write!(f, "{subject} may have at most {} {unit}: {advice}", self.max())
    }
}

/// Returns the length of a value's encoding.
pub(super) fn encoded_bytes(value: &impl Serialize) -> usize {
    postcard::serialized_size(value).expect("counting bytes can't fail")
}

//! The changes that administrators make to a policy.

use std::fmt;

use palisade_wire::TokenHash;
use serde::{Deserialize, Serialize};

use super::{
    Grant, PolicyError, PolicyLimit, PublicKeyHash,
    error::{check_limit, check_name, excerpt},
    limits::encoded_bytes,
};

/// A change of users or roles. Its `Display` is one line without a secret, in which names and
/// prefixes are escaped.
// Logs store the position of a variant, so new ones go last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PolicyChange {
    /// Adds a user without roles and credentials.
    AddUser {
        /// The name of the user.
        user: String,
    },
    /// Removes a user. Its tokens and certificates stay invalid if the name is added again.
    RemoveUser {
        /// The name of the user.
        user: String,
    },
    /// Gives a role to a user, unless the user has it.
    GrantRole {
        /// The name of the user.
        user: String,
        /// The name of the role.
        role: String,
    },
    /// Takes a role from a user.
    RevokeRole {
        /// The name of the user.
        user: String,
        /// The name of the role.
        role: String,
    },
    /// Adds a role without grants.
    AddRole {
        /// The name of the role.
        role: String,
    },
    /// Removes a role, and takes it from all users.
    RemoveRole {
        /// The name of the role.
        role: String,
    },
    /// Adds a right to a role, unless the role has it.
    Grant {
        /// The name of the role.
        role: String,
        /// The right.
        grant: Grant,
    },
    /// Removes a right from a role. Its other grants may still cover the same keys.
    Revoke {
        /// The name of the role.
        role: String,
        /// The right.
        grant: Grant,
    },
    /// Adds a token to a user.
    AddToken {
        /// The name of the user.
        user: String,
        /// The hash of the token, which the caller has drawn.
        hash: TokenHash,
        /// When it expires, in microseconds since the Unix epoch.
        expires_us: Option<u64>,
    },
    /// Removes a token.
    RevokeToken {
        /// The name of the user.
        user: String,
        /// The [id](TokenHash::id) of the token.
        id: String,
    },
    /// Lets a user log in with certificates.
    EnableCertificates {
        /// The name of the user.
        user: String,
    },
    /// Ends that, and revokes the certificates like [`PolicyChange::RevokeCertificates`].
    DisableCertificates {
        /// The name of the user.
        user: String,
    },
    /// Revokes all certificates of a user whose validity has begun: the present time becomes the
    /// [cutoff](crate::Policy::certificate_cutoff_us) of the name.
    RevokeCertificates {
        /// The name of the user.
        user: String,
    },
    /// Exempts a key from the present cutoff. Issuers backdate certificates, so one that is issued
    /// soon after the cutoff needs this.
    AcceptCertificate {
        /// The name of the user.
        user: String,
        /// The hash of the public key.
        key: PublicKeyHash,
    },
    /// Removes the cutoff of a name, which need not be a user any more.
    RestoreCertificates {
        /// The name of the user.
        user: String,
    },
    /// Revokes all certificates for a key.
    RevokeCertificate {
        /// The hash of the public key.
        key: PublicKeyHash,
    },
    /// Removes the revocation of a key, for example once its certificate has expired.
    RestoreCertificate {
        /// The hash of the public key.
        key: PublicKeyHash,
    },
    /// Raises the cutoff of a name, which need not be a user, for an import of exported users.
    RaiseCertificateCutoff {
        /// The name.
        user: String,
        /// The lowest cutoff, in microseconds since the Unix epoch.
        cutoff_us: u64,
    },
}

impl PolicyChange {
    /// Returns true if it only takes access away.
    pub(super) fn is_revocation(&self) -> bool {
        matches!(
            self,
            Self::RemoveUser { .. }
                | Self::RevokeRole { .. }
                | Self::RemoveRole { .. }
                | Self::Revoke { .. }
                | Self::RevokeToken { .. }
                | Self::DisableCertificates { .. }
                | Self::RevokeCertificates { .. }
                | Self::RevokeCertificate { .. }
        )
    }

    /// Checks the text in it, so that a secret that was given by mistake reaches no log.
    fn check(&self) -> Result<(), PolicyError> {
        match self {
            Self::AddUser { user }
            | Self::RemoveUser { user }
            | Self::AddToken { user, .. }
            | Self::EnableCertificates { user }
            | Self::DisableCertificates { user }
            | Self::RevokeCertificates { user }
            | Self::AcceptCertificate { user, .. }
            | Self::RaiseCertificateCutoff { user, .. }
            | Self::RestoreCertificates { user } => check_name(user),
            Self::GrantRole { user, role } | Self::RevokeRole { user, role } => {
                check_name(user).and(check_name(role))
            }
            Self::AddRole { role } | Self::RemoveRole { role } => check_name(role),
            Self::Grant { role, grant } | Self::Revoke { role, grant } => {
                if let Grant::Read(prefix) | Grant::Write(prefix) = grant {
                    check_limit(PolicyLimit::PrefixBytes, prefix.len())?;
                }
                check_name(role)
            }
            Self::RevokeToken { user, id } if is_token_id(id) => check_name(user),
            Self::RevokeToken { .. } => Err(PolicyError::InvalidTokenId),
            Self::RevokeCertificate { .. } | Self::RestoreCertificate { .. } => Ok(()),
        }
    }
}

fn is_token_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

impl fmt::Display for PolicyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, name) = match self {
            Self::AddUser { user } => ("add user".into(), user),
            Self::RemoveUser { user } => ("remove user".into(), user),
            Self::GrantRole { user, role } => {
                (format!("grant role {:?} to user", excerpt(role)), user)
            }
            Self::RevokeRole { user, role } => {
                (format!("revoke role {:?} from user", excerpt(role)), user)
            }
            Self::AddRole { role } => ("add role".into(), role),
            Self::RemoveRole { role } => ("remove role".into(), role),
            Self::Grant { role, grant } => (format!("grant {grant} to role"), role),
            Self::Revoke { role, grant } => (format!("revoke {grant} from role"), role),
            Self::AddToken { user, hash, .. } => (format!("add token {} to user", hash.id()), user),
            Self::RevokeToken { user, id } if is_token_id(id) => {
                (format!("revoke token {id} of user"), user)
            }
            Self::RevokeToken { user, .. } => ("revoke an invalid token id of user".into(), user),
            Self::EnableCertificates { user } => ("enable certificates of user".into(), user),
            Self::DisableCertificates { user } => ("disable certificates of user".into(), user),
            Self::RevokeCertificates { user } => ("revoke certificates of user".into(), user),
            Self::AcceptCertificate { user, key } => {
                (format!("accept certificate {key} of user"), user)
            }
            Self::RestoreCertificates { user } => ("restore certificates of user".into(), user),
            Self::RaiseCertificateCutoff { user, .. } => {
                ("revoke earlier certificates of user".into(), user)
            }
            Self::RevokeCertificate { key } => return write!(f, "revoke certificate {key}"),
            Self::RestoreCertificate { key } => return write!(f, "restore certificate {key}"),
        };
        write!(f, "{action} {:?}", excerpt(name))
    }
}

/// Changes that take effect together, and at most once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyUpdate {
    /// A random number, by which a retry is recognized.
    pub id: u64,
    /// The number of the only policy to which the changes may be applied.
    pub base: u64,
    /// The changes, in the order in which they are applied.
    pub changes: Vec<PolicyChange>,
}

impl PolicyUpdate {
    /// Checks names and sizes, as far as that needs no policy.
    ///
    /// # Errors
    ///
    /// [`PolicyError::InvalidName`], [`PolicyError::InvalidTokenId`] or [`PolicyError::Limit`].
    /// None is retryable.
    pub fn check(&self) -> Result<(), PolicyError> {
        check_limit(PolicyLimit::Changes, self.changes.len())?;
        self.changes.iter().try_for_each(PolicyChange::check)?;
        check_limit(PolicyLimit::RequestBytes, encoded_bytes(&self.changes))
    }
}

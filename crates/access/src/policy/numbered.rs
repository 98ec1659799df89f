//! The policy: one numbered value, which each update replaces.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use palisade_wire::{LoginRefusal, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{
    Credential, Grant, PolicyChange, PolicyError, PolicyLimit, PolicyUpdate, PublicKeyHash, Role,
    User, directory::Directory, error::check_limit, limits::encoded_bytes,
};
use crate::{Identity, LoginMethod, Rights};

/// The number of updates whose retries are recognized.
const REMEMBERED_UPDATES: usize = 1024;

/// The users, roles and revocations of a cluster. The default has only the built-in roles.
///
/// # Examples
///
/// ```
/// use palisade_access::{Credential, Policy, PolicyChange, PolicyUpdate, Rights};
///
/// let hash = palisade_wire::Token::from_bytes([7; 32]).hash();
/// let changes = vec![
///     PolicyChange::AddUser { user: "ada".into() },
///     PolicyChange::GrantRole { user: "ada".into(), role: "client".into() },
///     PolicyChange::AddToken { user: "ada".into(), hash, expires_us: None },
/// ];
/// let mut policy = Policy::default();
/// assert_eq!(policy.apply(PolicyUpdate { id: 42, base: 0, changes }, 0), Ok(1));
/// assert_eq!(policy.login(&Credential::Token(hash), 0).unwrap().rights, Rights::client());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    number: u64,
    /// The base and the id of the latest updates that took effect, oldest first.
    applied: VecDeque<(u64, u64)>,
    #[serde(deserialize_with = "Directory::indexed")]
    directory: Arc<Directory>,
}

/// A successful login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The name of the user.
    pub user: Arc<str>,
    /// All that its roles grant.
    pub rights: Rights,
    /// The credential is refused from this time on, in microseconds since the Unix epoch.
    pub expires_us: Option<u64>,
}

impl Policy {
    /// Returns a number that rises with each update. In one cluster, equal numbers mean equal
    /// policies.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the users in the order of their names.
    pub fn users(&self) -> impl ExactSizeIterator<Item = (&str, &User)> {
        self.directory.users.iter().map(|(name, user)| (&**name, &**user))
    }

    /// Returns the user with this name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.directory.users.get(name).map(Arc::as_ref)
    }

    /// Returns the roles in the order of their names, including the built-in ones.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = (&str, &Role)> {
        self.directory.roles.iter().map(|(name, role)| (&**name, &**role))
    }

    /// Returns the role with this name.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.directory.roles.get(name).map(Arc::as_ref)
    }

    /// Returns the grants of all roles of a user.
    pub fn grants_of(&self, user: &User) -> BTreeSet<&Grant> {
        user.roles.iter().filter_map(|name| self.role(name)).flat_map(|role| &role.grants).collect()
    }

    /// Returns the keys whose certificates are revoked.
    pub fn revoked_keys(&self) -> &BTreeSet<PublicKeyHash> {
        &self.directory.revoked_keys
    }

    /// Returns when all certificates for a name were last revoked, in microseconds since the Unix
    /// epoch. A certificate whose validity had begun by then is refused, unless its key is among
    /// [`User::accepted_keys`].
    pub fn certificate_cutoff_us(&self, name: &str) -> Option<u64> {
        self.directory.cutoffs_us.get(name).copied()
    }

    /// Returns all names that have such a cutoff, including those of removed users.
    pub fn certificate_cutoffs_us(&self) -> impl Iterator<Item = (&str, u64)> {
        self.directory.cutoffs_us.iter().map(|(name, cutoff_us)| (&**name, *cutoff_us))
    }

    /// Finds the user of a credential at `now_us`, in microseconds since the Unix epoch.
    ///
    /// # Errors
    ///
    /// [`LoginRefusal`] if the credential is unknown, revoked or expired. Not retryable.
    pub fn login(&self, credential: &Credential, now_us: u64) -> Result<Login, LoginRefusal> {
        let (name, expires_us, expired) = match credential {
            Credential::Token(hash) => {
                let (name, token) = self.directory.token(hash).ok_or(LoginRefusal::UnknownToken)?;
                (name, token.expires_us, LoginRefusal::TokenExpired)
            }
            Credential::Certificate(facts) => {
                let name = self.directory.holder(facts)?;
                (name, Some(facts.not_after_us), LoginRefusal::CertificateExpired)
            }
        };
        if expires_us.is_some_and(|us| us <= now_us) {
            return Err(expired);
        }
        let rights = self.grants_of(&self.directory.users[name]).into_iter().collect();
        Ok(Login { user: Arc::clone(name), rights, expires_us })
    }

    /// Describes the login with a credential to its own client.
    ///
    /// # Errors
    ///
    /// As for [`Policy::login`].
    pub fn identity(&self, credential: &Credential, now_us: u64) -> Result<Identity, LoginRefusal> {
        let Login { user: name, expires_us, .. } = self.login(credential, now_us)?;
        let user = &self.directory.users[&name];
        Ok(Identity {
            user: Some(name.to_string()),
            method: match credential {
                Credential::Token(hash) => LoginMethod::Token(hash.id()),
                Credential::Certificate(facts) => LoginMethod::Certificate(facts.key),
            },
            roles: user.roles.iter().cloned().collect(),
            grants: self.grants_of(user).into_iter().cloned().collect(),
            expires_us,
            policy_number: Some(self.number),
        })
    }

    /// Applies all changes of an update, or none. Returns the number of the policy that it has
    /// produced. A retry returns the same number, and changes nothing.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. No copy of the update can take effect later.
    pub fn apply(&mut self, update: PolicyUpdate, now_us: u64) -> Result<u64, PolicyError> {
        update.check()?;
        let PolicyUpdate { id, base, changes } = update;
        let next = base.checked_add(1).ok_or(PolicyError::Malformed)?;
        if base != self.number {
            return match self.applied.iter().rfind(|(known, _)| *known == base) {
                Some((_, known)) if *known == id => Ok(next),
                Some(_) => Err(PolicyError::Conflict { number: self.number }),
                None => Err(PolicyError::OutcomeUnknown),
            };
        }
        (self.directory, self.number) = (self.changed(changes, now_us)?.into(), next);
        if self.applied.len() >= REMEMBERED_UPDATES {
            self.applied.pop_front();
        }
        self.applied.push_back((base, id));
        Ok(next)
    }

    fn changed(&self, changes: Vec<PolicyChange>, now_us: u64) -> Result<Directory, PolicyError> {
        let limit = match changes.iter().all(PolicyChange::is_revocation) {
            true => PolicyLimit::PolicyBytesWithRevocations,
            false => PolicyLimit::PolicyBytes,
        };
        let mut directory = Directory::clone(&self.directory);
        changes.into_iter().try_for_each(|change| directory.apply(change, now_us))?;
        let bytes = encoded_bytes(&directory);
        match check_limit(limit, bytes) {
            Err(error) if bytes > encoded_bytes(&self.directory) => Err(error),
            _ => Ok(directory),
        }
    }

    /// Returns true if it is later than `earlier`, and does not remember another update in the
    /// place of that one's last. Uncommitted entries of a deposed leader may lead to such a fork.
    pub fn continues(&self, earlier: &Self) -> bool {
        let is_replaced = |&(base, id): &(u64, u64)| {
            self.applied.iter().any(|known| known.0 == base && known.1 != id)
        };
        self.number > earlier.number && !earlier.applied.back().is_some_and(is_replaced)
    }

    /// Returns the same users under another number. A recovery skips the numbers that the lost
    /// nodes may have used.
    #[must_use]
    pub fn renumbered(&self, number: u64) -> Self {
        Self { number, ..self.clone() }
    }

    /// Encodes the policy.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a policy always encodes").into()
    }

    /// Decodes the output of [`Policy::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no policy. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

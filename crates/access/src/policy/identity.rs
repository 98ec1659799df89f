//! Describes a connection to its own client.

use bytes::Bytes;
use palisade_wire::{WireError, decode_cold};
use serde::{Deserialize, Serialize};

use crate::{ADMIN_ROLE, CLIENT_ROLE, Grant, PublicKeyHash, Role};

/// The answer to [`Operation::Identity`](palisade_wire::Operation::Identity).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Identity {
    /// The name of the user. A key has none.
    pub user: Option<String>,
    /// How the connection has logged in.
    pub method: LoginMethod,
    /// The names of its roles, in order.
    pub roles: Vec<String>,
    /// The grants of all these roles, in order.
    pub grants: Vec<Grant>,
    /// When the credential expires, in microseconds since the Unix epoch.
    pub expires_us: Option<u64>,
    /// The number of the policy that the answering shard trusts, if it trusts one.
    pub policy_number: Option<u64>,
}

/// How a connection has logged in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginMethod {
    /// The database requires no credential.
    Open,
    /// With a key that is derived from the cluster's secret.
    Key,
    /// With the token that has this [id](palisade_wire::TokenHash::id).
    Token(String),
    /// With a certificate for this key.
    Certificate(PublicKeyHash),
}

impl Identity {
    /// Returns the identity of every client of a database that requires no credential.
    pub fn open() -> Self {
        Self { method: LoginMethod::Open, ..Self::admin_key() }
    }

    /// Returns the identity of a client key.
    pub fn client_key() -> Self {
        Self::of_key(CLIENT_ROLE, &Role::client())
    }

    /// Returns the identity of an admin key.
    pub fn admin_key() -> Self {
        Self::of_key(ADMIN_ROLE, &Role::admin())
    }

    fn of_key(name: &str, role: &Role) -> Self {
        let (roles, grants) = (vec![name.to_owned()], role.grants.iter().cloned().collect());
        Self {
            user: None,
            method: LoginMethod::Key,
            roles,
            grants,
            expires_us: None,
            policy_number: None,
        }
    }

    /// Encodes it for [`Outcome::Identity`](palisade_wire::Outcome::Identity).
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("an identity always encodes").into()
    }

    /// Decodes the output of [`Identity::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no identity. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

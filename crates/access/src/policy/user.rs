//! A user's roles and credentials.

use std::collections::BTreeSet;

use palisade_wire::TokenHash;
use serde::{Deserialize, Serialize};

use super::PublicKeyHash;

/// A user's roles and credentials. A new user has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct User {
    /// The names of its roles.
    pub roles: BTreeSet<String>,
    /// Its tokens, oldest first. An expired one stays until it is revoked.
    pub tokens: Vec<TokenInfo>,
    /// True if it may log in with a certificate that has its name as the common name.
    pub allows_certificates: bool,
    /// The keys of certificates that are exempt from the
    /// [cutoff](crate::Policy::certificate_cutoff_us) of its name.
    pub accepted_keys: BTreeSet<PublicKeyHash>,
}

/// The stored description of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokenInfo {
    /// The hash, whose [id](TokenHash::id) names the token.
    pub hash: TokenHash,
    /// When it was added, in microseconds since the Unix epoch.
    pub created_us: u64,
    /// When it expires, in microseconds since the Unix epoch.
    pub expires_us: Option<u64>,
}

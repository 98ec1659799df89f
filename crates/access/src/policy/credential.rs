//! The credentials with which users log in.

use std::fmt;

use palisade_wire::TokenHash;
use serde::{Deserialize, Serialize};

/// The credential of a connection. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The client has sent the token with this hash.
    Token(TokenHash),
    /// TLS has verified this certificate, and that the client holds its key.
    Certificate(CertificateFacts),
}

/// The fields of a verified certificate that decide a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The common name of the subject, which names the user.
    pub common_name: String,
    /// The hash of its public key.
    pub key: PublicKeyHash,
    /// The beginning of its validity, in microseconds since the Unix epoch.
    pub not_before_us: u64,
    /// The end of its validity, in microseconds since the Unix epoch.
    pub not_after_us: u64,
}

/// The SHA-256 of a certificate's `SubjectPublicKeyInfo` in DER.
///
/// A hash of the whole certificate could not revoke it: its holder can turn an ECDSA signature
/// into another valid one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublicKeyHash(pub [u8; 32]);

impl PublicKeyHash {
    /// Parses 64 hexadecimal digits, which colons may separate. Returns `None` for other text.
    pub fn from_hex(text: &str) -> Option<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text.trim().replace(':', ""), &mut bytes).ok()?;
        Some(Self(bytes))
    }
}

impl fmt::Display for PublicKeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

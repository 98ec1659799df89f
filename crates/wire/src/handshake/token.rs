//! The bearer tokens of users.

use std::{fmt, str::FromStr};

use bytes::{BufMut, BytesMut};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{
    keys::{KeyError, from_hex, to_hex},
    messages::ClientHello,
};
use crate::{Decode, Encode, Reader, WireError};

/// Text before the digits of a token.
const PREFIX: &str = "palisade-token-";

/// A secret with which a user logs in. A client sends it only over TLS, and the cluster stores only
/// its hash.
///
/// # Examples
///
/// ```
/// use palisade_wire::Token;
///
/// let token = Token::from_bytes([7; 32]);
/// assert_eq!(token.expose().parse(), Ok(token));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Token([u8; Self::BYTES]);

impl Token {
    /// Length of a token, in bytes.
    pub const BYTES: usize = 32;

    /// Returns the token with these bytes, which must be random.
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    /// Returns the token as text, for a file or an `Authorization` header.
    pub fn expose(&self) -> String {
        PREFIX.to_owned() + &to_hex(&self.0)
    }

    /// Returns the hash that the cluster stores.
    pub fn hash(&self) -> TokenHash {
        // A token has 256 random bits, so it needs neither a salt nor a slow hash.
        TokenHash(Sha256::new().chain_update(PREFIX).chain_update(self.0).finalize().into())
    }
}

impl FromStr for Token {
    type Err = KeyError;

    /// # Errors
    ///
    /// [`KeyError::Format`].
    fn from_str(text: &str) -> Result<Self, KeyError> {
        let digits = text.trim().strip_prefix(PREFIX);
        digits.and_then(from_hex).map(Self).ok_or(KeyError::Format { expected: PREFIX })
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// Identifies a [`Token`] without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// Returns the 16 hexadecimal digits that name the token in lists and in the audit log.
    pub fn id(&self) -> String {
        to_hex(&self.0[..8])
    }

    /// Returns all 64 hexadecimal digits, for an export of the users.
    pub fn to_hex(&self) -> String {
        to_hex(&self.0)
    }

    /// Parses the output of [`TokenHash::to_hex`]. Returns `None` for other text.
    pub fn from_hex(digits: &str) -> Option<Self> {
        from_hex(digits).map(Self)
    }
}

/// The first frame of a client that logs in with a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenHello {
    /// The hello, which names no key.
    pub hello: ClientHello,
    /// The token.
    pub token: Token,
}

impl Encode for TokenHello {
    fn encode(&self, out: &mut BytesMut) {
        self.hello.encode(out);
        out.put_slice(&self.token.0);
    }
}

impl Decode for TokenHello {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let hello = ClientHello::decode(reader)?;
        if hello.key.is_some() {
            return Err(WireError::Invalid("a hello has both a key and a token"));
        }
        Ok(Self { hello, token: Token(reader.array()?) })
    }
}

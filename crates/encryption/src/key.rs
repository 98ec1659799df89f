//! Keys, and their text in files.

use std::{fmt, str::FromStr};

use ring::rand::{SystemRandom, generate};
use thiserror::Error;

/// Length of a key, in bytes.
pub(crate) const KEY_BYTES: usize = 32;

/// Text before the digits of a key.
const PREFIX: &str = "palisade-encryption-key-";

/// A key for data at rest. Data that was encrypted with it is lost with it.
///
/// # Examples
///
/// ```
/// use palisade_encryption::EncryptionKey;
///
/// let key = EncryptionKey::from_bytes([7; 32]);
/// assert_eq!(key.expose().parse(), Ok(key));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptionKey(pub(crate) [u8; KEY_BYTES]);

/// A text is not a key. Not retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("expected {PREFIX} followed by {} hexadecimal digits", 2 * KEY_BYTES)]
pub struct InvalidKey;

/// The operating system provides no random numbers. Retryable once it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the operating system provides no random numbers")]
pub struct NoEntropy;

impl EncryptionKey {
    /// Returns a new key.
    ///
    /// # Errors
    ///
    /// [`NoEntropy`].
    pub fn random() -> Result<Self, NoEntropy> {
        let random = generate(&SystemRandom::new()).map_err(|_| NoEntropy)?;
        Ok(Self(random.expose()))
    }

    /// Returns the key with these bytes. They must be random: a password is not a key.
    pub fn from_bytes(bytes: [u8; KEY_BYTES]) -> Self {
        Self(bytes)
    }

    /// Returns the key as text, for a file.
    pub fn expose(&self) -> String {
        PREFIX.to_owned() + &hex::encode(self.0)
    }
}

impl FromStr for EncryptionKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(InvalidKey)?;
        let mut bytes = [0; KEY_BYTES];
        hex::decode_to_slice(digits, &mut bytes).map_err(|_| InvalidKey)?;
        Ok(Self(bytes))
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey(..)")
    }
}

//! Encrypts data at rest with AES-256-GCM: records of the log, pages of tables, parts of backups.
//!
//! ```text
//! key of the operator ── encrypts ── key of a directory ── HKDF, salt ── key of one writer
//! ```
//!
//! A nonce must not be used twice, but a crash makes a log write the same positions again. So each
//! [`Encryptor`] derives a key of its own from a random salt, and counts its messages.
//!
//! Invariants:
//! - No key and nonce encrypt two messages.
//! - A message is decrypted only if it is unchanged, and read in the context of its encryption.
//!
//! Left out: the lengths of messages are visible. An earlier message with the same context is
//! accepted in place of a later one. Nothing shows that messages were removed, such as the last
//! records of a log.
//!
//! # Examples
//!
//! ```
//! use palisade_encryption::{Cipher, EncryptionKey, TRAILER_BYTES};
//!
//! let cipher = Cipher::new(&EncryptionKey::random()?);
//! let mut message = [&b"secret"[..], &[0; TRAILER_BYTES]].concat();
//! cipher.encryptor()?.encrypt(b"page 7", &mut message);
//! assert_eq!(cipher.decrypt(b"page 8", &mut message.clone()), None);
//! assert_eq!(cipher.decrypt(b"page 7", &mut message), Some(&b"secret"[..]));
//! # Ok::<(), palisade_encryption::NoEntropy>(())
//! ```

mod cipher;
mod key;

pub use cipher::{Cipher, Encryptor, TRAILER_BYTES};
pub use key::{EncryptionKey, InvalidKey, NoEntropy};

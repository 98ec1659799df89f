//! Encrypts and decrypts messages in place.
//!
//! | bytes | content |
//! | --- | --- |
//! | any | the ciphertext, as long as the plaintext |
//! | 16 | the salt of the writer's key (HKDF-SHA256, RFC 5869) |
//! | 8 | the number of the message, little-endian; with four zeros after it, the nonce |
//! | 16 | the tag of AES-256-GCM (NIST SP 800-38D), which also covers the context |

use std::{collections::BTreeMap, fmt, sync::Arc};

use parking_lot::RwLock;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, Tag, UnboundKey},
    hkdf,
    rand::{SystemRandom, generate},
};

use crate::key::{EncryptionKey, KEY_BYTES, NoEntropy};

const SALT_BYTES: usize = 16;
const NUMBER_BYTES: usize = 8;
const TAG_BYTES: usize = 16;

/// Bytes that follow each encrypted message.
pub const TRAILER_BYTES: usize = SALT_BYTES + NUMBER_BYTES + TAG_BYTES;

/// The context of a key that is encrypted with another one.
const WRAPPED_KEY: &[u8] = b"key";

type Salt = [u8; SALT_BYTES];

/// Decrypts the messages of all writers of one key. Clones share their state.
#[derive(Clone)]
pub struct Cipher {
    key: EncryptionKey,
    /// The keys of the writers of authentic messages: one for each start of a program.
    writers: Arc<RwLock<BTreeMap<Salt, LessSafeKey>>>,
}

/// Encrypts messages. It can't be cloned, because a clone would use the same nonces.
pub struct Encryptor {
    salt: Salt,
    key: LessSafeKey,
    next_number: u64,
}

impl Cipher {
    /// Returns the cipher of a key.
    pub fn new(key: &EncryptionKey) -> Self {
        Self { key: key.clone(), writers: Arc::default() }
    }

    /// Returns a new writer.
    ///
    /// # Errors
    ///
    /// [`NoEntropy`].
    pub fn encryptor(&self) -> Result<Encryptor, NoEntropy> {
        let salt = generate(&SystemRandom::new()).map_err(|_| NoEntropy)?.expose();
        Ok(Encryptor { salt, key: self.derive(&salt), next_number: 0 })
    }

    /// Decrypts a message with its trailer, and returns the plaintext. Returns `None` if the
    /// message was changed, or encrypted with another key or context.
    pub fn decrypt<'a>(&self, context: &[u8], message: &'a mut [u8]) -> Option<&'a [u8]> {
        let (rest, tag) = message.split_last_chunk_mut::<TAG_BYTES>()?;
        let (rest, number) = rest.split_last_chunk_mut::<NUMBER_BYTES>()?;
        let (text, salt) = rest.split_last_chunk_mut::<SALT_BYTES>()?;
        let mut decrypt = |key: &LessSafeKey| {
            let (context, tag) = (Aad::from(context), Tag::from(*tag));
            key.open_in_place_separate_tag(nonce(*number), context, tag, text, 0..).ok().map(drop)
        };
        let known = self.writers.read().get(salt).map(&mut decrypt);
        match known {
            Some(decrypted) => decrypted?,
            None => {
                let key = self.derive(salt);
                decrypt(&key)?;
                self.writers.write().insert(*salt, key);
            }
        }
        Some(text)
    }

    /// Encrypts another key, and returns it in hexadecimal digits.
    ///
    /// # Errors
    ///
    /// [`NoEntropy`].
    pub fn wrap(&self, key: &EncryptionKey) -> Result<String, NoEntropy> {
        let mut message = [&key.0[..], &[0; TRAILER_BYTES]].concat();
        self.encryptor()?.encrypt(WRAPPED_KEY, &mut message);
        Ok(hex::encode(message))
    }

    /// Returns the key that [`Cipher::wrap`] has encrypted, or `None` if another cipher has.
    pub fn unwrap(&self, wrapped: &str) -> Option<EncryptionKey> {
        let mut message = hex::decode(wrapped).ok()?;
        let bytes: [u8; KEY_BYTES] = self.decrypt(WRAPPED_KEY, &mut message)?.try_into().ok()?;
        Some(EncryptionKey(bytes))
    }

    fn derive(&self, salt: &Salt) -> LessSafeKey {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.key.0);
        let key = secret.expand(&[b"palisade data at rest"], &AES_256_GCM);
        LessSafeKey::new(UnboundKey::from(key.expect("a key is as long as one hash")))
    }
}

impl Encryptor {
    /// Encrypts all but the last [`TRAILER_BYTES`] bytes of `message`, and overwrites those. The
    /// reader must know the `context`, which is not stored: usually the place of the message.
    ///
    /// # Panics
    ///
    /// If the message is shorter than its trailer, or longer than 64 GiB.
    pub fn encrypt(&mut self, context: &[u8], message: &mut [u8]) {
        let split = message.split_last_chunk_mut::<TRAILER_BYTES>();
        let (text, trailer) = split.expect("a message has room for its trailer");
        let number = self.next_number.to_le_bytes();
        self.next_number += 1;
        let tag = self.key.seal_in_place_separate_tag(nonce(number), Aad::from(context), text);
        let tag = tag.expect("a message is far below the limit of GCM");
        let (salt, rest) = trailer.split_at_mut(SALT_BYTES);
        salt.copy_from_slice(&self.salt);
        rest[..NUMBER_BYTES].copy_from_slice(&number);
        rest[NUMBER_BYTES..].copy_from_slice(tag.as_ref());
    }
}

fn nonce(number: [u8; NUMBER_BYTES]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..NUMBER_BYTES].copy_from_slice(&number);
    Nonce::assume_unique_for_key(nonce)
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher(..)")
    }
}

impl fmt::Debug for Encryptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encryptor(..)")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn cipher(byte: u8) -> Cipher {
        Cipher::new(&EncryptionKey::from_bytes([byte; KEY_BYTES]))
    }

    fn encrypted(encryptor: &mut Encryptor) -> Vec<u8> {
        let mut message = [&b"sixteen bytes ok"[..], &[0; TRAILER_BYTES]].concat();
        encryptor.encrypt(b"place", &mut message);
        message
    }

    /// Another implementation has made the message: the Python package `cryptography`.
    #[test]
    fn message_has_the_documented_format() {
        let mut message = hex::decode(concat!(
            "b4c1e17f4c2f88196d082617028ecf62",
            "000102030405060708090a0b0c0d0e0f",
            "0500000000000000",
            "80fc5f2339eee44a57e4bdb6bbdda777"
        ))
        .unwrap();
        assert_eq!(cipher(1).decrypt(b"place", &mut message), Some(&b"sixteen bytes ok"[..]));
    }

    #[test]
    fn changed_message_or_other_key_is_refused() {
        let cipher = cipher(1);
        let message = encrypted(&mut cipher.encryptor().unwrap());
        assert!(cipher.decrypt(b"place", &mut message.clone()).is_some());
        for bit in 0..8 * message.len() {
            let mut changed = message.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(cipher.decrypt(b"place", &mut changed), None, "{bit}");
        }
        for end in 0..message.len() {
            assert_eq!(cipher.decrypt(b"place", &mut message.clone()[..end]), None, "{end}");
        }
        assert_eq!(cipher.writers.read().len(), 1, "damaged salts take no memory");
        assert_eq!(self::cipher(2).decrypt(b"place", &mut { message }), None);
    }

    #[test]
    fn same_plaintext_is_never_encrypted_alike() {
        let mut ciphertexts = BTreeSet::new();
        for _start in 0..10 {
            let mut encryptor = cipher(1).encryptor().unwrap();
            for _ in 0..10 {
                assert!(ciphertexts.insert(encrypted(&mut encryptor)[..16].to_vec()));
            }
        }
    }

    #[test]
    fn key_is_unwrapped_only_by_its_cipher() {
        let key = EncryptionKey::random().unwrap();
        let wrapped = cipher(1).wrap(&key).unwrap();
        assert_eq!((cipher(1).unwrap(&wrapped), cipher(2).unwrap(&wrapped)), (Some(key), None));
        assert_eq!(cipher(1).unwrap("no digits"), None);
    }
}

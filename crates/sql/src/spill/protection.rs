//! The trailer of a block in a file: a checksum, or that of an authenticating cipher.
//!
//! Both cover the offset of the block, so a read from a wrong place fails too.

pub(super) use palisade_encryption::TRAILER_BYTES;
use palisade_encryption::{Cipher, EncryptionKey, Encryptor, NoEntropy};

const CHECKSUM_BYTES: usize = size_of::<u32>();

pub(super) enum Protection {
    Checksum,
    Cipher(Box<FileKey>),
}

/// The key of one file, which is stored nowhere.
pub(super) struct FileKey {
    cipher: Cipher,
    encryptor: Encryptor,
}

impl Protection {
    pub(super) fn with_random_key() -> Result<Self, NoEntropy> {
        let cipher = Cipher::new(&EncryptionKey::random()?);
        Ok(Self::Cipher(Box::new(FileKey { encryptor: cipher.encryptor()?, cipher })))
    }

    /// Turns a block into the bytes that the file gets.
    pub(super) fn seal(&mut self, offset: u64, block: &mut Vec<u8>) {
        let length = block.len();
        block.reserve_exact(TRAILER_BYTES);
        block.resize(length + TRAILER_BYTES, 0);
        match self {
            Self::Checksum => {
                let (covered, stored) = block.split_at_mut(length + TRAILER_BYTES - CHECKSUM_BYTES);
                stored.copy_from_slice(&checksum(offset, covered));
            }
            Self::Cipher(key) => key.encryptor.encrypt(&offset.to_le_bytes(), block),
        }
    }

    /// Turns the bytes of the file into their block. Returns false if they are damaged.
    pub(super) fn unseal(&self, offset: u64, sealed: &mut Vec<u8>) -> bool {
        let is_intact = match self {
            Self::Checksum => {
                let (covered, stored) = sealed.split_at(sealed.len() - CHECKSUM_BYTES);
                stored == checksum(offset, covered)
            }
            Self::Cipher(key) => key.cipher.decrypt(&offset.to_le_bytes(), sealed).is_some(),
        };
        sealed.truncate(sealed.len() - TRAILER_BYTES);
        is_intact
    }
}

fn checksum(offset: u64, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&offset.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}

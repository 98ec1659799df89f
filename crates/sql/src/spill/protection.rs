//! The trailer of a block in a file: a checksum, or that of an authenticating cipher.
//!
//! Both cover the offset of the block, so a read from a wrong place fails too.

use std::io;

/// The room after each block. It suffices for the trailer of `palisade-encryption`.
pub(super) const TRAILER_BYTES: usize = 40;

const CHECKSUM_BYTES: usize = size_of::<u32>();

/// Encrypts the blocks of one file. A message ends with 40 bytes for the cipher's own use.
pub trait SpillCipher {
    /// Encrypts a message in place. The context is authenticated, and not stored.
    fn encrypt(&mut self, context: &[u8], message: &mut [u8]);

    /// Decrypts a message in place. Returns false if it was changed, or has another context.
    fn decrypt(&self, context: &[u8], message: &mut [u8]) -> bool;
}

/// Returns a cipher with a new random key, which is stored nowhere.
pub type NewSpillCipher = fn() -> io::Result<Box<dyn SpillCipher>>;

pub(super) enum Protection {
    Checksum,
    Cipher(Box<dyn SpillCipher>),
}

impl Protection {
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
            Self::Cipher(cipher) => cipher.encrypt(&offset.to_le_bytes(), block),
        }
    }

    /// Turns the bytes of the file into their block. Returns false if they are damaged.
    pub(super) fn unseal(&self, offset: u64, sealed: &mut Vec<u8>) -> bool {
        let is_intact = match self {
            Self::Checksum => {
                let (covered, stored) = sealed.split_at(sealed.len() - CHECKSUM_BYTES);
                stored == checksum(offset, covered)
            }
            Self::Cipher(cipher) => cipher.decrypt(&offset.to_le_bytes(), sealed),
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

//! Cuts a message into chunks that fit a frame and an entry of the log, and joins them again.

use std::mem;

use bytes::Bytes;
use palisade_wire::{WireError, decode_cold};
use serde::{Deserialize, Serialize};

/// Limit on the bytes of a message in one chunk.
pub(super) const CHUNK_BYTES: usize = 1024 * 1024;

/// Limit on the chunks of a message. A map of 32,768 ranges with the longest keys has about 390.
const MAX_CHUNKS: usize = 2048;

/// Up to 1 MiB of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The checksum of the whole message, which also identifies it.
    pub checksum: u32,
    /// The number of chunks before this one.
    pub number: usize,
    /// True if the message ends with it.
    pub is_last: bool,
    /// Its part of the message.
    pub bytes: Bytes,
}

impl Chunk {
    /// Returns the chunks of a message, at least one. They share its memory.
    pub fn cut(message: &Bytes) -> Vec<Self> {
        let checksum = crc32fast::hash(message);
        let count = message.len().div_ceil(CHUNK_BYTES).max(1);
        let chunk = |number| {
            let begin = number * CHUNK_BYTES;
            let bytes = message.slice(begin..message.len().min(begin + CHUNK_BYTES));
            Self { checksum, number, is_last: number + 1 == count, bytes }
        };
        (0..count).map(chunk).collect()
    }

    /// Encodes the chunk.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a chunk always encodes").into()
    }

    /// Decodes the output of [`Chunk::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no chunk. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

/// The first chunks of a message of up to 2 GiB.
#[derive(Clone, Debug, Default)]
pub struct Assembly {
    chunks: Vec<Chunk>,
}

impl Assembly {
    /// Adds a chunk, and returns the message if that completes it. The first chunk of a message
    /// replaces an incomplete one.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the chunk is not the next one, or if the message is too long or damaged.
    /// Retryable from the first chunk on.
    pub fn add(&mut self, chunk: Chunk) -> Result<Option<Bytes>, WireError> {
        let Chunk { checksum, number, is_last, .. } = chunk;
        if number >= MAX_CHUNKS || chunk.bytes.len() > CHUNK_BYTES {
            return Err(WireError::Invalid("a message of a recovery is too long"));
        }
        if number == 0 {
            self.chunks.clear();
        } else if number != self.count_of(checksum) {
            return Err(WireError::Invalid("a chunk does not continue its message"));
        }
        self.chunks.push(chunk);
        if !is_last {
            return Ok(None);
        }
        let parts: Vec<_> = mem::take(&mut self.chunks).into_iter().map(|it| it.bytes).collect();
        let message = parts.concat();
        if crc32fast::hash(&message) != checksum {
            return Err(WireError::Invalid("the chunks of a message do not match its checksum"));
        }
        Ok(Some(message.into()))
    }

    /// Returns the chunks of the incomplete message, in order.
    pub fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// Returns how many chunks it has of the message with a checksum.
    pub fn count_of(&self, checksum: u32) -> usize {
        self.chunks.last().filter(|last| last.checksum == checksum).map_or(0, |it| it.number + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_joined_only_from_its_own_chunks_in_order() {
        let messages = [1, 2].map(|byte| Bytes::from(vec![byte; 2 * CHUNK_BYTES + 1]));
        let [old, new] = messages.each_ref().map(Chunk::cut);
        let mut assembly = Assembly::default();
        let mut add = |chunk: &Chunk| assembly.add(chunk.clone());
        assert_eq!([&old[0], &old[1], &new[0]].map(&mut add), [Ok(None), Ok(None), Ok(None)]);
        assert!(add(&old[1]).is_err() && add(&new[2]).is_err());
        assert_eq!(add(&new[1]), Ok(None));
        assert!(add(&new[2]).unwrap().is_some_and(|message| message == messages[1]));
        assert!(add(&Chunk { is_last: true, ..new[0].clone() }).is_err());
    }
}

//! The CRC-32 of a list of fields: for each its tag, its length (`u64`) and its bytes.
//!
//! Each update of a CRC has a fixed cost, so short fields are collected first. A put takes two
//! updates instead of four.

use palisade_wire::crc_hasher;

/// Bytes of the tag and the length of a field.
const HEAD_BYTES: usize = 9;

/// Limit on the collected bytes.
const COLLECTED_BYTES: usize = 192;

/// A checksum that is being computed.
#[derive(Debug)]
pub struct Fingerprint {
    hasher: crc32fast::Hasher,
    /// The first `len` bytes are not in `hasher` yet.
    collected: [u8; COLLECTED_BYTES],
    len: usize,
}

impl Default for Fingerprint {
    fn default() -> Self {
        Self::new()
    }
}

impl Fingerprint {
    /// Returns the checksum of no fields.
    pub fn new() -> Self {
        Self { hasher: crc_hasher(), collected: [0; COLLECTED_BYTES], len: 0 }
    }

    /// Adds a field.
    #[inline]
    pub fn add(&mut self, tag: u8, bytes: &[u8]) {
        let mut head = [tag; HEAD_BYTES];
        head[1..].copy_from_slice(&(bytes.len() as u64).to_le_bytes());
        self.update(&head);
        self.update(bytes);
    }

    /// Adds a field that consists of numbers, each as a little-endian `u64`.
    pub fn add_numbers<const N: usize>(&mut self, tag: u8, numbers: [u64; N]) {
        self.add(tag, numbers.map(u64::to_le_bytes).as_flattened());
    }

    /// Returns the checksum of all fields.
    pub fn finish(mut self) -> u32 {
        self.flush();
        self.hasher.finalize()
    }

    #[inline]
    fn update(&mut self, bytes: &[u8]) {
        if let Some(room) = self.collected.get_mut(self.len..self.len + bytes.len()) {
            room.copy_from_slice(bytes);
            self.len += bytes.len();
        } else {
            self.flush();
            self.hasher.update(bytes);
        }
    }

    fn flush(&mut self) {
        if self.len > 0 {
            self.hasher.update(&self.collected[..self.len]);
            self.len = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checkpoints hold fingerprints, so their values must not change.
    #[test]
    fn fingerprint_is_the_checksum_of_all_fields() {
        let source: Vec<u8> = (0..=u8::MAX).collect();
        for first in 0..source.len() {
            for second in 0..source.len() {
                let (mut fingerprint, mut all) = (Fingerprint::new(), Vec::new());
                for (tag, len) in [(4, first), (6, second), (5, 0)] {
                    fingerprint.add(tag, &source[..len]);
                    all.push(tag);
                    all.extend_from_slice(&(len as u64).to_le_bytes());
                    all.extend_from_slice(&source[..len]);
                }
                assert_eq!(fingerprint.finish(), crc32fast::hash(&all), "{first}, {second}");
            }
        }
    }
}

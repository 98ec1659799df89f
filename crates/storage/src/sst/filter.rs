//! A filter that tells which keys are certainly not in an SSTable.
//!
//! It is a split-block Bloom filter: each key sets eight bits in one block of 32 bytes, so a test
//! waits for one place in memory (Putze, Sanders, Singler, "Cache-, hash- and space-efficient Bloom
//! filters", WEA 2007).

use palisade_base::prefetch_start;
use palisade_wire::crc;

/// Size of a block in bytes.
const BLOCK_BYTES: usize = 32;

/// Bits of a filter for one key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyBits {
    /// Lets 1.3% of other keys pass. A read tests one SSTable of compacted rows.
    Compacted = 10,
    /// Lets 0.4% of other keys pass. A read tests about ten SSTables of changed rows.
    Changed = 13,
}

/// Odd numbers that select a bit of each word of a block.
const SALTS: [u32; 8] = [
    0x47b6_137b,
    0x4497_4d91,
    0x8824_ad5b,
    0xa2b7_289d,
    0x7054_95c7,
    0x2df1_424b,
    0x9efc_4947,
    0x5c6b_fb31,
];

/// Returns the hash of a key. It is part of the format.
#[inline]
pub(crate) fn filter_hash(key: &[u8]) -> u64 {
    // The checksum tells keys apart. The rest spreads it over all bits (MurmurHash3's finalizer).
    let mut hash = u64::from(crc(key));
    hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ hash >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ hash >> 33
}

/// Returns the size of a filter with at least `bits` bits, in bytes.
pub(crate) fn filter_bytes(bits: usize) -> usize {
    bits.div_ceil(8 * BLOCK_BYTES) * BLOCK_BYTES
}

/// Returns true if a filter can have this length.
pub(crate) fn is_length(bytes: usize) -> bool {
    bytes.is_multiple_of(BLOCK_BYTES)
}

/// Builds a filter of at least `filter_bits` bits for the keys with these hashes.
pub(crate) fn build(hashes: &[u64], filter_bits: usize) -> Vec<u8> {
    let mut filter = vec![0; filter_bytes(filter_bits)];
    for hash in hashes {
        let block = block_of(*hash, filter.len());
        let (words, _) = filter[block..block + BLOCK_BYTES].as_chunks_mut();
        for (word, bit) in words.iter_mut().zip(bits(*hash)) {
            *word = (u32::from_le_bytes(*word) | 1 << bit).to_le_bytes();
        }
    }
    filter
}

/// Returns false if no key with this hash is in the filter.
pub(crate) fn may_contain(filter: &[u8], hash: u64) -> bool {
    if filter.is_empty() {
        return false;
    }
    let block = block_of(hash, filter.len());
    let (words, _) = filter[block..block + BLOCK_BYTES].as_chunks::<4>();
    words.iter().zip(bits(hash)).all(|(word, bit)| word[bit / 8] & 1 << (bit % 8) != 0)
}

/// Starts to load what [`may_contain`] tests into the processor's caches.
pub(crate) fn prefetch(filter: &[u8], hash: u64) {
    prefetch_start(&filter[block_of(hash, filter.len())..]);
}

/// Returns where the block of a key begins.
fn block_of(hash: u64, bytes: usize) -> usize {
    let blocks = (bytes / BLOCK_BYTES) as u64;
    (((hash >> 32) * blocks) >> 32) as usize * BLOCK_BYTES
}

/// Returns the bit that a key sets in each word of its block.
fn bits(hash: u64) -> impl Iterator<Item = usize> {
    SALTS.iter().map(move |salt| ((hash as u32).wrapping_mul(*salt) >> 27) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_knows_its_keys_and_few_others() {
        for (bits, most) in [(KeyBits::Compacted, 2_500), (KeyBits::Changed, 800)] {
            for keys in [1_u32, 3, 100, 4_000] {
                let hash = |key: u32| filter_hash(format!("user {key:08}").as_bytes());
                let hashes: Vec<_> = (0..keys).map(hash).collect();
                let filter = build(&hashes, hashes.len() * bits as usize);
                assert!(hashes.iter().all(|hash| may_contain(&filter, *hash)));
                let others = (keys..keys + 100_000).filter(|key| may_contain(&filter, hash(*key)));
                let others = others.count();
                assert!(others < most, "{others} of 100000 with {keys} keys and {bits:?}");
            }
        }
        assert!(!may_contain(&build(&[], 0), 7));
    }
}

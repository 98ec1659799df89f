//! Compresses the blocks of SSTables.
//!
//! A compressed block begins with a tag that no row has, and the length of its rows (`u32`). The
//! rows follow in the block format of LZ4.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use lz4_flex::block::{compress_into, decompress, get_maximum_output_size};
use serde::{Deserialize, Serialize};

/// How the rows of SSTables are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// They are not.
    #[default]
    None,
    /// With LZ4, which is fast.
    Lz4,
}

/// The first byte of a compressed block. Those of rows are not 0.
const LZ4: u8 = 0;

/// Bytes before the compressed rows: the tag and a length.
const HEADER_BYTES: usize = 5;

/// Longest rows of a block that are decompressed, in bytes. A block holds at most one large row.
const MAX_ROWS_BYTES: usize = 8 << 20;

impl Compression {
    /// Returns how many bytes of rows a block of `block_bytes` bytes holds, about.
    pub(crate) fn rows_bytes(self, block_bytes: usize) -> usize {
        match self {
            Self::None => block_bytes,
            Self::Lz4 => 2 * block_bytes,
        }
    }

    /// Compresses the block that begins at `begin`, if that makes it smaller.
    pub(crate) fn compress(self, data: &mut BytesMut, begin: usize) {
        if self == Self::None {
            return;
        }
        let rows = &data[begin..];
        let mut block = vec![0; HEADER_BYTES + get_maximum_output_size(rows.len())];
        block[0] = LZ4;
        (&mut block[1..]).put_u32_le(rows.len() as u32);
        let compressed = compress_into(rows, &mut block[HEADER_BYTES..]);
        let end = HEADER_BYTES + compressed.expect("there is room for the longest output");
        if end < rows.len() {
            data.truncate(begin);
            data.extend_from_slice(&block[..end]);
        }
    }
}

/// Returns the rows of a block, or `None` if it can't be decompressed.
pub(crate) fn rows_of(block: Bytes) -> Option<Bytes> {
    if block.first() != Some(&LZ4) {
        return Some(block);
    }
    let mut header = block.get(1..HEADER_BYTES)?;
    let bytes = header.get_u32_le() as usize;
    let rows = decompress(&block[HEADER_BYTES..], bytes.min(MAX_ROWS_BYTES)).ok()?;
    (rows.len() == bytes).then(|| rows.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compressed_rows_are_restored_and_damage_is_refused() {
        let rows = Bytes::from(b"key value ".repeat(400));
        let mut data = BytesMut::from(&b"before"[..]);
        data.extend_from_slice(&rows);
        Compression::Lz4.compress(&mut data, 6);
        assert!(data.len() < 200 && data.starts_with(b"before"), "{}", data.len());
        let block = data.split_off(6).freeze();
        assert_eq!(rows_of(block.clone()), Some(rows));
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut damaged = block.to_vec();
            damaged[random.usize(..block.len())] ^= 1 << random.u8(0..8);
            let _ = rows_of(damaged.into());
        }
        assert_eq!(rows_of(block.slice(..4)), None);
    }

    #[test]
    fn rows_that_become_no_smaller_stay_as_they_are() {
        let rows: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(1..)).take(500).collect();
        for compression in [Compression::None, Compression::Lz4] {
            let mut data = BytesMut::from(&rows[..]);
            compression.compress(&mut data, 0);
            assert_eq!(rows_of(data.freeze()), Some(rows.clone().into()));
        }
    }
}

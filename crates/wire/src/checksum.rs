//! The CRC-32 of short inputs, such as keys and frames.
//!
//! [`Hasher::new`] tests the features of the processor, which takes as long as the CRC of a key.

use std::sync::LazyLock;

use crc32fast::Hasher;

static EMPTY: LazyLock<Hasher> = LazyLock::new(Hasher::new);

/// Returns [`Hasher::new`] at a lower cost.
#[inline]
pub fn crc_hasher() -> Hasher {
    EMPTY.clone()
}

/// Returns [`crc32fast::hash`] at a lower cost.
///
/// ```
/// assert_eq!(palisade_wire::crc(b"123456789"), 0xcbf4_3926);
/// ```
#[inline]
pub fn crc(bytes: &[u8]) -> u32 {
    let mut hasher = crc_hasher();
    hasher.update(bytes);
    hasher.finalize()
}

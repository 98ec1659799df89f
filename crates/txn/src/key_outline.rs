//! The keys of a chunk, as far as they decide which spans contain one.
//!
//! Each key is stored as the length of the prefix that it shares with the entry before it, and up
//! to four further bytes. A key that is cut there stands for all keys with that prefix. The keys
//! after the widest gaps, such as the first key of each table, keep more bytes:
//!
//! ```text
//! key                  shared   tail                stands for
//! order/17/total       0        order/17/total      itself
//! order/18/total       7        8/to, cut           all keys that begin with order/18/to
//! order/20             6        20                  itself
//! user/1/name          0        user/1/name         itself
//! ```
//!
//! Invariants:
//! - A span that contains a key meets the outline.
//! - Another span meets it only if the span begins or ends within a key that is cut.

use bytes::{BufMut, Bytes};
use palisade_wire::{Decode, Reader, WireError};

/// Bytes of a key that are kept beyond the shared prefix.
const TAIL_BYTES: usize = 4;

/// The keys that are least similar to their predecessors keep this many. There are so many at most.
const LONG_TAIL_BYTES: usize = 128;
const LONG_TAILS: usize = 32;

/// In the length of a shared prefix, this bit marks a key that is cut.
const IS_CUT: u16 = 1 << 15;

/// Each entry has the length of its shared prefix (`u16`), the length of its tail (`u8`), and the
/// tail. The entries ascend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyOutline(Bytes);

impl KeyOutline {
    /// Describes ascending keys.
    pub(crate) fn new(keys: &[&[u8]]) -> Self {
        let mut gaps: Vec<_> = keys.windows(2).map(|it| shared_bytes(it[0], it[1])).collect();
        gaps.sort_unstable();
        let similar_bytes = gaps.get(LONG_TAILS - 1).copied().unwrap_or(usize::MAX);
        let (mut encoded, mut last_key, mut last_entry) = (Vec::new(), &[][..], &[][..]);
        for key in keys {
            let is_long = last_key.is_empty() || shared_bytes(last_key, key) < similar_bytes;
            let shared = shared_bytes(last_entry, key);
            let end = key.len().min(shared + if is_long { LONG_TAIL_BYTES } else { TAIL_BYTES });
            encoded.put_u16_le(shared as u16 | if end < key.len() { IS_CUT } else { 0 });
            encoded.put_u8((end - shared) as u8);
            encoded.put_slice(&key[shared..end]);
            (last_key, last_entry) = (key, &key[..end]);
        }
        Self(encoded.into_boxed_slice().into())
    }

    /// Returns the encoding.
    pub(crate) fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns true if a key may lie from `begin` on and below `end`.
    pub(crate) fn meets(&self, begin: &[u8], end: &[u8]) -> bool {
        let (mut entry, mut rest) = (Vec::new(), &self.0[..]);
        while let Some((shared, tail)) = take_entry(&mut rest) {
            entry.truncate((shared & !IS_CUT).into());
            entry.extend_from_slice(tail);
            if *entry >= *begin || shared & IS_CUT != 0 && begin.starts_with(&entry) {
                return *entry < *end;
            }
        }
        false
    }
}

fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

/// Returns the shared length with its mark, and the tail.
fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (&[low, high, tail_bytes], later) = rest.split_first_chunk()?;
    let tail;
    (tail, *rest) = later.split_at_checked(tail_bytes.into())?;
    Some((u16::from_le_bytes([low, high]), tail))
}

impl Decode for KeyOutline {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let encoded = reader.bytes()?;
        let mut rest = &encoded[..];
        while take_entry(&mut rest).is_some() {}
        if !rest.is_empty() {
            return Err(WireError::Invalid("an outline of keys ends within an entry"));
        }
        Ok(Self(Bytes::copy_from_slice(&encoded)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn outline(keys: &BTreeSet<Vec<u8>>) -> KeyOutline {
        KeyOutline::new(&Vec::from_iter(keys.iter().map(Vec::as_slice)))
    }

    #[test]
    fn span_with_a_key_is_met_and_short_keys_are_exact() {
        let random = &mut fastrand::Rng::with_seed(7);
        for max_bytes in [TAIL_BYTES, 3 * TAIL_BYTES, 2 * LONG_TAIL_BYTES] {
            let mut key =
                || Vec::from_iter((0..random.usize(1..=max_bytes)).map(|_| random.u8(..4)));
            let keys: BTreeSet<_> = (0..200).map(|_| key()).collect();
            let bounds: BTreeSet<_> = (0..2_000).map(|_| key()).chain(keys.clone()).collect();
            let (outline, bounds) = (outline(&keys), Vec::from_iter(bounds));
            for (begin, end) in bounds.iter().zip(&bounds[1..]) {
                let (has_key, is_met) = (keys.contains(begin), outline.meets(begin, end));
                assert!(is_met == has_key || is_met && max_bytes > TAIL_BYTES, "{begin:?}");
            }
        }
    }

    #[test]
    fn tables_and_tenants_between_random_keys_are_free() {
        let random = &mut fastrand::Rng::with_seed(7);
        let tables = ["tables/orders/tenant-07/", "tables/users/by-email/tenant-07/"];
        let rows = (0..512).map(|row| format!("{}{:032x}", tables[row % 2], random.u128(..)));
        let outline = outline(&rows.map(String::into_bytes).collect());
        assert!(outline.as_bytes().len() < 10 * 512);
        let meets =
            |prefix: &str| outline.meets(prefix.as_bytes(), format!("{prefix}~").as_bytes());
        assert!(tables.into_iter().all(meets));
        let others = ["tables/orders/tenant-08/", "tables/p", "tables/users/by-email/tenant-06/"];
        assert!(!others.into_iter().any(meets));
    }
}

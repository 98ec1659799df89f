//! Compares the first bytes of keys as integers, because a call of `memcmp` would be most of the
//! cost. PostgreSQL's sort calls this *abbreviated keys*.

/// Returns the eight bytes of a key from `offset` on, big-endian and padded with zeros. If two keys
/// are equal before `offset`, the higher one has no lower result.
///
/// ```
/// use palisade_base::abbreviate;
///
/// assert_eq!(abbreviate(b"user/42", 5).to_be_bytes(), *b"42\0\0\0\0\0\0");
/// ```
#[inline(always)]
pub fn abbreviate(key: &[u8], offset: usize) -> u64 {
    let Some(rest @ [_, ..]) = key.get(offset..) else { return 0 };
    if let Some(whole) = rest.first_chunk() {
        return u64::from_be_bytes(*whole);
    }
    let last = match key.last_chunk() {
        Some(last) => u64::from_be_bytes(*last),
        None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    last << (64 - 8 * rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_length_and_offset_is_padded_with_zeros() {
        for key in (0..20).map(|len| Vec::from_iter(230..230 + len)) {
            for offset in 0..24 {
                let padded = std::array::from_fn(|at| key.get(offset + at).map_or(0, |it| *it));
                assert_eq!(abbreviate(&key, offset), u64::from_be_bytes(padded));
            }
        }
    }
}

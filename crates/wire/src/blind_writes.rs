//! Reads the most frequent commits in place: those that only put and delete keys.

use bytes::Buf;

use crate::{
    MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_PIECE_BYTES, check_key,
    commit::encoding::{ABSENT, KNOWS_DEADLINES, MAKES_ROOM, VALUE},
    take_bytes,
};

/// The writes of an encoded [`Commit`](crate::Commit) that depends on no stored row: each key with
/// its value, or with `None` for a delete.
///
/// ```
/// use palisade_wire::{BlindWrites, Commit, Encode};
///
/// let mut encoded = bytes::BytesMut::new();
/// Commit::new().put("user/42", "Ada").delete("user/7").encode(&mut encoded);
/// let writes: Vec<_> = BlindWrites::decode(&encoded, drop).unwrap().collect();
/// assert_eq!(writes, [(&b"user/42"[..], Some(&b"Ada"[..])), (b"user/7", None)]);
/// ```
#[derive(Clone, Debug)]
pub struct BlindWrites<'a> {
    /// The number of writes in `encoded`.
    count: usize,
    encoded: &'a [u8],
}

impl<'a> BlindWrites<'a> {
    /// Returns `None` unless the bytes are exactly one commit that has only puts and deletes of
    /// keys, wants no results, and passes [`Commit::check`](crate::Commit::check). Passes each key
    /// to `visit` when it checks it.
    #[inline]
    pub fn decode(mut encoded: &'a [u8], mut visit: impl FnMut(&'a [u8])) -> Option<Self> {
        let conditions_and_flags = encoded.try_get_u16_le().ok()?;
        let count = usize::from(encoded.try_get_u16_le().ok()?);
        let has_only_writes = conditions_and_flags & !(MAKES_ROOM | KNOWS_DEADLINES) == 0;
        if !has_only_writes || !(1..=MAX_COMMIT_PARTS).contains(&count) {
            return None;
        }
        let (mut rest, mut bytes) = (encoded, 0);
        for _ in 0..count {
            let (key, value) = take_write(&mut rest)?;
            let value_bytes = value.map_or(0, <[u8]>::len);
            if check_key(key).is_err() || value_bytes > MAX_PIECE_BYTES {
                return None;
            }
            bytes += key.len() + value_bytes;
            visit(key);
        }
        (rest.is_empty() && bytes <= MAX_COMMIT_BYTES).then_some(Self { count, encoded })
    }

    /// Like [`BlindWrites::decode`], for bytes that are known to pass it. For other bytes, the
    /// writes are arbitrary.
    ///
    /// # Panics
    ///
    /// If there are fewer than four bytes.
    #[inline]
    pub fn of_valid(mut encoded: &'a [u8]) -> Self {
        encoded.advance(size_of::<u16>());
        Self { count: encoded.get_u16_le().into(), encoded }
    }
}

impl<'a> Iterator for BlindWrites<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        take_write(&mut self.encoded)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for BlindWrites<'_> {}

#[inline]
fn take_write<'a>(bytes: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let key = take_bytes(bytes)?;
    match bytes.try_get_u8().ok()? {
        ABSENT => Some((key, None)),
        VALUE => Some((key, Some(take_bytes(bytes)?))),
        _ => None,
    }
}

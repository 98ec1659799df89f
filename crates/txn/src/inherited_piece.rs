//! A large value on its way from a parent to a pending child, in several entries.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::{
    Decode, Encode, MAX_CHUNKS, MAX_PIECE_BYTES, ROW_HEADER_BYTES, Reader, WireError, check_key,
};

/// A piece of a large value. The pending child stages each one, and writes the value with the last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InheritedPiece {
    /// The ids under which the earlier pieces are staged. Their end is the id of this one.
    pub earlier: Range<u64>,
    /// From 1 to [`MAX_PIECE_BYTES`] bytes of the value, and a share of its row's header.
    pub content: Bytes,
    /// The key, in the last piece.
    pub key: Option<Bytes>,
}

impl InheritedPiece {
    /// Cuts a value into pieces of equal size, one for each id.
    pub fn cut(key: &Bytes, value: &Bytes, ids: Range<u64>) -> impl Iterator<Item = Self> {
        let Range { start, end } = ids;
        let offset = move |id: u64| ((id - start) * value.len() as u64 / (end - start)) as usize;
        ids.map(move |id| Self {
            earlier: start..id,
            content: value.slice(offset(id)..offset(id + 1)),
            key: (id + 1 == end).then(|| key.clone()),
        })
    }
}

impl Encode for InheritedPiece {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.earlier.start);
        out.put_u64_le(self.earlier.end);
        self.key.as_deref().unwrap_or_default().encode(out);
        self.content.encode(out);
    }
}

impl Decode for InheritedPiece {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (earlier, key) = (reader.u64()?..reader.u64()?, reader.bytes()?);
        let (key, content) = ((!key.is_empty()).then_some(key), reader.bytes()?);
        let is_valid =
            earlier.end.checked_sub(earlier.start).is_some_and(|count| count < MAX_CHUNKS.into())
                && (1..=MAX_PIECE_BYTES + ROW_HEADER_BYTES).contains(&content.len())
                && key.as_ref().is_none_or(|key| check_key(key).is_ok());
        let invalid = WireError::Invalid("a piece of a value exceeds the limits");
        is_valid.then_some(Self { earlier, content, key }).ok_or(invalid)
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::Timestamp;
    use palisade_wire::{RowHeader, decode_exact};

    use super::*;

    #[test]
    fn largest_pieces_decode_with_the_header_of_their_row() {
        let stored = RowHeader::lasting(Timestamp::ZERO).join(&vec![1; 2 * MAX_PIECE_BYTES]);
        for piece in InheritedPiece::cut(&"key".into(), &stored, 0..2) {
            let mut out = BytesMut::new();
            piece.encode(&mut out);
            assert!(decode_exact(out.freeze()) == Ok(piece));
        }
    }
}

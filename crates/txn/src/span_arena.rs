//! Makes the spans of single keys for locks, without an allocation for each.

use bytes::{BufMut, BytesMut};
use palisade_wire::Span;

/// The size of a block of keys. A lock keeps its block in memory.
const BLOCK_BYTES: usize = 512;

/// The block that the next keys are copied to. It is used again if all of its locks have ended.
#[derive(Debug, Default)]
pub(crate) struct SpanArena(BytesMut);

impl SpanArena {
    /// Returns what [`Span::key`] returns.
    #[inline]
    pub(crate) fn of(&mut self, key: &[u8]) -> Span {
        let bytes = BLOCK_BYTES.max(key.len() + 1);
        if self.0.capacity() <= key.len() && !self.0.try_reclaim(bytes) {
            self.0 = BytesMut::with_capacity(bytes);
        }
        self.0.extend_from_slice(key);
        self.0.put_u8(0);
        let both = self.0.split().freeze();
        Span { begin: both.slice(..key.len()), end: Some(both) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_outlive_their_blocks() {
        let mut spans = SpanArena::default();
        let keys: Vec<_> =
            (1..3 * BLOCK_BYTES).step_by(7).map(|len| vec![len as u8; len]).collect();
        let made: Vec<_> = keys.iter().map(|key| spans.of(key)).collect();
        assert!(made.into_iter().eq(keys.iter().map(|key| Span::key(key))));
    }
}

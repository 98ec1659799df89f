//! Copies short payloads into one allocation with their reference count.
//!
//! [`Bytes::copy_from_slice`] allocates the count at the first clone, elsewhere in memory. Each
//! entry is cloned, so it would take two allocations.

use bytes::Bytes;

/// Bytes of the reference count that [`Bytes::from_owner`] puts before its owner.
const COUNT_BYTES: usize = size_of::<usize>();

/// Copies up to this length share an allocation with their reference count, in bytes.
pub const MAX_SHORT_COPY_BYTES: usize = 1024 - COUNT_BYTES;

/// Returns a copy of bytes that will be cloned. Up to [`MAX_SHORT_COPY_BYTES`], the copy and all
/// of its clones take one allocation.
///
/// ```
/// assert_eq!(palisade_wire::shared_copy(b"entry"), "entry");
/// ```
pub fn shared_copy(bytes: &[u8]) -> Bytes {
    macro_rules! by_size_class {
        ($($class:literal)*) => {
            match bytes.len() + COUNT_BYTES {
                COUNT_BYTES => Bytes::new(),
                $(total if total <= $class => in_array::<{ $class - COUNT_BYTES }>(bytes),)*
                _ => Bytes::copy_from_slice(bytes),
            }
        };
    }
    // The size classes of jemalloc, so the padding costs no memory.
    by_size_class!(16 32 48 64 80 96 112 128 160 192 224 256 320 384 448 512 640 768 896 1024)
}

fn in_array<const BYTES: usize>(bytes: &[u8]) -> Bytes {
    let mut array = [0; BYTES];
    array[..bytes.len()].copy_from_slice(bytes);
    let mut copy = Bytes::from_owner(array);
    copy.truncate(bytes.len());
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_equals_its_source_at_each_length() {
        let source: Vec<u8> = (1..=u8::MAX).cycle().take(MAX_SHORT_COPY_BYTES + 2).collect();
        for len in 0..=source.len() {
            assert_eq!(shared_copy(&source[..len]), source[..len]);
        }
    }
}

//! The forms in which the calls of a table take keys.

use palisade_client::Bytes;

use super::encoding::KeyFor;

/// An argument that stands for a key of type `K`: every [`KeyFor<K>`], and byte strings for a key
/// of type `Vec<u8>`. Types of a program implement [`KeyFor`].
///
/// Within a tuple or an `Option`, the type of a byte string is [`Bytes`].
#[diagnostic::on_unimplemented(message = "`{Self}` does not stand for a key of type `{K}`")]
pub trait KeyLike<K> {
    /// Adds the bytes of the key.
    fn append_key(&self, bytes: &mut Vec<u8>);
}

impl<K, T: KeyFor<K>> KeyLike<K> for T {
    fn append_key(&self, bytes: &mut Vec<u8>) {
        self.encode(bytes);
    }
}

// These types have `KeyFor<Bytes>`. A second `KeyFor` would make `vector.encode(bytes)` ambiguous
// in programs that were written against a release.
macro_rules! byte_strings {
    ($($argument:ty $(where $length:ident)?),*) => { $(
        impl$(<const $length: usize>)? KeyLike<Vec<u8>> for $argument {
            fn append_key(&self, bytes: &mut Vec<u8>) {
                KeyFor::<Bytes>::encode(&self[..], bytes);
            }
        }
    )* };
}

byte_strings!(Vec<u8>, &Vec<u8>, &[u8], &[u8; N] where N);

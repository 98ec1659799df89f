//! The encoding of typed keys. The order of the bytes is the order of the values.

use std::cmp::Reverse;

use palisade_client::Bytes;

/// A type whose values can be keys of a [`Table`](crate::Table).
///
/// | type | bytes |
/// | --- | --- |
/// | `bool` | `00` or `01` |
/// | `u8` to `u128` | big-endian, as long as the type |
/// | `i8` to `i128` | the same, with the first bit flipped |
/// | `f32`, `f64` | IEEE 754, big-endian, with the first bit flipped, or all bits if it was set |
/// | `[u8; N]` | the bytes |
/// | `String`, `Bytes`, `Vec<u8>` | the bytes, with `00` written as `00 ff`, then `00 01` |
/// | `char`, `Ipv4Addr`, `Ipv6Addr` | as `u32`, `u32` and `u128` |
/// | `IpAddr` | `00` for version 4 or `01` for version 6, then as `u128` |
/// | `Duration` | the seconds as `u64`, then the nanoseconds as `u32` |
/// | `SystemTime` | the nanoseconds since 1970 as `i128` |
/// | `Reverse<T>` | those of `T` with all bits flipped, for a descending order |
/// | `Option<T>` | `00`, or `01` and the value |
/// | tuples of 2 to 6 | one part after the other |
///
/// ```text
/// ("ann", 7_u16, None::<u8>)    61 6e 6e 00 01   00 07   00
/// ```
///
/// `Vec<u8>` can only be a whole key. Within another type use `Bytes`, which takes vectors too.
///
/// To use a type of your own, implement `Key` and `KeyFor<Self>`. The encoded bytes must sort as
/// the values do, and no encoding may be a prefix of another one.
///
/// # Examples
///
/// ```
/// use palisade::{Key, KeyFor};
///
/// let mut bytes = Vec::new();
/// KeyFor::<(String, u16)>::encode(&("ann", 7), &mut bytes);
/// assert_eq!(bytes, b"ann\x00\x01\x00\x07");
/// assert_eq!(<(String, u16)>::decode(&mut &bytes[..]), Some(("ann".to_owned(), 7)));
/// ```
pub trait Key: Sized {
    /// Reads a value from the front of `bytes`, and removes it there. Returns `None` if the bytes
    /// are no value of this type.
    fn decode(bytes: &mut &[u8]) -> Option<Self>;

    /// Returns the key as errors show it. With `None`, the default, they show its bytes.
    fn key_text(&self) -> Option<String> {
        None
    }
}

/// Decodes a key that no other bytes follow.
pub(super) fn decode_whole<K: Key>(mut bytes: &[u8]) -> Option<K> {
    K::decode(&mut bytes).filter(|_| bytes.is_empty())
}

/// Returns an encoded key as errors show it.
pub(super) fn key_text<K: Key>(bytes: &[u8]) -> String {
    decode_whole::<K>(bytes).and_then(|key| key.key_text()).unwrap_or_else(|| bytes_text(bytes))
}

fn bytes_text(bytes: &[u8]) -> String {
    format!("b\"{}\"", bytes.escape_ascii())
}

/// An owned or borrowed form of a key of type `K`, such as `&str` for `String`.
pub trait KeyFor<K> {
    /// Adds the bytes of the key.
    fn encode(&self, bytes: &mut Vec<u8>);
}

/// The first parts of a tuple `K`: `(A,)` or `(A, B)`, for example, for `(A, B, C)`.
pub trait PrefixFor<K> {
    /// Adds the bytes of the parts.
    fn encode_prefix(&self, bytes: &mut Vec<u8>);
}

/// Reads an array from the front.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

macro_rules! unsigned {
    ($($number:ty),*) => { $(
        impl Key for $number {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                take(bytes).map(Self::from_be_bytes)
            }

            fn key_text(&self) -> Option<String> {
                Some(format!("{self:?}"))
            }
        }

        impl KeyFor<$number> for $number {
            fn encode(&self, bytes: &mut Vec<u8>) {
                bytes.extend_from_slice(&self.to_be_bytes());
            }
        }
    )* };
}

macro_rules! signed {
    ($($number:ty),*) => { $(
        impl Key for $number {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                take(bytes).map(|bytes| Self::from_be_bytes(bytes) ^ Self::MIN)
            }

            fn key_text(&self) -> Option<String> {
                Some(format!("{self:?}"))
            }
        }

        impl KeyFor<$number> for $number {
            fn encode(&self, bytes: &mut Vec<u8>) {
                bytes.extend_from_slice(&(self ^ Self::MIN).to_be_bytes());
            }
        }
    )* };
}

macro_rules! float {
    ($($number:ty, $bits:ty);*) => { $(
        impl Key for $number {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                const FIRST: $bits = 1 << (<$bits>::BITS - 1);
                let bits = take(bytes).map(<$bits>::from_be_bytes)?;
                Some(Self::from_bits(if bits & FIRST == 0 { !bits } else { bits ^ FIRST }))
            }

            fn key_text(&self) -> Option<String> {
                Some(format!("{self:?}"))
            }
        }

        impl KeyFor<$number> for $number {
            fn encode(&self, bytes: &mut Vec<u8>) {
                const FIRST: $bits = 1 << (<$bits>::BITS - 1);
                let bits = self.to_bits();
                let ordered = if bits & FIRST == 0 { bits ^ FIRST } else { !bits };
                bytes.extend_from_slice(&ordered.to_be_bytes());
            }
        }
    )* };
}

unsigned!(u8, u16, u32, u64, u128);
signed!(i8, i16, i32, i64, i128);
float!(f32, u32; f64, u64);

impl Key for bool {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        match take(bytes)? {
            [0] => Some(false),
            [1] => Some(true),
            _ => None,
        }
    }

    fn key_text(&self) -> Option<String> {
        Some(format!("{self:?}"))
    }
}

impl KeyFor<bool> for bool {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.push(u8::from(*self));
    }
}

fn encode_bytes(value: &[u8], bytes: &mut Vec<u8>) {
    for byte in value {
        bytes.push(*byte);
        if *byte == 0 {
            bytes.push(0xff);
        }
    }
    bytes.extend_from_slice(&[0, 1]);
}

fn decode_bytes(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    loop {
        let [byte] = take(bytes)?;
        if byte == 0 {
            match take(bytes)? {
                [1] => return Some(value),
                [0xff] => {}
                _ => return None,
            }
        }
        value.push(byte);
    }
}

impl Key for String {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(decode_bytes(bytes)?).ok()
    }

    fn key_text(&self) -> Option<String> {
        Some(format!("{self:?}"))
    }
}

impl Key for Bytes {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        decode_bytes(bytes).map(Self::from)
    }

    fn key_text(&self) -> Option<String> {
        Some(bytes_text(self))
    }
}

impl Key for Vec<u8> {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        decode_bytes(bytes)
    }

    fn key_text(&self) -> Option<String> {
        Some(bytes_text(self))
    }
}

macro_rules! stands_for {
    ($($key:ty: $($value:ty),*;)*) => { $($(
        impl KeyFor<$key> for $value {
            fn encode(&self, bytes: &mut Vec<u8>) {
                encode_bytes(self.as_ref(), bytes);
            }
        }
    )*)* };
}

stands_for! {
    String: String, str;
    Bytes: Bytes, Vec<u8>, [u8];
}

impl<K, T: KeyFor<K> + ?Sized> KeyFor<K> for &T {
    fn encode(&self, bytes: &mut Vec<u8>) {
        (**self).encode(bytes);
    }
}

impl<const N: usize> Key for [u8; N] {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        take(bytes)
    }

    fn key_text(&self) -> Option<String> {
        Some(bytes_text(self))
    }
}

impl<const N: usize> KeyFor<[u8; N]> for [u8; N] {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self);
    }
}

impl<K: Key> Key for Option<K> {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        if bool::decode(bytes)? { K::decode(bytes).map(Some) } else { Some(None) }
    }

    fn key_text(&self) -> Option<String> {
        match self {
            Some(key) => Some(format!("Some({})", key.key_text()?)),
            None => Some("None".into()),
        }
    }
}

impl<K, V: KeyFor<K>> KeyFor<Option<K>> for Option<V> {
    fn encode(&self, bytes: &mut Vec<u8>) {
        self.is_some().encode(bytes);
        if let Some(value) = self {
            value.encode(bytes);
        }
    }
}

impl<K: Key> Key for Reverse<K> {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let flipped: Vec<u8> = bytes.iter().map(|byte| !byte).collect();
        let mut rest = &flipped[..];
        let key = K::decode(&mut rest)?;
        *bytes = &bytes[bytes.len() - rest.len()..];
        Some(Self(key))
    }

    fn key_text(&self) -> Option<String> {
        Some(format!("Reverse({})", self.0.key_text()?))
    }
}

impl<K, V: KeyFor<K>> KeyFor<Reverse<K>> for Reverse<V> {
    fn encode(&self, bytes: &mut Vec<u8>) {
        let begin = bytes.len();
        self.0.encode(bytes);
        // No encoding is a prefix of another, so two keys differ in a byte, whose order flips.
        bytes[begin..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

macro_rules! tuple {
    ($($key:ident $value:ident $at:tt),*) => {
        impl<$($key: Key),*> Key for ($($key,)*) {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                Some(($($key::decode(bytes)?,)*))
            }

            fn key_text(&self) -> Option<String> {
                Some(format!("({})", [$(self.$at.key_text()?),*].join(", ")))
            }
        }

        impl<$($key, $value: KeyFor<$key>),*> KeyFor<($($key,)*)> for ($($value,)*) {
            fn encode(&self, bytes: &mut Vec<u8>) {
                $(self.$at.encode(bytes);)*
            }
        }
    };
}

tuple!(A X 0, B Y 1);
tuple!(A X 0, B Y 1, C Z 2);
tuple!(A X 0, B Y 1, C Z 2, D W 3);
tuple!(A X 0, B Y 1, C Z 2, D W 3, E V 4);
tuple!(A X 0, B Y 1, C Z 2, D W 3, E V 4, F U 5);

macro_rules! prefix {
    ($($key:ident $value:ident $at:tt),* ; $($rest:ident),*) => {
        impl<$($key, $value: KeyFor<$key>,)* $($rest),*> PrefixFor<($($key,)* $($rest,)*)>
            for ($($value,)*)
        {
            fn encode_prefix(&self, bytes: &mut Vec<u8>) {
                $(self.$at.encode(bytes);)*
            }
        }
    };
}

prefix!(A X 0; B);
prefix!(A X 0; B, C);
prefix!(A X 0; B, C, D);
prefix!(A X 0; B, C, D, E);
prefix!(A X 0; B, C, D, E, F);
prefix!(A X 0, B Y 1; C);
prefix!(A X 0, B Y 1; C, D);
prefix!(A X 0, B Y 1; C, D, E);
prefix!(A X 0, B Y 1; C, D, E, F);
prefix!(A X 0, B Y 1, C Z 2; D);
prefix!(A X 0, B Y 1, C Z 2; D, E);
prefix!(A X 0, B Y 1, C Z 2; D, E, F);
prefix!(A X 0, B Y 1, C Z 2, D W 3; E);
prefix!(A X 0, B Y 1, C Z 2, D W 3; E, F);
prefix!(A X 0, B Y 1, C Z 2, D W 3, E V 4; F);

#[cfg(test)]
mod tests {
    use std::{
        net::{IpAddr, Ipv4Addr, Ipv6Addr},
        time::{Duration, SystemTime},
    };

    use proptest::prelude::*;

    use super::*;

    fn encoded<K, V: KeyFor<K>>(value: &V) -> Vec<u8> {
        let mut bytes = Vec::new();
        value.encode(&mut bytes);
        bytes
    }

    /// Checks that two keys have the order of their bytes, and are decoded as they were.
    fn check<K>(one: &K, other: &K) -> Result<(), TestCaseError>
    where
        K: Key + KeyFor<K> + std::fmt::Debug + PartialOrd,
    {
        let (first, second) = (encoded::<K, K>(one), encoded::<K, K>(other));
        prop_assert_eq!(one.partial_cmp(other), Some(first.cmp(&second)));
        let mut left = &[&first[..], b"rest"].concat()[..];
        prop_assert_eq!(K::decode(&mut left).map(|back| encoded::<K, K>(&back)), Some(first));
        prop_assert_eq!(left, b"rest");
        Ok(())
    }

    type Mixed = (i64, (String, Option<u16>), (Bytes, bool, i8));

    /// Short strings of few characters, so that many are equal, or begin with another one.
    fn mixed() -> impl Strategy<Value = Mixed> {
        let bytes = prop::collection::vec(prop::sample::select(vec![0_u8, 1, 254, 255]), 0..4);
        let text = "[\0\u{1}a]{0,3}";
        let last = (bytes.prop_map(Bytes::from), any::<bool>(), any::<i8>());
        (-2_i64..2, (text, prop::option::of(0_u16..3)), last)
    }

    type Standard = (char, Duration, SystemTime, IpAddr, Ipv4Addr, Ipv6Addr);

    /// Checks that bytes are no key, or the only encoding of their key.
    fn check_canonical<K: Key + KeyFor<K>>(bytes: &[u8]) {
        if let Some(key) = K::decode(&mut &bytes[..]) {
            assert!(bytes.starts_with(&encoded::<K, K>(&key)));
        }
    }

    proptest! {
        #[test]
        fn bytes_have_order_of_reversed_parts(one in mixed(), other in mixed()) {
            let reversed = |(first, second, third): Mixed| (first, Reverse(second), third);
            check(&reversed(one), &reversed(other))?;
        }

        #[test]
        fn bytes_have_order_of_standard_types(one: Standard, other: Standard) {
            check(&one.0, &other.0)?;
            check(&one.1, &other.1)?;
            check(&one.2, &other.2)?;
            check(&one.3, &other.3)?;
            check(&one.4, &other.4)?;
            check(&one.5, &other.5)?;
        }

        #[test]
        fn any_bytes_are_a_standard_key_or_none(
            bytes in prop::collection::vec(prop::sample::select(vec![0, 0, 1, 128, 255]), 0..24),
        ) {
            check_canonical::<char>(&bytes);
            check_canonical::<Duration>(&bytes);
            check_canonical::<SystemTime>(&bytes);
            check_canonical::<IpAddr>(&bytes);
            check_canonical::<Reverse<Option<Bytes>>>(&bytes);
        }

        #[test]
        fn bytes_have_order_of_tuples(one in mixed(), other in mixed()) {
            check(&one, &other)?;
        }

        #[test]
        fn bytes_have_order_of_numbers(
            one: (i128, u128, i16, u32),
            other: (i128, u128, i16, u32),
        ) {
            check(&one, &other)?;
            check(&one.0, &other.0)?;
            check(&one.1, &other.1)?;
        }

        #[test]
        fn bytes_have_order_of_floats(one: f64, other: f64, small: (f32, f32)) {
            // Zeros are equal as numbers, and differ as keys.
            prop_assume!(one != other && small.0 != small.1);
            check(&one, &other)?;
            check(&small.0, &small.1)?;
        }

        #[test]
        fn any_bytes_are_a_key_or_none(bytes: Vec<u8>) {
            if let Some(key) = Mixed::decode(&mut &bytes[..]) {
                let again = encoded::<Mixed, Mixed>(&key);
                prop_assert_eq!(&bytes[..again.len()], &again[..]);
            }
        }
    }

    #[test]
    fn infinities_surround_all_floats() {
        let floats = [f64::NEG_INFINITY, f64::MIN, -1.0, 0.0, 1.0, f64::MAX, f64::INFINITY];
        assert!(floats.map(|float| encoded::<f64, f64>(&float)).is_sorted());
    }
}

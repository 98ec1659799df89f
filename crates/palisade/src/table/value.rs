//! The encoding of typed values.

use palisade_client::{Bytes, Cause};

/// A type whose values can be stored in a [`Table`](crate::Table).
///
/// | type | bytes |
/// | --- | --- |
/// | `String`, `Bytes`, `Vec<u8>`, `[u8; N]`, `()` | the bytes |
/// | integers and floats | big-endian |
/// | `bool`, `char`, `Duration`, `SystemTime`, IP addresses | as for a [`Key`](crate::Key) |
/// | `Option<T>` | `00`, or `01` and the value |
/// | tuples of 2 to 6 | the parts; each but the last follows its length, a big-endian `u32` |
///
/// Types of a program implement it, or `SerdeValue`.
///
/// # Examples
///
/// ```
/// use palisade::{Bytes, StableName, Value};
///
/// struct Point(u8, u8);
///
/// impl StableName for Point {
///     fn stable_name() -> String {
///         "Point".into()
///     }
/// }
///
/// impl Value for Point {
///     fn to_bytes(&self) -> Bytes {
///         vec![self.0, self.1].into()
///     }
///     fn from_bytes(bytes: Bytes) -> Option<Self> {
///         let [x, y] = bytes[..].try_into().ok()?;
///         Some(Self(x, y))
///     }
/// }
///
/// let db = palisade::open_blocking("mem:")?;
/// let places: palisade::Table<String, Point, _> = palisade::Table::open(&db, "places")?;
/// places.put(&"home", &Point(3, 4))?;
/// assert_eq!(places.get(&"home")?.unwrap().1, 4);
/// # Ok::<(), palisade::Error>(())
/// ```
pub trait Value: Sized {
    /// Returns the bytes to store.
    ///
    /// # Panics
    ///
    /// May panic if [`Value::encode_stored`] fails. Tables call that function instead.
    fn to_bytes(&self) -> Bytes;

    /// Reads a value from stored bytes. Returns `None` if they are not a valid value of this
    /// type.
    fn from_bytes(bytes: Bytes) -> Option<Self>;

    /// Returns the bytes to store. Override it if some values can't be encoded.
    ///
    /// # Errors
    ///
    /// The reason why this value can't be stored.
    fn encode_stored(&self) -> Result<Bytes, Cause> {
        Ok(self.to_bytes())
    }

    /// Reads a value from stored bytes. Override it to name the cause of a failure.
    ///
    /// # Errors
    ///
    /// The bytes are not a valid value of this type. By default there is no cause.
    fn decode_stored(bytes: Bytes) -> Result<Self, Option<Cause>> {
        Self::from_bytes(bytes).ok_or(None)
    }
}

/// An owned or borrowed form of a value of type `V`, such as `str` for `String`.
pub trait ValueFor<V> {
    /// Returns the bytes to store.
    fn stored(&self) -> Bytes;

    /// Returns the bytes to store, like [`Value::encode_stored`].
    ///
    /// # Errors
    ///
    /// The reason why this value can't be stored.
    fn try_stored(&self) -> Result<Bytes, Cause> {
        Ok(self.stored())
    }
}

impl<V: Value> ValueFor<V> for V {
    fn stored(&self) -> Bytes {
        self.to_bytes()
    }

    fn try_stored(&self) -> Result<Bytes, Cause> {
        self.encode_stored()
    }
}

impl ValueFor<String> for str {
    fn stored(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_bytes())
    }
}

impl ValueFor<Vec<u8>> for [u8] {
    fn stored(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }
}

impl Value for Bytes {
    fn to_bytes(&self) -> Bytes {
        self.clone()
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        Some(bytes)
    }
}

impl Value for Vec<u8> {
    fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        Some(bytes.into())
    }
}

impl Value for String {
    fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_bytes())
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        Self::from_utf8(bytes.into()).ok()
    }
}

/// An empty value, for tables that store only keys.
impl Value for () {
    fn to_bytes(&self) -> Bytes {
        Bytes::new()
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        bytes.is_empty().then_some(())
    }
}

macro_rules! numbers {
    ($($number:ty),*) => { $(
        impl Value for $number {
            fn to_bytes(&self) -> Bytes {
                Bytes::copy_from_slice(&self.to_be_bytes())
            }

            fn from_bytes(bytes: Bytes) -> Option<Self> {
                bytes[..].try_into().ok().map(Self::from_be_bytes)
            }
        }
    )* };
}

numbers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64);

impl Value for bool {
    fn to_bytes(&self) -> Bytes {
        u8::from(*self).to_bytes()
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        match bytes[..] {
            [0] => Some(false),
            [1] => Some(true),
            _ => None,
        }
    }
}

impl<const N: usize> Value for [u8; N] {
    fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        bytes[..].try_into().ok()
    }
}

impl<V: Value> Value for Option<V> {
    fn to_bytes(&self) -> Bytes {
        self.encode_stored().expect("the value can be encoded")
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        Self::decode_stored(bytes).ok()
    }

    fn encode_stored(&self) -> Result<Bytes, Cause> {
        match self {
            Some(value) => Ok([&[1], &value.encode_stored()?[..]].concat().into()),
            None => Ok(Bytes::from_static(&[0])),
        }
    }

    fn decode_stored(bytes: Bytes) -> Result<Self, Option<Cause>> {
        match bytes[..] {
            [0] => Ok(None),
            [1, ..] => V::decode_stored(bytes.slice(1..)).map(Some),
            _ => Err(None),
        }
    }
}

/// Adds a part of a tuple, after its length.
fn put_part(part: &[u8], bytes: &mut Vec<u8>) -> Result<(), Cause> {
    let length = u32::try_from(part.len()).map_err(|_| Cause::new("a part has 4 GiB or more"))?;
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(part);
    Ok(())
}

/// Removes a part of a tuple from the front.
fn take_part(bytes: &mut Bytes) -> Option<Bytes> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let part = bytes.slice_ref(part);
    *bytes = bytes.slice_ref(rest);
    Some(part)
}

macro_rules! tuple {
    ($($part:ident $at:tt),* ; $last:ident $last_at:tt) => {
        impl<$($part: Value,)* $last: Value> Value for ($($part,)* $last) {
            fn to_bytes(&self) -> Bytes {
                self.encode_stored().expect("the value can be encoded")
            }

            fn from_bytes(bytes: Bytes) -> Option<Self> {
                Self::decode_stored(bytes).ok()
            }

            fn encode_stored(&self) -> Result<Bytes, Cause> {
                let mut bytes = Vec::new();
                $(put_part(&self.$at.encode_stored()?, &mut bytes)?;)*
                bytes.extend_from_slice(&self.$last_at.encode_stored()?);
                Ok(bytes.into())
            }

            fn decode_stored(mut bytes: Bytes) -> Result<Self, Option<Cause>> {
                Ok((
                    $($part::decode_stored(take_part(&mut bytes).ok_or(None)?)?,)*
                    $last::decode_stored(bytes)?,
                ))
            }
        }
    };
}

tuple!(A 0; B 1);
tuple!(A 0, B 1; C 2);
tuple!(A 0, B 1, C 2; D 3);
tuple!(A 0, B 1, C 2, D 3; E 4);
tuple!(A 0, B 1, C 2, D 3, E 4; F 5);

#[cfg(test)]
mod tests {
    use std::{
        net::IpAddr,
        time::{Duration, SystemTime},
    };

    use proptest::prelude::*;

    use super::*;

    type Standard = (char, Duration, SystemTime, IpAddr);
    type Mixed = (String, Option<Option<()>>, (bool, Vec<u8>), [u8; 3], Standard, i16);

    proptest! {
        #[test]
        fn values_are_read_as_written(value: Mixed) {
            prop_assert_eq!(Mixed::from_bytes(value.to_bytes()), Some(value));
        }

        #[test]
        fn damaged_bytes_are_a_value_or_none(value: Mixed, at: prop::sample::Index, byte: u8) {
            let mut bytes = value.to_bytes().to_vec();
            let at = at.index(bytes.len());
            prop_assert_eq!(Mixed::from_bytes(bytes[..at].to_vec().into()), None);
            bytes[at] = byte;
            if let Some(other) = Mixed::from_bytes(bytes.clone().into()) {
                prop_assert_eq!(other.to_bytes(), bytes);
            }
        }
    }
}

//! An encoding in which each field has a tag, so that a record can gain fields.
//!
//! ```text
//! record   tag length bytes   tag length bytes   …      in the order of the tags
//! choice   tag record                                   the tag of the variant, and its fields
//! list     length bytes   length bytes   …
//! option   nothing, or the byte 1 and the value
//! ```
//!
//! Tags and lengths are the integers of keys. The value that a new field has in older records is
//! encoded as no bytes: false, 0, an empty text or list, `None`, and a choice with the tag 0. A
//! record leaves out such a field, and a missing field is read from no bytes. So a record that does
//! not use a new field is the same as before, and one that does is refused by older programs,
//! because they do not know the tag.

use std::collections::BTreeMap;

use palisade_sql_values::integer_encoding::{read_integer, write_integer};

/// The reason why bytes can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Malformed {
    Damaged,
    /// A later release has written them.
    UnknownTag,
}

/// A value with an encoding. Its reader gets exactly its bytes, so it needs no length of its own.
pub(super) trait Tagged: Sized {
    fn write(&self, out: &mut Vec<u8>);
    fn read(bytes: &[u8]) -> Result<Self, Malformed>;
}

fn encoded(value: &impl Tagged) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.write(&mut bytes);
    bytes
}

fn write_sized(bytes: &[u8], out: &mut Vec<u8>) {
    write_integer(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = read_integer(bytes).and_then(|length| usize::try_from(length).ok());
    length.and_then(|length| bytes.split_off(..length)).ok_or(Malformed::Damaged)
}

/// Appends a field of a record, unless its encoding is empty.
pub(super) fn write_field(tag: i64, value: &impl Tagged, out: &mut Vec<u8>) {
    let bytes = encoded(value);
    if !bytes.is_empty() {
        write_integer(tag, out);
        write_sized(&bytes, out);
    }
}

/// Appends the tag of a variant. Only a variant without fields may have the tag 0.
pub(super) fn write_variant(tag: i64, out: &mut Vec<u8>) {
    if tag != 0 {
        write_integer(tag, out);
    }
}

/// The rest of a record or a choice that is being read.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl Fields<'_> {
    pub(super) fn take_variant(&mut self) -> Result<i64, Malformed> {
        if self.0.is_empty() { Ok(0) } else { read_integer(&mut self.0).ok_or(Malformed::Damaged) }
    }

    /// Takes the field with a tag. The tags must be requested in their order.
    pub(super) fn take<T: Tagged>(&mut self, tag: i64) -> Result<T, Malformed> {
        let mut rest = self.0;
        if read_integer(&mut rest) != Some(tag) {
            return T::read(&[]);
        }
        let value = T::read(take_sized(&mut rest)?)?;
        self.0 = rest;
        Ok(value)
    }

    /// Checks that no field is left.
    pub(super) fn finish(self) -> Result<(), Malformed> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed::UnknownTag) }
    }
}

/// Gives each field of a struct its tag. It does not compile if a field is left out.
macro_rules! record {
    ($name:ty { $($tag:literal: $field:ident),* $(,)? }) => {
        const _: () = assert!($crate::catalog::stored::tagged::ascend(&[$($tag),*]));

        impl Tagged for $name {
            fn write(&self, out: &mut Vec<u8>) {
                let Self { $($field),* } = self;
                $(write_field($tag, $field, out);)*
            }

            fn read(bytes: &[u8]) -> Result<Self, Malformed> {
                let mut fields = Fields(bytes);
                let record = Self { $($field: fields.take($tag)?),* };
                fields.finish().map(|()| record)
            }
        }
    };
}

/// Gives each variant of an enum its tag, and each of its fields too. A field of a tuple is written
/// as its number and a name.
macro_rules! choice {
    ($name:ty { $(
        $tag:literal: $variant:ident $({ $($field_tag:literal: $field:tt $binding:ident),* })?
    ),* $(,)? }) => {
        impl Tagged for $name {
            fn write(&self, out: &mut Vec<u8>) {
                match self {$(
                    Self::$variant $({ $($field: $binding),* })? => {
                        write_variant($tag, out);
                        $($(write_field($field_tag, $binding, out);)*)?
                    }
                )*}
            }

            fn read(bytes: &[u8]) -> Result<Self, Malformed> {
                let mut fields = Fields(bytes);
                let choice = match fields.take_variant()? {
                    $($tag => Self::$variant $({ $($field: fields.take($field_tag)?),* })?,)*
                    _ => return Err(Malformed::UnknownTag),
                };
                fields.finish().map(|()| choice)
            }
        }
    };
}

pub(super) use {choice, record};

pub(super) const fn ascend(tags: &[i64]) -> bool {
    match tags {
        [first, rest @ ..] if let [second, ..] = rest => *first < *second && ascend(rest),
        _ => true,
    }
}

/// A number has as few bytes as its sign and its digits need, the highest first.
impl Tagged for i128 {
    fn write(&self, out: &mut Vec<u8>) {
        let unused_bytes = (self.max(&!self).leading_zeros() as usize - 1) / 8;
        if *self != 0 {
            out.extend_from_slice(&self.to_be_bytes()[unused_bytes..]);
        }
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        if bytes.len() > size_of::<Self>() {
            return Err(Malformed::Damaged);
        }
        let sign_bits = if bytes.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
        Ok(bytes.iter().fold(sign_bits, |number, byte| number << 8 | Self::from(*byte)))
    }
}

macro_rules! narrower_integers {
    ($($integer:ty),*) => {$(
        impl Tagged for $integer {
            fn write(&self, out: &mut Vec<u8>) {
                i128::try_from(*self).expect("it is narrower").write(out);
            }

            fn read(bytes: &[u8]) -> Result<Self, Malformed> {
                i128::read(bytes)?.try_into().map_err(|_| Malformed::Damaged)
            }
        }
    )*};
}

narrower_integers!(i32, u32, i64, u64, usize);

impl Tagged for bool {
    fn write(&self, out: &mut Vec<u8>) {
        i128::from(*self).write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Ok(i128::read(bytes)? != 0)
    }
}

impl Tagged for Box<[u8]> {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Ok(bytes.into())
    }
}

impl Tagged for String {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::from_utf8(bytes.to_vec()).map_err(|_| Malformed::Damaged)
    }
}

impl<T: Tagged> Tagged for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        if let Some(value) = self {
            out.push(1);
            value.write(out);
        }
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        match bytes {
            [] => Ok(None),
            [1, value @ ..] => T::read(value).map(Some),
            _ => Err(Malformed::Damaged),
        }
    }
}

impl<T: Tagged> Tagged for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        for element in self {
            write_sized(&encoded(element), out);
        }
    }

    fn read(mut bytes: &[u8]) -> Result<Self, Malformed> {
        let mut list = Self::new();
        while !bytes.is_empty() {
            list.push(T::read(take_sized(&mut bytes)?)?);
        }
        Ok(list)
    }
}

/// A map is a list in which each key is followed by its value.
impl<K: Tagged + Ord, V: Tagged> Tagged for BTreeMap<K, V> {
    fn write(&self, out: &mut Vec<u8>) {
        for (key, value) in self {
            write_sized(&encoded(key), out);
            write_sized(&encoded(value), out);
        }
    }

    fn read(mut bytes: &[u8]) -> Result<Self, Malformed> {
        let mut map = Self::new();
        while !bytes.is_empty() {
            map.insert(K::read(take_sized(&mut bytes)?)?, V::read(take_sized(&mut bytes)?)?);
        }
        Ok(map)
    }
}

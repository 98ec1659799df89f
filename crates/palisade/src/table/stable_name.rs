//! The names under which a table records its types.

use std::{
    cmp::Reverse,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, SystemTime},
};

use palisade_client::Bytes;

/// A key or value type that [`Table::open`](crate::Table::open) can record.
///
/// The name stands for the encoding. Keep it when the Rust type is renamed or moved, and change it
/// when stored bytes get another meaning. The names of the built-in types never change.
///
/// # Examples
///
/// ```
/// use palisade::StableName;
///
/// struct Point(u8, u8);
///
/// impl StableName for Point {
///     fn stable_name() -> String {
///         "Point".into()
///     }
/// }
/// assert_eq!(<(u64, Option<Point>)>::stable_name(), "(u64, Option<Point>)");
/// ```
#[diagnostic::on_unimplemented(
    note = "`Table::open` records a name for each type: implement `StableName` or `SerdeValue`"
)]
pub trait StableName {
    /// Returns the name, which is the same in every build of every program.
    fn stable_name() -> String;
}

macro_rules! named {
    ($($type:ident)*) => { $(named!($type => stringify!($type));)* };
    ($type:ty => $name:expr) => {
        impl StableName for $type {
            fn stable_name() -> String {
                $name.into()
            }
        }
    };
}

named!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 bool char String Bytes);
named!(Duration SystemTime IpAddr Ipv4Addr Ipv6Addr);
named!(() => "()");
// Both types have one encoding, so a program may exchange them.
named!(Vec<u8> => "Bytes");

impl<const N: usize> StableName for [u8; N] {
    fn stable_name() -> String {
        format!("[u8; {N}]")
    }
}

impl<T: StableName> StableName for Option<T> {
    fn stable_name() -> String {
        format!("Option<{}>", T::stable_name())
    }
}

impl<T: StableName> StableName for Reverse<T> {
    fn stable_name() -> String {
        format!("Reverse<{}>", T::stable_name())
    }
}

macro_rules! tuples {
    ($($($part:ident)+),*) => { $(
        impl<$($part: StableName),+> StableName for ($($part,)+) {
            fn stable_name() -> String {
                format!("({})", [$($part::stable_name()),+].join(", "))
            }
        }
    )* };
}

tuples!(A B, A B C, A B C D, A B C D E, A B C D E F);

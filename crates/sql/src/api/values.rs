//! Rust's types as parameters and columns. They travel in the text format.

use palisade_sql_values::types::{Category, Type};

/// A parameter: `bool`, `i16`, `i32`, `i64`, `f32`, `f64`, a string, bytes, or an `Option` of one.
///
/// A number fits each numeric type, and bytes fit `bytea`. A string fits every type, in its text
/// form, such as `2020-01-31` or `{1,2}`. The trait is sealed.
pub trait ToSql: Encode + Sync {}

/// The value of a column: `bool`, `i16`, `i32`, `i64`, `f32`, `f64`, `String`, `Vec<u8>`, or an
/// `Option` of one. They fit the same types as [parameters](ToSql). The trait is sealed.
pub trait FromSql: Decode {}

impl<T: Encode + Sync + ?Sized> ToSql for T {}
impl<T: Decode> FromSql for T {}

pub(super) use sealed::{Decode, Encode, Kind};

mod sealed {
    #[derive(Clone, Copy, Debug)]
    pub enum Kind {
        Boolean,
        Number,
        Bytes,
        Text,
    }

    pub trait Encode {
        /// Returns `None` for NULL.
        fn encode(&self) -> Option<(Kind, String)>;
    }

    pub trait Decode: Sized {
        const KIND: Kind;

        /// Returns `None` if the type has no such value.
        fn decode(text: Option<&str>) -> Option<Self>;
    }
}

impl Kind {
    pub(super) fn fits(self, ty: Type) -> bool {
        match self {
            Self::Boolean => ty == Type::Bool,
            Self::Number => ty.category() == Category::Number,
            Self::Bytes => ty == Type::Bytea,
            Self::Text => true,
        }
    }
}

macro_rules! conversions {
    ($($kind:ident: $($parameter:ty),+ => $encode:expr, $($column:ty),+ => $decode:expr;)+) => {$(
        $(impl Encode for $parameter {
            fn encode(&self) -> Option<(Kind, String)> {
                Some((Kind::$kind, $encode(self)))
            }
        })+

        $(impl Decode for $column {
            const KIND: Kind = Kind::$kind;

            fn decode(text: Option<&str>) -> Option<Self> {
                text.and_then($decode)
            }
        })+
    )+};
}

conversions! {
    Boolean: bool => ToString::to_string, bool => |it| Some(it == "t");
    Number: i16, i32, i64 => ToString::to_string, i16, i32, i64 => |it| it.parse().ok();
    Number: f32, f64 => ToString::to_string, f32, f64 => |text| {
        text.parse().ok().filter(|it: &Self| !it.is_infinite() || text.ends_with("Infinity"))
    };
    Text: str, String => ToString::to_string, String => |it| Some(it.to_owned());
    Bytes: [u8], Vec<u8> => |it| format!("\\x{}", hex::encode(it)),
        Vec<u8> => |it| hex::decode(it.strip_prefix("\\x")?).ok();
}

impl<T: Encode + ?Sized> Encode for &T {
    fn encode(&self) -> Option<(Kind, String)> {
        T::encode(self)
    }
}

impl<T: Encode> Encode for Option<T> {
    fn encode(&self) -> Option<(Kind, String)> {
        self.as_ref()?.encode()
    }
}

impl<T: Decode> Decode for Option<T> {
    const KIND: Kind = T::KIND;

    fn decode(text: Option<&str>) -> Option<Self> {
        text.map_or(Some(None), |_| T::decode(text).map(Some))
    }
}

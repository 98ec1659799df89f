//! The identity of a type. All that it does is in its [declaration](super::Declaration).

/// The number of an object in the catalog.
pub type Oid = u32;

/// The first id of the objects that users create.
pub const FIRST_OID: Oid = 16_384;

/// The last such id. The array of a user's type has no descriptor: its OID lies this far above that
/// of its element.
pub const LAST_OID: Oid = 1 << 30;

macro_rules! types {
    ($($name:ident)*) => {
        /// A type of PostgreSQL. The built-in ones have their names in `pg_type`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Type {
            $(#[doc = concat!("The built-in type `", stringify!($name), "`.")] $name,)*
            /// An array with any number of dimensions.
            Array(Element),
            /// An enum, with the id of its descriptor.
            Enum(Oid),
            /// A composite type or the row of a relation, with the id of its descriptor.
            Composite(Oid),
        }

        impl Type {
            /// The built-in types other than arrays, in the order of their OIDs.
            pub const SCALARS: &[Self] = &[$(Self::$name,)*];

            /// Returns it as the element of an array, unless it is an array.
            pub const fn as_element(self) -> Option<Element> {
                Some(match self {
                    $(Self::$name => Element::Builtin(&Self::$name),)*
                    Self::Array(_) => return None,
                    Self::Enum(id) => Element::Enum(id),
                    Self::Composite(id) => Element::Composite(id),
                })
            }
        }
    };
}

types! {
    Bool Bytea Char Name Int8 Int2 Int2vector Int4 Regproc Text Oid Xid Oidvector Json NodeTree
    Cidr Float4 Float8 Unknown Inet Aclitem Bpchar Varchar Date Time Timestamp Timestamptz Interval
    Timetz Bit Varbit Numeric Regprocedure Regoper Regoperator Regclass Regtype Record Cstring Any
    Anyarray Void Trigger Internal Anyelement Anynonarray Uuid Lsn Anyenum Regconfig Regdictionary
    Jsonb EventTrigger Regnamespace Regrole Regcollation Anycompatible Anycompatiblearray Citext
}

/// The type of an array's elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// One of [`Type::SCALARS`].
    Builtin(&'static Type),
    /// See [`Type::Enum`].
    Enum(Oid),
    /// See [`Type::Composite`].
    Composite(Oid),
}

impl From<Element> for Type {
    fn from(element: Element) -> Self {
        match element {
            Element::Builtin(ty) => *ty,
            Element::Enum(id) => Self::Enum(id),
            Element::Composite(id) => Self::Composite(id),
        }
    }
}

impl Type {
    /// The type `text[]`.
    pub const TEXT_ARRAY: Self = Self::Array(Element::Builtin(&Self::Text));

    /// Returns true for an array, but not for a vector of the catalog.
    pub fn is_array(self) -> bool {
        matches!(self, Self::Array(_))
    }

    /// Returns true for the three sizes of integers.
    pub fn is_integer(self) -> bool {
        matches!(self, Self::Int2 | Self::Int4 | Self::Int8)
    }

    /// Returns true if its values have fields.
    pub fn is_row(self) -> bool {
        matches!(self, Self::Record | Self::Composite(_))
    }

    /// Returns the element of an array, and any other type itself.
    pub fn scalar(self) -> Self {
        if let Self::Array(element) = self { element.into() } else { self }
    }

    /// Returns the id of the descriptor on which it or its element rests.
    pub fn descriptor(self) -> Option<Oid> {
        match self.scalar() {
            Self::Enum(id) | Self::Composite(id) => Some(id),
            _ => None,
        }
    }
}

/// The numbers behind the name of a type, encoded as in `pg_attribute.atttypmod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modifier(pub i32);

impl Modifier {
    /// A type without numbers.
    pub const NONE: Self = Self(-1);

    /// PostgreSQL adds the size of a value's header to the modifiers of strings and of `numeric`.
    const HEADER_BYTES: i32 = 4;

    /// The scale of a `numeric` has 11 bits, with its sign.
    const SCALE_BITS: u32 = 11;

    pub(super) fn of_length(characters: i32) -> Self {
        Self(characters + Self::HEADER_BYTES)
    }

    /// Returns the characters of a string.
    pub fn length(self) -> Option<usize> {
        usize::try_from(self.0.checked_sub(Self::HEADER_BYTES)?).ok()
    }

    pub(super) fn of_digits(precision: i32, scale: i32) -> Self {
        Self::of_length(precision << 16 | scale & ((1 << Self::SCALE_BITS) - 1))
    }

    /// Returns the precision and the scale of a `numeric`.
    pub fn digits(self) -> Option<(i64, i64)> {
        let (bits, unused_bits) = (self.length()? as i64, i64::BITS - Self::SCALE_BITS);
        Some((bits >> 16, bits << unused_bits >> unused_bits))
    }
}

//! What the file of a type declares.

use std::borrow::Cow;

use bytes::TryGetError;

use super::{
    context::{Context, Style},
    data_type::{Modifier, Oid, Type},
    value::Value,
};
use crate::error::{Error, Result, unsupported};

/// The facts and the functions of a type. All arrays share one, and so do all enums.
#[derive(Debug)]
pub struct Declaration {
    /// PostgreSQL's OID, or 0 where the [`Type`] gives it.
    pub(super) oid: Oid,
    /// That of its array, or 0 if it has none.
    pub(super) array_oid: Oid,
    /// Its name in `pg_type`.
    pub name: &'static str,
    /// Its name in the standard, and in messages.
    pub sql_name: &'static str,
    /// Types of one category can have a common type.
    pub category: Category,
    /// True if it wins among the types of its category.
    pub is_preferred: bool,
    /// False if its values can't be sorted or grouped.
    pub is_comparable: bool,
    /// The type of the elements of a vector.
    pub(super) element: Option<Type>,
    /// Its facts in PostgreSQL's storage, which only the catalog shows.
    pub layout: Layout,
    /// PostgreSQL's functions for text input and output, and then for binary input and output.
    /// Drivers recognise types by their names.
    pub routines: &'static [Routine],
    /// What its text depends on.
    pub text_dependency: TextDependency,
    pub(super) parse_text: fn(&str, Type, &dyn Context) -> Result<Value>,
    pub(super) format_text: for<'a> fn(&'a Value, Type, &Style) -> Result<Cow<'a, str>>,
    /// Takes a value from the front of the bytes. The caller refuses those that are left.
    pub(super) parse_binary: fn(&mut &[u8], Type, &dyn Context) -> Result<Value>,
    pub(super) write_binary: fn(&Value, Type, &mut Vec<u8>),
    pub(crate) storage: Storage,
    /// `None` if no numbers may follow its name.
    pub(super) modifier: Option<ModifierRules>,
    /// The casts to it, other than those that any type has to and from strings.
    pub casts: &'static [Cast],
}

impl Declaration {
    /// The usual values of the fields. A declaration that keeps these functions has no input, and
    /// its values are kept as their text.
    pub(super) const USUAL: Self = Self {
        oid: 0,
        array_oid: 0,
        name: "",
        sql_name: "",
        category: Category::User,
        is_preferred: false,
        is_comparable: true,
        element: None,
        layout: Layout::VARIABLE,
        routines: &[],
        text_dependency: TextDependency::None,
        parse_text: |_, ty, _| unsupported(format_args!("this input of type {ty}")),
        format_text: |value, _, _| Ok(value.text().into()),
        parse_binary: |_, ty, _| unsupported(format_args!("binary input of type {ty}")),
        write_binary: |value, _, out| out.extend_from_slice(value.text().as_bytes()),
        storage: Storage::Binary,
        modifier: None,
        casts: &[],
    };
}

/// A group of types that can have a common type. Each value is the letter in `pg_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are those of PostgreSQL's manual")]
pub enum Category {
    Array = b'A',
    Boolean = b'B',
    Composite = b'C',
    Datetime = b'D',
    Enum = b'E',
    Network = b'I',
    Number = b'N',
    Pseudo = b'P',
    String = b'S',
    Timespan = b'T',
    User = b'U',
    BitString = b'V',
    Unknown = b'X',
    Internal = b'Z',
}

/// How PostgreSQL stores a type.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// `pg_type.typlen`: the size of a value, or a negative number if that varies.
    pub bytes: i16,
    /// `pg_type.typalign`.
    pub alignment: char,
    /// `pg_type.typstorage`.
    pub storage: char,
}

impl Layout {
    pub(super) const VARIABLE: Self = Self { bytes: -1, alignment: 'i', storage: 'x' };

    /// Returns `pg_type.typbyval`.
    pub fn is_passed_by_value(self) -> bool {
        (1..=8).contains(&self.bytes)
    }

    pub(super) const fn fixed(bytes: i16, alignment: char) -> Self {
        Self { bytes, alignment, storage: 'p' }
    }
}

/// A function of PostgreSQL that a declaration stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Routine {
    /// Its OID in `pg_proc`.
    pub oid: Oid,
    /// Its name there.
    pub name: &'static str,
}

/// Returns the [routines](Declaration::routines) of a type, from their OIDs and names.
macro_rules! routines {
    ($($oid:literal $name:ident),*) => {
        &[$($crate::types::Routine { oid: $oid, name: stringify!($name) }),*]
    };
}
pub(super) use routines;

/// What the text of a type's values depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextDependency {
    /// Only on the value.
    None,
    /// An input such as `today` depends on the time.
    Clock,
    /// Input and output depend on the session's zone, or on the catalog.
    Session,
}

/// How a row stores a value. This is part of the data format.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Storage {
    /// As its number.
    Integer,
    /// As the rank of its label.
    Rank,
    /// As its text.
    Text,
    /// In its binary format of the protocol.
    Binary,
    /// In another format, or in one that needs fewer checks when it is read.
    Own { write: fn(&Value, &mut Vec<u8>), read: fn(&[u8]) -> Option<Value> },
}

/// The meaning of the numbers behind the name of a type.
#[derive(Clone, Copy, Debug)]
pub(super) struct ModifierRules {
    /// Returns `None` for numbers that are not valid.
    pub(super) parse: fn(&[i32]) -> Result<Option<Modifier>>,
    /// Returns the name of the type in SQL, also for [`Modifier::NONE`].
    pub(super) format: fn(&Declaration, Modifier) -> String,
    /// Pads, cuts or rounds a value that is not NULL.
    pub(super) fit: fn(Value, Type, Modifier, Coercion) -> Result<Value>,
}

/// What the result of a function depends on. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    /// Only on its arguments. It is folded in plans, and can be indexed.
    Immutable,
    /// Also on the session, the transaction or the catalog.
    Stable,
    /// It can differ in each call, or has an effect.
    Volatile,
}

/// Where a cast happens. Each place also allows the casts of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coercion {
    /// In any expression.
    Implicit,
    /// Where a value is stored in a column.
    Assignment,
    /// With `CAST` or `::`.
    Explicit,
}

/// Converts a value that is not NULL to a type.
pub(super) type Convert = fn(&Value, Type, &dyn Context) -> Result<Value>;

/// A row of `pg_cast`. The declaration of its target lists it.
#[derive(Clone, Copy, Debug)]
pub struct Cast {
    /// Its OID in PostgreSQL 15, or 0 if it belongs to an extension.
    pub oid: Oid,
    /// The type of its argument.
    pub from: Type,
    /// The first place that allows it.
    pub coercion: Coercion,
    /// How PostgreSQL does it.
    pub method: CastMethod,
    /// What its result depends on.
    pub volatility: Volatility,
    /// `None` if the value stays as it is.
    pub(super) convert: Option<Convert>,
}

/// `pg_cast.castmethod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CastMethod {
    /// Both types are stored alike.
    Binary,
    /// By a function.
    Function(Routine),
    /// Through the text of the value.
    Text,
}

impl Cast {
    pub(super) const fn new(oid: Oid, from: Type, coercion: Coercion, convert: Convert) -> Self {
        Self { convert: Some(convert), ..Self::relabel(oid, from, coercion) }
    }

    /// Returns a cast that changes only the type.
    pub(super) const fn relabel(oid: Oid, from: Type, coercion: Coercion) -> Self {
        let (method, volatility) = (CastMethod::Binary, Volatility::Immutable);
        Self { oid, from, coercion, method, volatility, convert: None }
    }

    /// Names the function by which PostgreSQL does it.
    pub(super) const fn by(self, oid: Oid, name: &'static str) -> Self {
        Self { method: CastMethod::Function(Routine { oid, name }), ..self }
    }

    pub(super) const fn by_text(self) -> Self {
        Self { method: CastMethod::Text, ..self }
    }

    pub(super) const fn stable(self) -> Self {
        Self { volatility: Volatility::Stable, ..self }
    }
}

pub(super) fn invalid_text(text: &str, ty: Type) -> Error {
    error!(InvalidText, "invalid input syntax for type {ty}: \"{text}\"")
}

pub(super) fn invalid_binary(ty: Type) -> Error {
    error!(InvalidBinary, "incorrect binary data format for type {ty}")
}

impl From<TryGetError> for Error {
    fn from(_: TryGetError) -> Self {
        error!(ProtocolViolation, "insufficient data left in message")
    }
}

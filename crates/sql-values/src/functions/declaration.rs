//! What a line of a table of functions declares.

use std::{cmp::Ordering, rc::Rc};

use super::{
    call::{Call, Position, Values, WindowValue},
    regression::Moments,
};
use crate::{
    collation::Collation,
    error::Result,
    types::{Field, Modifier, Oid, Type, Value, Volatility},
};

/// A row of `pg_proc`, with its body.
#[derive(Clone, Copy, Debug)]
pub struct Function {
    /// PostgreSQL's OID, or 0 for a word of the grammar that is no function there.
    pub oid: Oid,
    /// Its name in `pg_proc`.
    pub name: &'static str,
    /// Its inputs.
    pub parameters: &'static [Parameter],
    /// The type of its result, or of each row of its set.
    pub result: ParameterType,
    /// The fields of that result, if it is a record, or the name of its only column.
    pub columns: &'static [Column],
    /// As PostgreSQL declares it.
    pub volatility: Volatility,
    /// The operator that calls it.
    pub operator: Option<Operator>,
    /// True if it is stable only because the text of some types is. So a call is immutable if the
    /// text of its arguments is.
    pub follows_arguments: bool,
    /// True if it can read any descriptor, so that a plan relies on the whole catalog.
    pub reads_catalog: bool,
    /// True if its result depends on the [rules](Call::rules) for characters beyond ASCII.
    pub classifies_characters: bool,
    /// True if its result depends on the order of strings, and so on their
    /// [collation](Call::collation).
    pub orders_values: bool,
    /// True if no value of a column makes it raise an error, so that a plan may call it for rows
    /// that the statement skips.
    pub never_fails: bool,
    /// True with the attribute `named()`.
    has_argument_names: bool,
    /// True if it is written without parentheses, such as `CURRENT_DATE`.
    pub is_keyword: bool,
    /// True if it lies in `information_schema`, and not in `pg_catalog`.
    pub is_in_information_schema: bool,
    /// The extension that a database needs for it. All functions of one name have the same.
    pub extension: Option<&'static Extension>,
    /// What it does.
    pub body: Body,
}

/// The attributes that may follow the result in a declaration. Each sets the field of its name.
impl Function {
    /// Returns a function without attributes.
    pub const fn new(
        oid: Oid,
        name: &'static str,
        parameters: &'static [Parameter],
        result: ParameterType,
        volatility: Volatility,
        body: Body,
    ) -> Self {
        Self {
            oid,
            name,
            parameters,
            result,
            columns: &[],
            volatility,
            operator: None,
            follows_arguments: false,
            reads_catalog: false,
            classifies_characters: false,
            orders_values: matches!(body, Body::Aggregate(Aggregate::Extreme(_))),
            never_fails: false,
            has_argument_names: false,
            is_keyword: false,
            is_in_information_schema: false,
            extension: None,
            body,
        }
    }

    /// See [`Function::operator`](#structfield.operator).
    pub const fn operator(self, oid: Oid, symbol: &'static str) -> Self {
        Self { operator: Some(Operator { oid, symbol }), ..self }
    }

    /// See [`Function::columns`](#structfield.columns).
    pub const fn columns(self, columns: &'static [Column]) -> Self {
        Self { columns, ..self }
    }

    /// See [`Function::follows_arguments`](#structfield.follows_arguments).
    pub const fn follows_arguments(self) -> Self {
        Self { follows_arguments: true, ..self }
    }

    /// See [`Function::reads_catalog`](#structfield.reads_catalog).
    pub const fn reads_catalog(self) -> Self {
        Self { reads_catalog: true, ..self }
    }

    /// See [`Function::orders_values`](#structfield.orders_values).
    pub const fn orders_values(self) -> Self {
        Self { orders_values: true, ..self }
    }

    /// See [`Function::never_fails`](#structfield.never_fails).
    pub const fn never_fails(self) -> Self {
        Self { never_fails: true, ..self }
    }

    /// See [`Function::has_argument_names`].
    pub const fn named(self) -> Self {
        Self { has_argument_names: true, ..self }
    }

    /// See [`Function::is_keyword`].
    pub const fn keyword(self) -> Self {
        Self { is_keyword: true, ..self }
    }

    /// See [`Function::is_in_information_schema`].
    pub const fn in_information_schema(self) -> Self {
        Self { is_in_information_schema: true, ..self }
    }

    /// See [`Function::extension`].
    pub const fn of_extension(self, extension: &'static Extension) -> Self {
        Self { extension: Some(extension), ..self }
    }
}

impl Function {
    /// Returns the extension in whose schema it lies. That may be the one of a parameter's type.
    pub fn home(&self) -> Option<&'static Extension> {
        self.extension.or_else(|| match self.parameters.first()?.ty {
            ParameterType::Exact(ty) => Extension::of_type(ty),
            _ => None,
        })
    }
}

/// Marks all functions of a table as those that
/// [classify characters](Function::classifies_characters).
pub(super) const fn classifying_characters<const N: usize>(table: &[Function; N]) -> [Function; N] {
    let (mut marked, mut position) = (*table, 0);
    while position < N {
        marked[position].classifies_characters = true;
        position += 1;
    }
    marked
}

/// An extension of PostgreSQL that is built in.
#[derive(Debug)]
pub struct Extension {
    /// The one in `CREATE EXTENSION`.
    pub name: &'static str,
    /// The one that comes with PostgreSQL 15.
    pub version: &'static str,
    /// The one that it has when it is created.
    pub comment: &'static str,
    /// The type that it adds to its schema.
    pub ty: Option<Type>,
}

impl Function {
    /// Returns true if its parameters have PostgreSQL's names, so that a call may use them.
    pub const fn has_argument_names(&self) -> bool {
        self.has_argument_names
    }
}

/// A row of `pg_operator`. Its operands are the parameters of its function.
#[derive(Clone, Copy, Debug)]
pub struct Operator {
    /// PostgreSQL's OID.
    pub oid: Oid,
    /// Its name, such as `<=`.
    pub symbol: &'static str,
}

/// An input of a function.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// Its name in the body and in the manual.
    pub name: &'static str,
    /// For a variadic one, the type of each argument.
    pub ty: ParameterType,
    /// True if it takes all further arguments, and at least one.
    pub is_variadic: bool,
    /// The text of the value that it has if a call leaves it out.
    pub default: Option<&'static str>,
}

/// The type of a parameter or a result.
///
/// In one call, the four types from `AnyElement` on stand for one type of elements, which all
/// arguments must have. The two that are `Compatible` stand for the common type of their arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterType {
    /// This type, or one with an implicit cast to it.
    Exact(Type),
    /// `"any"`: each argument keeps its own type.
    Any,
    /// `anyelement`.
    AnyElement,
    /// `anyarray`, which also takes a vector.
    AnyArray,
    /// `anynonarray`.
    AnyNonArray,
    /// `anyenum`.
    AnyEnum,
    /// `anycompatible`.
    Compatible,
    /// `anycompatiblearray`.
    CompatibleArray,
}

impl ParameterType {
    /// Returns its row of `pg_type`.
    pub fn in_catalog(self) -> Type {
        match self {
            Self::Exact(ty) => ty,
            Self::Any => Type::Any,
            Self::AnyElement => Type::Anyelement,
            Self::AnyArray => Type::Anyarray,
            Self::AnyNonArray => Type::Anynonarray,
            Self::AnyEnum => Type::Anyenum,
            Self::Compatible => Type::Anycompatible,
            Self::CompatibleArray => Type::Anycompatiblearray,
        }
    }
}

/// An output of a function.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    /// Its name in `FROM`.
    pub name: &'static str,
    /// `None` for the type of the elements of the first argument.
    pub ty: Option<Type>,
}

impl Column {
    /// Returns a column whose type is the same in each call.
    pub const fn new(name: &'static str, ty: Type) -> Self {
        Self { name, ty: Some(ty) }
    }

    /// Returns the fields of a result, for a call with these types of arguments.
    pub fn fields(columns: &[Self], arguments: &[Type]) -> Rc<[Field]> {
        let field = |column: &Self| Field {
            name: column.name.to_owned(),
            ty: column.ty.or_else(|| arguments[0].element()).expect("the argument is an array"),
            modifier: Modifier::NONE,
            domain_oid: None,
            collation: Collation::DEFAULT,
        };
        columns.iter().map(field).collect()
    }
}

/// The body of a function that returns one value.
pub type Scalar = fn(&Call<'_>) -> Result<Value>;

/// What a function does.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// It is not called if an argument is NULL, and the result is NULL then.
    Strict(Scalar),
    /// It is called with any arguments.
    CalledOnNull(Scalar),
    /// It returns a set, which is empty if an argument is NULL.
    Set(fn(&Call<'_>) -> Result<Values>),
    /// It returns a set for any arguments.
    SetCalledOnNull(fn(&Call<'_>) -> Result<Values>),
    /// An [`Accumulator`](super::Accumulator) computes it from the rows of a group.
    Aggregate(Aggregate),
    /// It needs `OVER`.
    Window(fn(&Position<'_>) -> Result<WindowValue>),
    /// The executor does it, and remembers its result for a replay.
    Effect(Effect),
    /// PostgreSQL has this signature, and a call fails with `0A000`. It is declared so that such a
    /// call does not reach another signature by a cast.
    Unsupported,
}

impl Body {
    /// Returns true if it returns a set.
    pub fn is_set(self) -> bool {
        matches!(self, Self::Set(_) | Self::SetCalledOnNull(_))
    }

    /// Returns true if an argument that is NULL makes the result NULL or empty, without a call.
    pub fn is_strict(self) -> bool {
        matches!(self, Self::Strict(_) | Self::Set(_) | Self::Effect(_))
    }
}

/// The way in which an aggregate combines its rows. All but `Collect` and `Hypothetical` skip
/// NULLs.
#[derive(Clone, Copy, Debug)]
pub enum Aggregate {
    /// The number of rows.
    Count,
    /// Integers are added in 128 bits.
    Sum,
    /// The sum divided by the count.
    Average,
    /// The value that is `Less` or `Greater` than the others. Of equal values such as `1.0` and
    /// `1.00`, it is the last one.
    Extreme(Ordering),
    /// Combines the result so far with the next value.
    Fold(fn(Value, &Value) -> Value),
    /// Receives the arguments of all rows in one list.
    Collect(Scalar),
    /// Like `Collect`, in the order of `WITHIN GROUP`, whose key is the last argument.
    Ordered(Scalar),
    /// The rank that the arguments would have among the keys of `WITHIN GROUP`.
    Hypothetical(Rank),
    /// Joins strings or bytes, with the second argument between them.
    Join,
    /// The variance or the standard deviation.
    Variance {
        /// True to divide by one less than the count.
        is_sample: bool,
        /// True for the standard deviation.
        takes_root: bool,
    },
    /// A statistic of two floats. It returns `None` where it is not defined.
    Pairs(fn(&Moments) -> Option<f64>),
}

/// The way in which a hypothetical row is ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// One more than the rows before it.
    WithGaps,
    /// One more than the distinct rows before it.
    Dense,
    /// The share of the rows that come before it.
    Percent,
    /// The share of the rows that do not come after it, counting itself.
    Cumulative,
}

/// A function that needs the session, the store or the binder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`effects.rs` has the function for each")]
pub enum Effect {
    Random,
    RandomBytes,
    TimeUuid,
    Uuid,
    Clock,
    StatementTime,
    Sleep,
    SleepFor,
    SleepUntil,
    NextValue,
    CurrentValue,
    LastValue,
    SetValue,
    GetSetting,
    SetSetting,
    ProcessId,
    BlockingSessions,
    IsBlocked,
    CancelSession,
    TerminateSession,
    ClearStatistics,
    ShowExpression,
    ShowIndex,
    ShowConstraint,
    ShowRule,
    ShowView,
    ReservedValue,
    Lock { waits: bool, is_of_session: bool },
    Unlock,
    UnlockAll,
    DatabaseRight,
    DatabaseSize,
    Size { of_own: bool, of_indexes: bool },
}

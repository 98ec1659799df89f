//! The syntax tree. Names are in lower case unless they were quoted.

use std::{fmt, rc::Rc};

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Name {
    pub(crate) database: Option<String>,
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

impl From<&str> for Name {
    fn from(name: &str) -> Self {
        Self { database: None, schema: None, name: name.to_owned() }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(f, "{schema}."))?;
        f.write_str(&self.name)
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct TypeName {
    pub(crate) name: Name,
    pub(crate) modifiers: Vec<i32>,
    pub(crate) is_array: bool,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Expr {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    /// `$1` has the index 0.
    Parameter(usize),
    Default,
    Column(Vec<String>),
    /// `*`, with the parts before it.
    Star(Vec<String>),
    Operator(String, Vec<Expr>),
    Call(Box<Call>),
    Cast(Box<Expr>, Box<TypeName>),
    Form(Form, Vec<Expr>),
    /// `ANY` or `ALL`, over an array or a [`SubqueryKind::Set`].
    Quantified {
        operator: String,
        is_all: bool,
        operands: Box<[Expr; 2]>,
    },
    Subquery(SubqueryKind, Box<Query>),
}

/// An expression with a syntax of its own. Its operands are in the order of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    And,
    Or,
    Not,
    IsNull,
    IsNotNull,
    /// `IS TRUE`, `IS FALSE` or `IS UNKNOWN`.
    Is(Option<bool>),
    IsDistinct,
    Between {
        is_symmetric: bool,
    },
    In,
    /// The last operand is that of `ELSE`.
    Case {
        has_subject: bool,
    },
    Coalesce,
    NullIf,
    Greatest,
    Least,
    Array,
    Row,
    Subscript,
    Slice,
    /// A collation that is the order of bytes.
    Collate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    Scalar,
    Exists,
    Array,
    /// The rows for `IN`, `ANY` or `ALL`.
    Set,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Call {
    pub(crate) name: Name,
    pub(crate) arguments: Vec<Expr>,
    pub(crate) has_star: bool,
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<(Expr, Direction)>,
    pub(crate) filter: Option<Expr>,
}

impl Call {
    pub(crate) fn new(name: Name, arguments: Vec<Expr>) -> Self {
        Self {
            name,
            arguments,
            has_star: false,
            is_distinct: false,
            order: Vec::new(),
            filter: None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Direction {
    pub(crate) is_descending: bool,
    pub(crate) has_nulls_first: bool,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_descending, self.has_nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        })
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct Query {
    pub(crate) with: With,
    pub(crate) body: Body,
    pub(crate) order: Vec<(Expr, Direction)>,
    pub(crate) limit: Option<Expr>,
    pub(crate) offset: Option<Expr>,
    /// The locking clauses, each with the tables after `OF`.
    pub(crate) locks: Vec<(Lock, Vec<String>)>,
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        let (with, order, limit, offset, locks) = Default::default();
        Self { with, body, order, limit, offset, locks }
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct With {
    pub(crate) is_recursive: bool,
    pub(crate) queries: Vec<(Alias, Query)>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    Set { operator: SetOperator, is_all: bool, sides: Box<[Query; 2]> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) is_exclusive: bool,
    pub(crate) policy: WaitPolicy,
}

impl Lock {
    pub(crate) const EXCLUSIVE: Self = Self { is_exclusive: true, policy: WaitPolicy::Wait };
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WaitPolicy {
    #[default]
    Wait,
    SkipLocked,
    NoWait,
}

/// A column of a result, with the name after `AS`.
pub(crate) type Target = (Expr, Option<String>);

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Select {
    pub(crate) is_distinct: bool,
    pub(crate) targets: Vec<Target>,
    pub(crate) from: Vec<FromItem>,
    pub(crate) filter: Option<Expr>,
    pub(crate) groups: Vec<Expr>,
    pub(crate) having: Option<Expr>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Alias {
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct FromItem {
    pub(crate) source: Source,
    pub(crate) alias: Option<Alias>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Source {
    Relation(Name),
    Query { query: Box<Query>, is_lateral: bool },
    Function { call: Expr, has_ordinality: bool },
    Join { kind: JoinKind, sides: Box<[FromItem; 2]>, condition: JoinCondition },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Debug, PartialEq)]
pub(crate) enum JoinCondition {
    On(Expr),
    /// A cross join has no columns.
    Using(Vec<String>),
    Natural,
}

/// An `INSERT`, `UPDATE` or `DELETE`.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) with: With,
    pub(crate) table: Name,
    pub(crate) alias: Option<String>,
    pub(crate) action: Action,
    pub(crate) returning: Vec<Target>,
}

#[derive(Debug)]
pub(crate) enum Action {
    Insert(Box<Insert>),
    /// A delete has no assignments.
    Change {
        assignments: Assignments,
        from: Vec<FromItem>,
        filter: Option<Expr>,
    },
}

pub(crate) type Assignments = Vec<(String, Expr)>;

#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) columns: Vec<String>,
    pub(crate) overrides_identity: bool,
    pub(crate) rows: Query,
    pub(crate) on_conflict: Option<OnConflict>,
}

#[derive(Debug, Default)]
pub(crate) struct OnConflict {
    pub(crate) columns: Vec<String>,
    pub(crate) constraint: Option<String>,
    /// `DO NOTHING` has none.
    pub(crate) assignments: Assignments,
    pub(crate) filter: Option<Expr>,
}

/// Names with optional values.
pub(crate) type Options = Vec<(String, Option<String>)>;

#[derive(Debug)]
pub(crate) enum Statement {
    Query(Box<Query>),
    Write(Box<Write>),
    CopyFrom {
        table: Name,
        columns: Vec<String>,
        options: Options,
    },
    CopyTo(Box<Query>, Options),
    Explain(Box<Statement>),
    Show(String),
    /// With its command tag.
    Ddl(String, Rc<Ddl>),
    Control(&'static str, Control),
}

/// A statement about the session or its transaction.
#[derive(Debug)]
pub(crate) enum Control {
    /// The modes of a transaction are settings.
    Begin(Options),
    End {
        commits: bool,
        is_chained: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// A setting without a value gets its default.
    Set {
        settings: Options,
        is_local: bool,
    },
    ResetAll,
    /// Drops a prepared statement, or all.
    Deallocate(Option<String>),
    /// Closes a portal, or all.
    Close(Option<String>),
    DiscardAll,
    /// An empty text, or `UNLISTEN`.
    Nothing,
}

#[derive(Debug)]
pub(crate) enum Ddl {
    CreateDatabase(String),
    CreateSchema {
        name: String,
        may_exist: bool,
    },
    CreateTable {
        name: Name,
        may_exist: bool,
        columns: Vec<ColumnDefinition>,
        constraints: Vec<Constraint>,
    },
    CreateView {
        name: Name,
        replaces: bool,
        columns: Vec<String>,
        query: String,
    },
    CreateIndex {
        name: Option<String>,
        may_exist: bool,
        table: Name,
        is_unique: bool,
        columns: Vec<(String, Direction)>,
    },
    CreateSequence {
        name: Name,
        may_exist: bool,
        options: SequenceOptions,
    },
    AlterTable {
        name: Name,
        may_be_absent: bool,
        constraints: Vec<Constraint>,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<Name>,
        may_be_absent: bool,
        cascades: bool,
    },
    Truncate {
        tables: Vec<Name>,
        restarts_identity: bool,
    },
    /// `VACUUM`, `ANALYZE` or `OWNER TO`, with the relations that must exist.
    Hint(Vec<Name>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Database,
    Schema,
    Table,
    View,
    Index,
    Sequence,
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Debug)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: String,
    pub(crate) ty: TypeName,
    pub(crate) is_nullable: Option<bool>,
    pub(crate) default: Option<String>,
    pub(crate) identity: Option<(Identity, SequenceOptions)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Identity {
    Always,
    ByDefault,
}

#[derive(Debug)]
pub(crate) struct Constraint {
    pub(crate) name: Option<String>,
    pub(crate) rule: Rule,
}

#[derive(Debug)]
pub(crate) enum Rule {
    Key { is_primary: bool, columns: Vec<String> },
    Check(String),
}

#[derive(Debug, Default)]
pub(crate) struct SequenceOptions {
    pub(crate) ty: Option<TypeName>,
    pub(crate) start: Option<i64>,
    pub(crate) increment: Option<i64>,
    pub(crate) min: Option<i64>,
    pub(crate) max: Option<i64>,
    pub(crate) cache: Option<i64>,
    pub(crate) cycles: bool,
}

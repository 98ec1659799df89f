//! Expressions, queries and whole statements.

use std::rc::Rc;

use palisade_sql_values::collation::Collation;
use palisade_wire::Strength;

use super::{
    ddl::Ddl,
    names::{Direction, Name, Offset, Place, TypeName},
};

#[derive(Debug, PartialEq)]
pub enum Expr {
    Null,
    Bool(bool),
    Number(String),
    String(String, Place),
    /// A bit string with its letter, as in `x1F`.
    Bits(String),
    Member(Member),
    /// The use of an operator that is written as `OPERATOR(schema.=)`.
    InSchema(String, Box<Expr>),
    /// A bound that a slice leaves out.
    OpenBound,
    /// `$1` has the index 0.
    Parameter(usize),
    Default,
    Column(Vec<String>, Place),
    /// `*`, with the parts before it. In `TABLE t`, it has the place of the keyword.
    Star(Vec<String>, Place),
    /// `(row).name`.
    Field(Box<Expr>, String),
    /// `(row).*`.
    Fields(Box<Expr>),
    Operator(String, Box<[Expr]>, Offset),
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
pub enum Form {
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
    /// A subscript for each dimension follows the array.
    Subscript,
    /// A lower and an upper bound for each dimension follow the array.
    Slice,
    Collate(Collation),
    /// A key of `ORDER BY … USING ~<~`, which has the order of bytes in each collation.
    ByteOrder,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubqueryKind {
    Scalar,
    Exists,
    Array,
    /// The rows for `IN`, `ANY` or `ALL`.
    Set,
}

#[derive(Debug, PartialEq)]
pub struct Call {
    pub name: Name,
    pub arguments: Vec<Expr>,
    /// The names of the last arguments, which are written as `name => value`.
    pub argument_names: Vec<String>,
    /// True if `VARIADIC` precedes the last argument.
    pub is_variadic: bool,
    pub has_star: bool,
    pub is_distinct: bool,
    pub order: Vec<(Expr, Direction)>,
    /// True if that order follows `WITHIN GROUP`. Its keys are then the last arguments.
    pub is_within_group: bool,
    pub filter: Option<Expr>,
    pub window: Option<Window>,
}

#[derive(Debug, Default, PartialEq)]
pub struct Window {
    /// The named window that it continues.
    pub base: Option<String>,
    /// True for `OVER name`, which also takes the frame of that window.
    pub is_reference: bool,
    pub partition: Vec<Expr>,
    pub order: Vec<(Expr, Direction)>,
    pub frame: Option<(FrameUnit, [FrameBound; 2])>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnit {
    Rows,
    Groups,
    Range,
}

/// With the offset of `PRECEDING` or `FOLLOWING`.
pub type FrameBound = (Edge, Option<Expr>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edge {
    First,
    Preceding,
    Current,
    Following,
    Last,
}

impl Call {
    pub fn new(name: Name, arguments: Vec<Expr>) -> Self {
        Self {
            name,
            arguments,
            argument_names: Vec::new(),
            is_variadic: false,
            has_star: false,
            is_within_group: false,
            is_distinct: false,
            order: Vec::new(),
            filter: None,
            window: None,
        }
    }
}

#[derive(Debug, PartialEq)]
pub struct Query {
    pub with: With,
    pub body: Body,
    pub order: Vec<(Expr, Direction)>,
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    /// The locking clauses, each with the tables after `OF`.
    pub locks: Vec<(Lock, Vec<String>)>,
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        let (with, order, limit, offset, locks) = Default::default();
        Self { with, body, order, limit, offset, locks }
    }
}

impl Query {
    /// Returns true for a `SELECT *`.
    pub fn selects_all_columns(&self) -> bool {
        let Body::Select(select) = &self.body else { return false };
        matches!(select.targets[..], [(Expr::Star(..), _)])
    }

    /// Removes the `INTO` of its first `SELECT`, and returns that table.
    pub fn take_into(&mut self) -> Option<Name> {
        match &mut self.body {
            Body::Select(select) => select.into.take().map(|name| *name),
            Body::Set { sides, .. } => sides[0].take_into(),
            Body::Values(_) | Body::Write(_) => None,
        }
    }
}

#[derive(Debug, Default, PartialEq)]
pub struct With {
    pub is_recursive: bool,
    pub queries: Vec<NamedQuery>,
}

/// A query of `WITH`.
#[derive(Debug, PartialEq)]
pub struct NamedQuery {
    pub alias: Alias,
    pub query: Query,
    pub is_materialized: bool,
}

#[derive(Debug, PartialEq)]
pub enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    /// Only in `WITH`.
    Write(Box<Write>),
    Set {
        operator: SetOperator,
        is_all: bool,
        sides: Box<[Query; 2]>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    pub strength: Strength,
    pub policy: WaitPolicy,
}

impl Lock {
    /// Returns a lock that waits.
    pub const fn new(strength: Strength) -> Self {
        Self { strength, policy: WaitPolicy::Wait }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitPolicy {
    #[default]
    Wait,
    SkipLocked,
    NoWait,
}

/// A column of a result, with the name after `AS`.
pub type Target = (Expr, Option<String>);

#[derive(Debug, Default, PartialEq)]
pub struct Select {
    pub is_distinct: bool,
    pub distinct_on: Vec<Expr>,
    pub targets: Vec<Target>,
    /// The table of `INTO`. Where that clause is allowed, the parser makes it a [`TableFromQuery`].
    pub into: Option<Box<Name>>,
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub groups: Vec<Expr>,
    /// That of the last token of `GROUP BY`.
    pub end_of_groups: Place,
    pub having: Option<Expr>,
    pub windows: Vec<(String, Rc<Window>)>,
}

#[derive(Debug, PartialEq)]
pub struct Alias {
    pub name: String,
    pub columns: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub struct FromItem {
    pub source: Source,
    pub alias: Option<Alias>,
}

#[derive(Debug, PartialEq)]
pub enum Source {
    Relation(Name),
    Query {
        query: Box<Query>,
        is_lateral: bool,
    },
    Function {
        call: Expr,
        has_ordinality: bool,
    },
    /// A call with a column definition list, as in `json_to_record(j) AS t (a int)`.
    Record {
        call: Expr,
        fields: Vec<FieldDefinition>,
    },
    Join {
        kind: JoinKind,
        sides: Box<[FromItem; 2]>,
        condition: JoinCondition,
    },
}

#[derive(Debug, PartialEq)]
pub struct FieldDefinition {
    pub name: String,
    pub ty: TypeName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Debug, PartialEq)]
pub enum JoinCondition {
    On(Expr),
    /// A cross join has no columns.
    Using(Vec<String>),
    Natural,
}

/// An `INSERT`, `UPDATE` or `DELETE`.
#[derive(Debug, PartialEq)]
pub struct Write {
    pub with: With,
    pub table: Name,
    pub alias: Option<String>,
    pub action: Action,
    pub returning: Vec<Target>,
}

#[derive(Debug, PartialEq)]
pub enum Action {
    Insert(Box<Insert>),
    /// A delete has no assignments.
    Change {
        assignments: Assignments,
        from: Vec<FromItem>,
        filter: Option<Expr>,
    },
}

pub type Assignments = Vec<(Assigned, Expr)>;

/// The value of one column in an assignment such as `(a, b) = (SELECT …)`.
#[derive(Debug, PartialEq)]
pub struct Member {
    /// A subquery, or a row with a `*`.
    pub row: Rc<Expr>,
    pub position: usize,
    /// The number of assigned columns.
    pub count: usize,
}

/// A column that gets a value, or a part of one such as `address.lines[2]`.
#[derive(Debug, PartialEq)]
pub struct Assigned {
    pub column: String,
    pub path: Vec<Step>,
}

/// The way from a value to one of its parts.
#[derive(Debug, PartialEq)]
pub enum Step {
    Field(String),
    /// [`Form::Subscript`] or [`Form::Slice`], with the operands behind the array.
    Subscripts(Form, Vec<Expr>),
}

#[derive(Debug, PartialEq)]
pub struct Insert {
    pub columns: Vec<Assigned>,
    pub overrides_identity: bool,
    pub rows: Query,
    pub on_conflict: Option<OnConflict>,
}

#[derive(Debug, Default, PartialEq)]
pub struct OnConflict {
    /// The keys of an index, and a condition that implies its predicate.
    pub keys: Vec<ConflictKey>,
    pub predicate: Option<Expr>,
    pub constraint: Option<String>,
    /// `DO NOTHING` has none.
    pub assignments: Assignments,
    pub filter: Option<Expr>,
}

#[derive(Debug, PartialEq)]
pub struct ConflictKey {
    pub value: Expr,
    pub collation: Option<Collation>,
    pub operator_class: Option<Name>,
}

/// Names with optional values.
pub type Options = Vec<(String, Option<String>)>;

#[derive(Debug)]
pub enum Statement {
    Query(Box<Query>),
    Write(Box<Write>),
    CopyFrom {
        table: Name,
        columns: Vec<String>,
        options: Vec<CopyOption>,
        filter: Option<Expr>,
    },
    /// With the table, if the statement names it in place of a query.
    CopyTo(Box<Query>, Option<Name>, Vec<CopyOption>),
    Explain(Box<Statement>, ExplainOptions),
    /// Shows a setting, or all.
    Show(Option<String>),
    Prepare {
        name: String,
        types: Vec<TypeName>,
        statement: Rc<Statement>,
    },
    Execute(String, Vec<Expr>),
    Declare {
        name: String,
        options: CursorOptions,
        query: Box<Query>,
    },
    /// `FETCH`, or `MOVE` with false.
    Fetch(String, Movement, bool),
    CreateTableAs(Box<TableFromQuery>),
    /// With its command tag.
    Ddl(String, Rc<Ddl>),
    Control(&'static str, Control),
}

impl Statement {
    /// Returns the name of the prepared statement that it runs.
    pub fn executed_name(&self) -> Option<&str> {
        match self {
            Self::Execute(name, _) => Some(name),
            Self::CreateTableAs(table) => table.source.executed_name(),
            Self::Explain(explained, _) => explained.executed_name(),
            _ => None,
        }
    }
}

/// What `EXPLAIN` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainOptions {
    /// True if the statement runs, and is measured.
    pub analyzes: bool,
    pub has_costs: bool,
    /// True for the time of each operator.
    pub has_timing: bool,
    /// True for the totals of the statement.
    pub has_summary: bool,
    /// True for the columns that each operator passes on.
    pub is_verbose: bool,
    pub is_json: bool,
}

/// `CREATE TABLE AS`, or `SELECT INTO`.
#[derive(Debug)]
pub struct TableFromQuery {
    pub name: Name,
    pub may_exist: bool,
    /// Other names for the first columns.
    pub columns: Vec<String>,
    /// See [`IndexOptions::storage`](super::IndexOptions::storage).
    pub storage: Vec<String>,
    /// A query, or an `EXECUTE`.
    pub source: Statement,
    /// False for `WITH NO DATA`.
    pub has_data: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct CursorOptions {
    pub may_scroll: bool,
    pub is_held: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Movement {
    /// Returns so many rows, backward if it is negative.
    Rows(i64),
    /// These return one row.
    Relative(i64),
    Absolute(i64),
}

/// A statement about the session or its transaction.
#[derive(Debug)]
pub enum Control {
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
    Discard(Discarded),
    /// An empty text, or `UNLISTEN`.
    Nothing,
}

/// The part of a session that `DISCARD` resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discarded {
    All,
    Plans,
    Sequences,
    TemporaryTables,
}

/// An option of `COPY`, with the name that it has in parentheses.
#[derive(Debug)]
pub struct CopyOption {
    pub name: String,
    pub argument: CopyArgument,
}

#[derive(Debug)]
pub enum CopyArgument {
    None,
    Text(String),
    Columns(Vec<String>),
    AllColumns,
}

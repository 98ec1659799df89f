//! The statements that define objects. Their expressions are texts, as they are stored.

use std::fmt;

use palisade_sql_values::{characters::CharacterRules, collation::Collation};

use super::names::{Direction, Name, TypeName};

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a statement has one")]
pub enum Ddl {
    CreateDatabase {
        name: String,
        /// `None` without a locale.
        rules: Option<CharacterRules>,
    },
    AlterDatabase {
        name: String,
        change: DatabaseChange,
    },
    /// The name has the schema of the clause `SCHEMA`.
    CreateExtension {
        name: Name,
        may_exist: bool,
        version: Option<String>,
    },
    CreateSchema {
        name: String,
        may_exist: bool,
        /// The tables, views, indexes and sequences that it creates in the schema.
        elements: Vec<Ddl>,
    },
    CreateTable {
        name: Name,
        may_exist: bool,
        columns: Vec<ColumnSource>,
        constraints: Vec<Constraint>,
        /// See [`IndexOptions::storage`].
        storage: Vec<String>,
    },
    CreateView {
        name: Name,
        replaces: bool,
        columns: Vec<String>,
        query: String,
    },
    CreateIndex(IndexDefinition),
    CreateSequence {
        name: Name,
        may_exist: bool,
        options: SequenceOptions,
    },
    CreateEnum {
        name: Name,
        labels: Vec<String>,
    },
    CreateComposite {
        name: Name,
        fields: Vec<ColumnDefinition>,
    },
    CreateDomain {
        name: Name,
        /// It has the name [`DOMAIN_VALUE`].
        value: Box<ColumnDefinition>,
        constraints: Vec<Constraint>,
    },
    Alter {
        kind: ObjectKind,
        name: Name,
        may_be_absent: bool,
        actions: Vec<Alteration>,
    },
    Comment {
        kind: ObjectKind,
        name: Name,
        part: Option<Part>,
        text: String,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<Name>,
        may_be_absent: bool,
        cascades: bool,
        /// It changes nothing, because dropping an index takes no longer than other DDL.
        is_concurrent: bool,
    },
    Truncate {
        tables: Vec<Name>,
        restarts_identity: bool,
        cascades: bool,
    },
    Lock {
        tables: Vec<Name>,
        is_exclusive: bool,
    },
    Reindex {
        scope: ReindexScope,
        name: Name,
        is_concurrent: bool,
    },
    /// A later transaction of an online build. No text stands for it.
    Build(BuildStep),
    /// `ALL` has no names.
    SetConstraints {
        names: Vec<Name>,
        is_deferred: bool,
    },
    /// Without a name, it gathers the statistics of all tables.
    Analyze(Vec<Name>),
    /// `VACUUM` or `OWNER TO`, with the relations that must exist.
    Hint(Vec<Name>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Database,
    Schema,
    Table,
    View,
    Index,
    Sequence,
    Type,
    Extension,
    Domain,
}

impl ObjectKind {
    /// Returns true for the kinds that the word `TYPE` can name.
    pub fn is_type(self) -> bool {
        matches!(self, Self::Type | Self::Domain)
    }
}

/// The parameter of storage that shards a table or an index by hash.
pub const HASH_BUCKETS: &str = "hash_buckets";

/// The name by which the checks of a domain know its value.
pub const DOMAIN_VALUE: &str = "value";

#[derive(Debug)]
pub enum DatabaseChange {
    /// A setting without a value is reset.
    Set(String, Option<String>),
    ResetAll,
    RefreshVersion,
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// The kind of object whose indexes `REINDEX` rebuilds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReindexScope {
    Index,
    Table,
    Schema,
    Database,
    /// The catalog of a database, which has no indexes.
    System,
}

#[derive(Clone, Debug)]
pub struct BuildStep {
    pub table: u32,
    pub index: u32,
    pub phase: BuildPhase,
    /// The rows that earlier steps have read.
    pub rows: usize,
    /// `Some` if the build is a part of `REINDEX`.
    pub renewal: Option<Renewal>,
}

/// The work that is left of a `REINDEX`.
#[derive(Clone, Debug)]
pub struct Renewal {
    /// The index whose entries the present build replaces.
    pub index: u32,
    /// The indexes that follow, the next one last.
    pub waiting: Vec<u32>,
    /// True to build even the indexes of small tables online.
    pub is_concurrent: bool,
}

#[derive(Clone, Debug)]
pub enum BuildPhase {
    /// Rebuilds an index at once, or begins the build of a copy.
    Renew,
    /// Adds the entries of some rows: the first ones, or those after a key.
    Fill(Option<Vec<u8>>),
    Publish,
    Abandon,
}

/// A part of a table.
#[derive(Debug)]
pub enum Part {
    Column(String),
    Constraint(String),
}

#[derive(Debug)]
pub enum Alteration {
    Rename(String),
    SetSchema(String),
    RenamePart(Part, String),
    Table(TableChange),
    /// A domain changes like a table with the column [`DOMAIN_VALUE`].
    Domain(TableChange),
    /// The fields of a composite type change like the columns of a table.
    Fields(TableChange),
    /// A change of PostgreSQL's storage or statistics, with the column that must exist.
    Hint(Option<String>),
    /// See [`IndexOptions::storage`].
    SetStorage(Vec<String>),
    ResetStorage(Vec<String>),
    Sequence(SequenceOptions),
    /// The neighbour has true if the new label comes after it.
    AddLabel {
        label: String,
        may_exist: bool,
        neighbour: Option<(String, bool)>,
    },
    RenameLabel(String, String),
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a statement has a few")]
pub enum TableChange {
    Drop { part: Part, may_be_absent: bool, cascades: bool },
    AddColumn { column: Box<ColumnDefinition>, may_exist: bool, constraints: Vec<Constraint> },
    Column(String, ColumnChange),
    AddConstraint(Constraint),
    ValidateConstraint(String),
    SetDeferral(String, Deferral),
}

#[derive(Debug)]
pub enum ColumnChange {
    /// With the expression of `USING`.
    Type {
        name: TypeName,
        collation: Option<Collation>,
        using: Option<String>,
    },
    Default(Option<String>),
    Nullable(bool),
    AddIdentity(Identity, SequenceOptions),
    SetIdentity(Option<Identity>, SequenceOptions),
    DropIdentity {
        may_be_absent: bool,
    },
}

/// An entry of `CREATE TABLE` that gives the table columns.
#[derive(Debug)]
pub enum ColumnSource {
    Definition(Box<ColumnDefinition>),
    Like(Like),
}

/// `LIKE`, which copies the columns of another relation.
#[derive(Debug)]
pub struct Like {
    pub relation: Name,
    /// The properties that are copied too.
    pub included: Vec<Property>,
}

/// An option of `INCLUDING` and `EXCLUDING`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    Comments,
    Compression,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
    Statistics,
    Storage,
}

#[derive(Debug)]
pub struct ColumnDefinition {
    pub name: String,
    pub ty: TypeName,
    pub is_nullable: Option<bool>,
    pub value: Option<ColumnValue>,
    pub collation: Option<Collation>,
    pub has_compression: bool,
}

#[derive(Debug)]
pub enum ColumnValue {
    Default(String),
    Generated(String),
    Identity(Identity, Box<SequenceOptions>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Always,
    ByDefault,
}

#[derive(Debug)]
pub struct IndexDefinition {
    pub name: Option<String>,
    pub may_exist: bool,
    pub table: Name,
    pub is_unique: bool,
    pub is_concurrent: bool,
    pub keys: Vec<KeyDefinition>,
    pub options: IndexOptions,
    pub predicate: Option<String>,
}

/// What an index and a key of a table may both state.
#[derive(Debug, Default)]
pub struct IndexOptions {
    /// The columns of `INCLUDE`.
    pub included: Vec<String>,
    /// True for `NULLS NOT DISTINCT`.
    pub has_equal_nulls: bool,
    /// The parameters of `WITH`, each as `name=value`. Only the catalog shows them.
    pub storage: Vec<String>,
    /// Only a key has another than the default.
    pub deferral: Deferral,
}

#[derive(Debug)]
pub struct KeyDefinition {
    pub text: String,
    pub collation: Option<Collation>,
    pub operator_class: Option<Name>,
    pub direction: Direction,
}

#[derive(Debug)]
pub struct Constraint {
    pub name: Option<String>,
    pub rule: Rule,
    /// False for `NOT VALID`.
    pub is_valid: bool,
}

#[derive(Debug)]
pub enum Rule {
    Key { is_primary: bool, columns: Vec<String>, options: IndexOptions },
    Check(String),
    Foreign(Reference),
}

#[derive(Debug)]
pub struct Reference {
    pub columns: Vec<String>,
    pub parent: Name,
    /// Empty for the primary key.
    pub parent_columns: Vec<String>,
    pub options: ReferenceOptions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReferenceOptions {
    pub is_full_match: bool,
    pub on_update: ReferentialAction,
    pub on_delete: ReferentialAction,
    pub deferral: Deferral,
}

/// Each value is its letter in `pg_constraint`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum ReferentialAction {
    #[default]
    NoAction = b'a',
    Restrict = b'r',
    Cascade = b'c',
    SetNull = b'n',
    SetDefault = b'd',
}

impl ReferentialAction {
    pub const ALL: [(&str, Self); 5] = [
        ("no action", Self::NoAction),
        ("restrict", Self::Restrict),
        ("cascade", Self::Cascade),
        ("set null", Self::SetNull),
        ("set default", Self::SetDefault),
    ];
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deferral {
    #[default]
    NotDeferrable,
    InitiallyImmediate,
    InitiallyDeferred,
}

/// Shows the words that differ from the defaults, each after a space.
impl fmt::Display for Deferral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotDeferrable => "",
            Self::InitiallyImmediate => " DEFERRABLE",
            Self::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
        })
    }
}

/// An inner `None` stands for the default: `NO MINVALUE`, a plain `RESTART`, or `OWNED BY NONE`.
#[derive(Debug, Default)]
pub struct SequenceOptions {
    pub name: Option<Name>,
    pub ty: Option<TypeName>,
    pub start: Option<i64>,
    pub increment: Option<i64>,
    pub cache: Option<i64>,
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub restart: Option<Option<i64>>,
    pub cycles: Option<bool>,
    pub owner: Option<Option<(Name, String)>>,
}

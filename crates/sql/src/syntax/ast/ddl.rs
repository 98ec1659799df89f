//! The statements that define objects. Their expressions are texts, as they are stored.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::names::{Direction, Name, TypeName};

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a statement has one")]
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
    /// A later transaction of an online build. No text stands for it.
    Build(BuildStep),
    /// `ALL` has no names.
    SetConstraints {
        names: Vec<Name>,
        is_deferred: bool,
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
    Type,
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct BuildStep {
    pub(crate) table: u32,
    pub(crate) index: u32,
    pub(crate) phase: BuildPhase,
    /// The rows that earlier steps have read.
    pub(crate) rows: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum BuildPhase {
    /// Adds the entries of some rows: the first ones, or those after a key.
    Fill(Option<Vec<u8>>),
    Publish,
    Abandon,
}

/// A part of a table.
#[derive(Debug)]
pub(crate) enum Part {
    Column(String),
    Constraint(String),
}

#[derive(Debug)]
pub(crate) enum Alteration {
    Rename(String),
    SetSchema(String),
    RenamePart(Part, String),
    Table(TableChange),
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
pub(crate) enum TableChange {
    Drop { part: Part, may_be_absent: bool, cascades: bool },
    AddColumn { column: Box<ColumnDefinition>, may_exist: bool, constraints: Vec<Constraint> },
    Column(String, ColumnChange),
    AddConstraint(Constraint),
    ValidateConstraint(String),
    SetDeferral(String, Deferral),
}

#[derive(Debug)]
pub(crate) enum ColumnChange {
    /// With the expression of `USING`.
    Type {
        name: TypeName,
        collation: Option<u32>,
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

#[derive(Debug)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: String,
    pub(crate) ty: TypeName,
    pub(crate) is_nullable: Option<bool>,
    pub(crate) value: Option<ColumnValue>,
    pub(crate) collation: Option<u32>,
}

#[derive(Debug)]
pub(crate) enum ColumnValue {
    Default(String),
    Generated(String),
    Identity(Identity, Box<SequenceOptions>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Identity {
    Always,
    ByDefault,
}

#[derive(Debug)]
pub(crate) struct IndexDefinition {
    pub(crate) name: Option<String>,
    pub(crate) may_exist: bool,
    pub(crate) table: Name,
    pub(crate) is_unique: bool,
    pub(crate) is_concurrent: bool,
    pub(crate) keys: Vec<KeyDefinition>,
    pub(crate) predicate: Option<String>,
}

#[derive(Debug)]
pub(crate) struct KeyDefinition {
    pub(crate) text: String,
    pub(crate) operator_class: Option<String>,
    pub(crate) direction: Direction,
}

#[derive(Debug)]
pub(crate) struct Constraint {
    pub(crate) name: Option<String>,
    pub(crate) rule: Rule,
    /// False for `NOT VALID`.
    pub(crate) is_valid: bool,
}

#[derive(Debug)]
pub(crate) enum Rule {
    Key { is_primary: bool, columns: Vec<String> },
    Check(String),
    Foreign(Reference),
}

#[derive(Debug)]
pub(crate) struct Reference {
    pub(crate) columns: Vec<String>,
    pub(crate) parent: Name,
    /// Empty for the primary key.
    pub(crate) parent_columns: Vec<String>,
    pub(crate) options: ReferenceOptions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReferenceOptions {
    pub(crate) is_full_match: bool,
    pub(crate) on_update: ReferentialAction,
    pub(crate) on_delete: ReferentialAction,
    pub(crate) deferral: Deferral,
}

/// Each value is its letter in `pg_constraint`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub(crate) enum ReferentialAction {
    #[default]
    NoAction = b'a',
    Restrict = b'r',
    Cascade = b'c',
    SetNull = b'n',
    SetDefault = b'd',
}

impl ReferentialAction {
    pub(crate) const ALL: [(&str, Self); 5] = [
        ("no action", Self::NoAction),
        ("restrict", Self::Restrict),
        ("cascade", Self::Cascade),
        ("set null", Self::SetNull),
        ("set default", Self::SetDefault),
    ];
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Deferral {
    #[default]
    NotDeferrable,
    InitiallyImmediate,
    InitiallyDeferred,
}

/// An inner `None` stands for the default: `NO MINVALUE`, a plain `RESTART`, or `OWNED BY NONE`.
#[derive(Debug, Default)]
pub(crate) struct SequenceOptions {
    pub(crate) name: Option<Name>,
    pub(crate) ty: Option<TypeName>,
    pub(crate) start: Option<i64>,
    pub(crate) increment: Option<i64>,
    pub(crate) cache: Option<i64>,
    pub(crate) min: Option<Option<i64>>,
    pub(crate) max: Option<Option<i64>>,
    pub(crate) restart: Option<Option<i64>>,
    pub(crate) cycles: Option<bool>,
    pub(crate) owner: Option<Option<(Name, String)>>,
}

/// The collations with their OIDs. All are the order of bytes.
pub(crate) const COLLATIONS: [(&str, u32); 4] =
    [("default", 100), ("C", 950), ("POSIX", 951), ("ucs_basic", 12340)];

//! What a running statement keeps, so that it computes or reads it only once.

use std::{collections::BTreeMap, rc::Rc};

use bytes::Bytes;
use hashbrown::HashMap;
use palisade_sql_plan::{
    catalog::Oid,
    system::{CatalogKey, Sessions},
};
use palisade_sql_values::types::{Row, Value};

use super::buffers::{JoinTable, Spool};
use crate::store::{Cursor, Pair};

#[derive(Default)]
pub(super) struct Caches {
    /// The values of the subqueries that are not correlated, and the sorted lists.
    pub(super) subqueries: BTreeMap<usize, Value>,
    pub(super) ctes: BTreeMap<usize, Rc<Spool>>,
    pub(super) system: BTreeMap<CatalogRows, Rc<Vec<Row>>>,
    pub(super) sessions: Option<Rc<Sessions>>,
    /// These two are by the ids of their operators.
    pub(super) prefetched: BTreeMap<usize, Prefetched>,
    pub(super) kept: BTreeMap<usize, Kept>,
}

/// The rows of a [`HashLookup`](palisade_sql_plan::physical::HashLookup).
#[derive(Clone)]
pub(super) enum Kept {
    /// It has run once, without keeping them.
    NotYet,
    Table(Rc<JoinTable>),
    /// They are too large, or one has raised an error.
    Never,
}

/// Names some rows of a table of the catalog.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CatalogRows {
    pub(super) table: Oid,
    pub(super) has_statistics: bool,
    /// `None` for all rows.
    pub(super) key: Option<CatalogKey>,
}

/// What has been read ahead for one scan.
#[derive(Default)]
pub(super) struct Prefetched {
    /// By the keys in its index.
    pub(super) rows: HashMap<Bytes, Option<Pair>>,
    pub(super) spans: HashMap<Cursor, SpanStart>,
}

/// The first rows of a span, and the rest of it.
#[derive(Clone)]
pub(super) struct SpanStart {
    pub(super) rows: Vec<Pair>,
    pub(super) rest: Cursor,
}

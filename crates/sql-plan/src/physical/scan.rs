//! The ways to read a table.

use std::rc::Rc;

use palisade_sql_values::{error::Result, types::Value};
use palisade_wire::Strength;

use crate::{
    catalog::{Buckets, Index, ROWS, rows::Table},
    expr::{Expr, Slot},
    logical::TableScan,
    syntax::ast::Lock,
};

#[derive(Clone, Debug)]
pub struct Scan {
    pub source: Rc<TableScan>,
    pub access: Access,
    /// True if the entries of the index have all wanted columns, so that no row is read.
    pub is_index_only: bool,
    /// The entries that a run probably needs, if its reader stops early.
    pub wanted_rows: Option<usize>,
    /// For each of [its slots](TableScan::all_slots), whether anything reads it.
    pub is_wanted: Vec<bool>,
}

/// The keys that may have the wanted rows. A filter above the scan checks the conditions.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The position among the indexes of the table, or `None` for all rows.
    pub index: Option<usize>,
    /// The parts of the index. They may overlap.
    pub spans: Vec<Span>,
    pub is_backward: bool,
    /// True if its spans lie in several buckets, and its reader needs the order of the index.
    pub is_merged: bool,
    /// The conditions from which the spans stem.
    pub(crate) conditions: Vec<Expr>,
}

/// The entries of an index that fit some conditions.
#[derive(Clone, Debug, Default)]
pub struct Span {
    /// The values of the first columns. At most one column has a list.
    pub equal: Vec<KeyValues>,
    pub next: Restriction,
}

/// The value of a column, or an array with its values.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyValues {
    pub value: Expr,
    pub is_list: bool,
}

/// The values of the column that follows the equal ones.
#[derive(Clone, Debug, Default)]
pub enum Restriction {
    #[default]
    None,
    Null,
    /// The least and the greatest value.
    Between(Box<[Option<Bound>; 2]>),
    /// The texts that begin like this pattern.
    Like(Box<Expr>),
}

#[derive(Clone, Debug)]
pub struct Bound {
    pub value: Expr,
    pub is_included: bool,
}

impl Span {
    pub(crate) fn list(&self) -> Option<&Expr> {
        self.equal.iter().find(|values| values.is_list).map(|values| &values.value)
    }

    /// Returns true if it has the whole index.
    pub fn is_unbounded(&self) -> bool {
        self.equal.is_empty() && matches!(self.next, Restriction::None)
    }

    /// Returns true if it has all columns of its index, which give the bucket of an entry.
    pub fn names_buckets(&self, index: &Index) -> bool {
        self.equal.len() == index.keys.len()
    }

    fn values(&self) -> impl Iterator<Item = &Expr> {
        let (bounds, pattern) = match &self.next {
            Restriction::Between(bounds) => (&bounds[..], None),
            Restriction::Like(pattern) => (&[][..], Some(&**pattern)),
            Restriction::None | Restriction::Null => (&[][..], None),
        };
        let bounds = bounds.iter().flatten().map(|bound| &bound.value);
        self.equal.iter().map(|values| &values.value).chain(bounds).chain(pattern)
    }
}

impl Access {
    /// Returns the expressions in its keys.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Expr> {
        self.spans.iter().flat_map(Span::values)
    }

    /// Returns true if each span has at most one entry, whose key is known.
    pub(crate) fn names_keys(&self, table: &Table) -> bool {
        self.index.map(|position| &table.object.indexes[position]).is_some_and(|index| {
            index.has_unique_entries()
                && self.spans.iter().all(|span| span.equal.len() == index.keys.len())
        })
    }

    /// Returns true if the order of the index needs a merge of buckets.
    pub(crate) fn needs_merge(&self, table: &Table) -> bool {
        self.index.map(|position| &table.object.indexes[position]).is_some_and(|index| {
            let has_one_bucket = matches!(
                &self.spans[..], [span] if span.list().is_none() && span.names_buckets(index)
            );
            table.object.buckets_of(index).is_some() && !has_one_bucket
        })
    }

    pub(crate) fn names_one_key(&self, table: &Table) -> bool {
        matches!(&self.spans[..], [span] if span.list().is_none()) && self.names_keys(table)
    }
}

impl Scan {
    pub fn table(&self) -> &Table {
        &self.source.table
    }

    pub fn lock(&self) -> Option<Lock> {
        self.source.lock
    }

    pub fn index(&self) -> Option<&Index> {
        self.access.index.map(|position| &self.table().object.indexes[position])
    }

    /// Returns the buckets of the keys that it reads first.
    pub fn buckets(&self) -> Option<Buckets> {
        let table = &self.table().object;
        self.index().map_or(table.buckets, |index| table.buckets_of(index))
    }

    /// Returns the length of the part of those keys that precedes their columns.
    pub fn prefix_bytes(&self) -> usize {
        let index_number = self.index().map_or(ROWS, |index| index.number);
        self.table().prefix(index_number).len() + usize::from(self.buckets().is_some())
    }

    /// Returns true if it looks up a row for each entry of its index.
    pub fn follows_entries(&self) -> bool {
        !self.is_index_only && self.index().is_some_and(|index| !index.holds_rows())
    }

    /// Sets the wanted columns of `row`, and may set others. Fails with `XX001` for damaged bytes.
    pub fn decode(&self, key: &[u8], value: &[u8], row: &mut [Value]) -> Result<()> {
        match self.index().filter(|_| self.is_index_only) {
            Some(index) => self.table().decode_entry(index, (key, value), row),
            None => self.table().decode((key, value), |position| self.is_wanted[position], row),
        }
    }

    pub fn is_by_key(&self) -> bool {
        self.access.names_keys(self.table())
    }

    pub fn is_by_one_key(&self) -> bool {
        self.access.names_one_key(self.table())
    }

    /// Returns the strength of its locks, if its transaction locks what it reads.
    pub fn strength(&self) -> Strength {
        self.lock().unwrap_or_default().strength
    }

    /// Returns the expressions in its keys.
    pub fn values(&self) -> impl Iterator<Item = &Expr> {
        self.access.values()
    }

    pub fn depends_on(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.values().any(|value| value.uses(&is_meant))
    }
}

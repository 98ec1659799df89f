//! The expressions of a table. Their slots are the positions of its columns.

use bytes::Bytes;
use palisade_sql_values::{
    error::Result,
    functions::Body,
    types::{Row, Value},
};
use palisade_wire::MAX_KEY_BYTES;

use super::{
    evaluation::Evaluation,
    tree::{Expr, Kind},
};
use crate::{
    catalog::{Namespace, rows::Table},
    syntax::ast::Form,
};

/// A table that a statement writes. Its checks and indexes are in the order of its descriptor.
#[derive(Debug)]
pub struct Target {
    pub table: Table,
    pub generated: Vec<(usize, Expr)>,
    pub checks: Vec<Expr>,
    pub indexes: Vec<BoundIndex>,
}

/// Its expressions are immutable.
#[derive(Clone, Debug)]
pub struct BoundIndex {
    pub keys: Vec<Expr>,
    pub predicate: Vec<Expr>,
    /// True if the session's style gives its expressions other values than its entries have.
    pub(crate) is_of_other_style: bool,
}

impl Table {
    /// Returns the key of a row, from expressions for the values of its primary key. Returns `None`
    /// if no row can have that key, or if a value is not [known](Evaluation::in_advance).
    pub(crate) fn key_in_advance<'a>(
        &self,
        values: impl IntoIterator<Item = &'a Expr>,
        evaluation: &Evaluation<'_>,
    ) -> Option<Bytes> {
        let value_of = |expr: &Expr| {
            let value = expr.is_invariant().then(|| evaluation.in_advance(expr));
            value.flatten().filter(|value| !value.is_null())
        };
        let values = values.into_iter().map(value_of).collect::<Option<Row>>()?;
        let (key, _) = self.entry(self.object.clustered_index()?, &values, &[]);
        (key.len() < MAX_KEY_BYTES).then_some(key)
    }
}

impl Target {
    /// Returns true if an index, a generated column or a foreign key uses a column. The keys that
    /// other tables refer to have indexes.
    pub(crate) fn relies_on(&self, position: usize) -> bool {
        self.indexes.iter().any(|index| index.uses(position))
            || self.generated.iter().any(|(_, value)| value.uses(|slot| slot == position))
            || self.table.object.foreign_keys.iter().any(|key| key.columns.contains(&position))
    }

    /// Computes the generated columns of a row, which must not depend on the session's style.
    pub fn generate(&self, row: &mut [Value], namespace: &Namespace) -> Result<()> {
        for (position, value) in &self.generated {
            let namespace = namespace.with_default_formats();
            let evaluation = Evaluation { slots: row, ..Evaluation::without_inputs(&namespace) };
            row[*position] = evaluation.immediate(value)?;
        }
        Ok(())
    }

    /// Returns the values of a row in an index, unless it fails the predicate.
    pub fn indexed(
        &self,
        index: usize,
        row: &[Value],
        namespace: &Namespace,
    ) -> Result<Option<Row>> {
        // An entry must not depend on the session, although a cast to text counts as immutable.
        let namespace = namespace.with_default_formats();
        let evaluation = Evaluation { slots: row, ..Evaluation::without_inputs(&namespace) };
        for condition in &self.indexes[index].predicate {
            if !evaluation.immediate(condition)?.is_true() {
                return Ok(None);
            }
        }
        self.indexes[index].keys.iter().map(|it| evaluation.immediate(it).map(Some)).collect()
    }

    /// Returns the key of a row in an index, and true if no other row may have that key.
    pub fn entry(
        &self,
        index: usize,
        (row_key, row): (&[u8], &[Value]),
        namespace: &Namespace,
    ) -> Result<Option<(Bytes, bool)>> {
        let values = self.indexed(index, row, namespace)?;
        Ok(values
            .map(|values| self.table.entry(&self.table.object.indexes[index], &values, row_key)))
    }
}

impl BoundIndex {
    pub(crate) fn uses(&self, position: usize) -> bool {
        self.keys.iter().chain(&self.predicate).any(|expr| expr.uses(|slot| slot == position))
    }

    pub(crate) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.keys.iter_mut().chain(&mut self.predicate)
    }

    /// Returns true if the index has all rows for which the conditions hold.
    pub fn covers(&self, conditions: &[&Expr]) -> bool {
        self.predicate.iter().all(|needed| conditions.iter().any(|it| implies(it, needed)))
    }
}

fn implies(condition: &Expr, needed: &Expr) -> bool {
    let is_strict =
        matches!(&condition.kind, Kind::Call(it) if matches!(it.function.body, Body::Strict(_)));
    condition == needed
        || match needed.kind {
            Kind::Form(Form::IsNotNull) => {
                is_strict && condition.operands.contains(&needed.operands[0])
            }
            Kind::Form(Form::Or) => needed.operands.iter().any(|it| implies(condition, it)),
            _ => false,
        }
}

//! `CREATE TABLE AS` and `SELECT INTO`.
//!
//! The rows are written like those of `INSERT … SELECT`, within the limits of one transaction.
//! Their number is in the command tag, which a replay must repeat.

use palisade_sql_plan::{
    binder::{Prepared, bind_filling},
    catalog::{Body, Column, Object, Oid},
    syntax::ast::{Statement, TableFromQuery},
};
use palisade_sql_values::{error::Result, types::Type};

use super::{columns::check_columns, definer::Definer, storage::buckets_in};
use crate::{
    executor::{Execution, Inputs},
    planning::Plans,
};

/// What the session knows about the query of the statement.
pub(crate) struct Query<'a> {
    /// The columns of its result.
    pub(crate) columns: &'a [Column],
    /// The statement that `AS EXECUTE` names.
    pub(crate) executed: Option<&'a Prepared>,
    /// The types of its parameters.
    pub(crate) types: &'a [Type],
    pub(crate) inputs: &'a Inputs,
}

impl Definer<'_, '_> {
    /// Returns the number of rows for the tag `SELECT`, or `None` for the tag `CREATE TABLE AS`.
    pub(crate) async fn create_table_as(
        &mut self,
        syntax: &TableFromQuery,
        query: Query<'_>,
    ) -> Result<Option<u64>> {
        let Some(schema) = self.schema_for(&syntax.name, syntax.may_exist)? else {
            return Ok(None);
        };
        if syntax.columns.len() > query.columns.len() {
            fail!(Syntax, "too many column names were specified");
        }
        let mut columns = query.columns.to_vec();
        for (column, name) in columns.iter_mut().zip(&syntax.columns) {
            column.name.clone_from(name);
        }
        check_columns(&columns)?;
        for column in &columns {
            self.check_column_name(&column.name)?;
            self.check_storable(column.ty)?;
        }
        let (storage, buckets) =
            (self.kept_storage(&syntax.storage)?, buckets_in(&syntax.storage)?);
        let id = self.new_id().await?;
        let table = Object {
            columns,
            storage,
            buckets,
            ..Object::new(id, schema, &syntax.name.name, Body::Table)
        };
        self.transaction.put_object(table).await?;
        if !syntax.has_data {
            // PostgreSQL reports `SELECT 0` only for `AS EXECUTE`.
            return Ok(query.executed.map(|_| 0));
        }
        self.insert_rows(id, &syntax.source, query).await.map(Some)
    }

    async fn insert_rows(&mut self, id: Oid, source: &Statement, query: Query<'_>) -> Result<u64> {
        let (catalog, table) = (self.transaction.catalog.clone(), self.object(id));
        let plan = bind_filling(source, query.executed, query.types, self.outer, catalog, &table)?;
        let plan =
            Plans::of_one_run(plan, self.outer, self.transaction, &query.inputs.parameters).await?;
        let inputs = query.inputs.clone();
        let execution =
            Execution::new(&plan, self.outer, self.transaction, self.effects.nested(), inputs);
        Ok(execution.modify().await?.count)
    }
}

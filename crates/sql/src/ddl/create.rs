//! New schemas, tables and views.

use palisade_sql_plan::{
    binder::define_view,
    catalog::{Body, Column, Item, Object},
    syntax::ast::{ColumnDefinition, Constraint, Name, ObjectKind},
};
use palisade_sql_values::error::{Result, unsupported};

use super::{columns::check_columns, definer::Definer};

impl Definer<'_, '_> {
    pub(super) async fn create_schema(&mut self, name: &str, may_exist: bool) -> Result<()> {
        if !self.is_free(0, name, may_exist)? {
            return Ok(());
        }
        let schema = Object::new(self.new_id().await?, 0, name, Body::Schema);
        self.transaction.put_object(schema).await
    }

    pub(super) async fn create_table(
        &mut self,
        name: &Name,
        may_exist: bool,
        definitions: &[ColumnDefinition],
        constraints: &[Constraint],
    ) -> Result<()> {
        let Some(schema) = self.schema_for(name, may_exist)? else { return Ok(()) };
        let mut table = Object::new(self.new_id().await?, schema, &name.name, Body::Table);
        table.columns = definitions.iter().map(|it| self.new_column(it)).collect::<Result<_>>()?;
        check_columns(&table.columns)?;
        let id = table.id;
        self.transaction.put_object(table).await?;
        for (at, definition) in definitions.iter().enumerate() {
            self.define_value(id, at, definition).await?;
        }
        self.add_constraints(id, constraints, false).await
    }

    pub(super) async fn create_view(
        &mut self,
        name: &Name,
        replaces: bool,
        names: &[String],
        query: &str,
    ) -> Result<()> {
        let (schema, (definition, mut columns)) =
            (self.schema_of(name)?, define_view(self.outer, query)?);
        if names.len() > columns.len() {
            fail!(Syntax, "CREATE VIEW specifies more column names than columns");
        }
        columns.iter_mut().zip(names).for_each(|(column, name)| column.name.clone_from(name));
        check_columns(&columns)?;
        let catalog = &self.outer.catalog;
        let id = match catalog.find(schema, &name.name).filter(|_| replaces) {
            Some(id) => {
                let old = self.outer.object(id, ObjectKind::View)?;
                let is_kept = |(old, new): (&Column, &Column)| {
                    (&old.name, old.ty, old.modifier) == (&new.name, new.ty, new.modifier)
                };
                if columns.len() < old.columns.len()
                    || !old.columns.iter().zip(&columns).all(is_kept)
                {
                    fail!(InvalidTableDefinition, "cannot drop or change columns of a view");
                }
                let users = catalog.with_dependents(&[Item::Object(id)], true);
                if definition.relations.iter().any(|it| users.contains(&Item::Object(it.id))) {
                    return unsupported("a view that uses itself");
                }
                id
            }
            None => {
                self.is_free(schema, &name.name, false)?;
                self.new_id().await?
            }
        };
        self.transaction
            .put_object(Object {
                columns,
                comments: catalog.get(id).map(|it| it.comments.clone()).unwrap_or_default(),
                ..Object::new(id, schema, &name.name, Body::View(definition))
            })
            .await
    }
}

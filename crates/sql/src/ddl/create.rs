//! New tables and views.

use palisade_sql_plan::{
    binder::define_view,
    catalog::{Body, Column, Item, Object},
    syntax::ast::{ColumnSource, Constraint, Name, ObjectKind, Rule},
};
use palisade_sql_values::error::{Result, unsupported};

use super::{
    columns::{check_column_count, check_columns},
    definer::Definer,
    storage::buckets_in,
};

impl Definer<'_, '_> {
    pub(super) async fn create_table(
        &mut self,
        name: &Name,
        may_exist: bool,
        sources: &[ColumnSource],
        constraints: &[Constraint],
        storage: &[String],
    ) -> Result<()> {
        let Some(schema) = self.schema_for(name, may_exist)? else { return Ok(()) };
        let mut table = Object::new(self.new_id().await?, schema, &name.name, Body::Table);
        let (mut definitions, mut originals) = (Vec::new(), Vec::new());
        for source in sources {
            match source {
                ColumnSource::Definition(definition) => {
                    definitions.push((table.columns.len(), definition));
                    table.columns.push(self.new_column(definition)?);
                }
                ColumnSource::Like(like) => {
                    let original = self.original(like)?;
                    table.columns.extend(original.columns());
                    check_column_count(table.columns.len())?;
                    originals.push(original);
                }
            }
        }
        check_columns(&table.columns)?;
        table.columns.iter().try_for_each(|column| self.check_column_name(&column.name))?;
        (table.storage, table.buckets) = (self.kept_storage(storage)?, buckets_in(storage)?);
        let id = table.id;
        self.transaction.put_object(table).await?;
        for (position, definition) in definitions {
            self.define_value(id, position, definition).await?;
        }
        // A foreign key may refer to a key that `LIKE` copies.
        let is_foreign = |constraint: &&Constraint| matches!(constraint.rule, Rule::Foreign(_));
        let (foreign_keys, others): (Vec<_>, Vec<_>) = constraints.iter().partition(is_foreign);
        self.add_constraints(id, others, false).await?;
        for original in &originals {
            self.copy_properties(id, original).await?;
        }
        self.add_constraints(id, foreign_keys, false).await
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
                    old.name == new.name && old.data_type() == new.data_type()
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

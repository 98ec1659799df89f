//! Composite types.
//!
//! No change of a type rewrites a row, because a stored value has the position of each field.

use palisade_sql_plan::{
    catalog::{Body, Index, Object, Oid},
    syntax::ast::{ColumnChange, ColumnDefinition, Name, TableChange},
};
use palisade_sql_values::error::{Result, unsupported};

use super::{columns::check_columns, definer::Definer, user_types::used_by_column};

impl Definer<'_, '_> {
    pub(super) async fn create_composite(
        &mut self,
        name: &Name,
        fields: &[ColumnDefinition],
    ) -> Result<()> {
        let schema = self.schema_for_type(name)?;
        let columns = fields.iter().map(|field| self.plain_column(field)).collect::<Result<_>>()?;
        let id = self.new_id().await?;
        self.put_composite(Object {
            columns,
            ..Object::new(id, schema, &name.name, Body::Composite)
        })
        .await
    }

    async fn put_composite(&mut self, composite: Object) -> Result<()> {
        check_columns(&composite.columns)?;
        let id = composite.id;
        self.transaction.put_object(composite).await?;
        self.check_nesting(&self.object(id))
    }

    pub(super) async fn change_fields(&mut self, id: Oid, change: &TableChange) -> Result<()> {
        let mut composite = (*self.object(id)).clone();
        if composite.body != Body::Composite {
            fail!(UndefinedTable, "composite type \"{}\" does not exist", composite.name);
        }
        match change {
            TableChange::AddColumn { column, .. } => {
                composite.columns.push(self.plain_column(column)?);
            }
            TableChange::Column(field, ColumnChange::Type { name, collation, .. }) => {
                let position = composite.column(field)?;
                self.refuse_stored_values(&composite)?;
                composite.columns[position] = self.typed_column(field, name, *collation)?;
            }
            _ => return self.change_table(id, change).await,
        }
        self.refuse_definitions(&composite)?;
        self.put_composite(composite).await?;
        self.check_constants(id)
    }

    /// Fails if a definition names the type, because its text would change its meaning. Also fails
    /// if a stored result was computed from a value of the type, as for `WHERE value IS NULL`.
    pub(super) fn refuse_definitions(&self, composite: &Object) -> Result<()> {
        let catalog = &self.transaction.catalog;
        let types = catalog.types_containing(composite.id);
        for user in catalog.users_of_type(composite.id).into_iter().map(|id| self.object(id)) {
            let mut named = user.definitions().flat_map(|definition| &definition.relations);
            let defaults = user.columns.iter().flat_map(|column| &column.default);
            let stored = user.indexes.iter().flat_map(Index::definitions).chain(defaults);
            let mut read = stored.flat_map(|definition| definition.columns(user.id));
            if named.any(|relation| types.contains(&relation.id))
                || read.any(|position| user.columns[position].is_of_any(&types))
            {
                return unsupported(format_args!(
                    "a change of the fields of {}, which a definition of {} uses,",
                    composite.name, user.name
                ));
            }
        }
        Ok(())
    }

    /// Fails if the key of an index has values of the type. A key has the fields without positions.
    pub(super) fn refuse_keys(&self, composite: &Object) -> Result<()> {
        let catalog = &self.transaction.catalog;
        let types = catalog.types_containing(composite.id);
        for table in catalog.objects() {
            let has_values = |index: &&Index| {
                index.keys.iter().any(|key| key.described(table).is_of_any(&types))
            };
            if let Some(index) = table.indexes.iter().find(has_values) {
                return unsupported(format_args!(
                    "the removal of a field of {}, whose values are in the index {},",
                    composite.name, index.name
                ));
            }
        }
        Ok(())
    }

    fn refuse_stored_values(&self, composite: &Object) -> Result<()> {
        let catalog = &self.transaction.catalog;
        let types = catalog.types_containing(composite.id);
        for table in catalog.objects().filter(|object| object.body == Body::Table) {
            if let Some(column) = table.columns.iter().find(|column| column.is_of_any(&types)) {
                return Err(used_by_column(composite, table, column));
            }
        }
        Ok(())
    }
}

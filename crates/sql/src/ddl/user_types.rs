//! What enums, composite types and domains have in common.

use std::{collections::BTreeSet, rc::Rc};

use palisade_sql_plan::{
    binder::{Role, bind_default, bind_definition, bind_over_keys, bind_target},
    catalog::{Body, Column, Namespace, Object, Oid},
    syntax::ast::Name,
};
use palisade_sql_values::{
    error::{Error, Result, unsupported},
    limits::MAX_NESTED_TYPES,
};

use super::definer::Definer;

/// Binds all stored expressions of an object, or its query.
fn bind_definitions(namespace: &Namespace, object: &Rc<Object>) -> Result<()> {
    if let Body::View(_) = object.body {
        let name = namespace.qualified_name(object.id).expect("it is in the catalog");
        return bind_over_keys(&format!("TABLE {name}"), &[], namespace).map(drop);
    }
    for column in object.columns.iter().filter(|column| column.default.is_some()) {
        bind_default(namespace, column)?;
    }
    if object.body == Body::Table {
        return bind_target(namespace, object).map(drop);
    }
    for check in &object.checks {
        bind_definition(namespace, object, &check.condition, Role::Condition)?;
    }
    Ok(())
}

/// Returns PostgreSQL's refusal of a change that it can't apply to the values within a column.
pub(super) fn used_by_column(ty: &Object, table: &Object, column: &Column) -> Error {
    error!(
        NotSupported,
        "cannot alter type \"{}\" because column \"{}.{}\" uses it",
        ty.name,
        table.name,
        column.name
    )
}

impl Definer<'_, '_> {
    /// Returns the schema of a new type.
    pub(super) fn schema_for_type(&self, name: &Name) -> Result<Oid> {
        let schema = self.schema_of(name)?;
        if self.transaction.catalog.find(schema, &name.name).is_some() {
            fail!(DuplicateObject, "type \"{name}\" already exists");
        }
        Ok(schema)
    }

    /// Checks the types within each other, after one of them has got a part. Values are read and
    /// checked by recursion over their types.
    pub(super) fn check_nesting(&self, changed: &Object) -> Result<()> {
        let catalog = &self.transaction.catalog;
        let containing = catalog.types_containing(changed.id);
        if changed.columns.iter().any(|column| column.is_of_any(&containing)) {
            fail!(
                InvalidTableDefinition,
                "composite type {} cannot be made a member of itself",
                changed.name
            );
        }
        let types = catalog.objects().filter(|object| object.kind().is_type());
        let mut level: BTreeSet<_> = types.map(|object| object.id).collect();
        for _ in 0..MAX_NESTED_TYPES {
            level = catalog.types_with_part(&level);
            if level.is_empty() {
                return Ok(());
            }
        }
        fail!(LimitExceeded, "types can be nested at most {MAX_NESTED_TYPES} deep")
    }

    /// Fails if the change of a type has made a constant in a definition invalid. A definition
    /// keeps an array or a composite value as the text that its statement had.
    pub(super) fn check_constants(&self, id: Oid) -> Result<()> {
        let (before, after) = (self.outer, self.namespace());
        for user in after.catalog.users_of_type(id) {
            let (old, new) = (before.catalog.get(user), self.object(user));
            if bind_definitions(&after, &new).is_err()
                && old.is_some_and(|old| bind_definitions(before, old).is_ok())
            {
                return unsupported(format_args!(
                    "this change of a type of which {} has a constant",
                    new.name
                ));
            }
        }
        Ok(())
    }
}

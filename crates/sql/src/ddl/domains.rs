//! Domains.
//!
//! A change of a domain replaces the guards of all tables that have it. So no writer with the old
//! constraints commits after the rows were checked for the new ones.

use std::rc::Rc;

use palisade_sql_plan::{
    binder::{Role, copy_definition, define},
    catalog::{Body, Catalog, Column, Object, Oid},
    syntax::ast::{ColumnChange, ColumnDefinition, Constraint, Name, Rule, TableChange},
};
use palisade_sql_values::{
    error::{Error, Field, Result, unsupported},
    keywords::quote_identifier,
    types::Category,
};

use super::{columns::check_columns, definer::Definer, user_types::used_by_column};

/// Returns the domain of a column, unless the column has arrays of it.
fn domain_of<'a>(catalog: &'a Catalog, column: &Column) -> Option<&'a Rc<Object>> {
    catalog.get(column.domain.filter(|domain| !domain.is_array())?.id())
}

/// Returns true if a column has a domain, or one that is based on it.
fn is_based_on(catalog: &Catalog, column: &Column, id: Oid) -> bool {
    domain_of(catalog, column)
        .is_some_and(|domain| domain.id == id || is_based_on(catalog, &domain.columns[0], id))
}

impl Definer<'_, '_> {
    pub(super) async fn create_domain(
        &mut self,
        name: &Name,
        definition: &ColumnDefinition,
        constraints: &[Constraint],
    ) -> Result<()> {
        let (schema, value) = (self.schema_for_type(name)?, self.plain_column(definition)?);
        if matches!(value.ty.scalar().category(), Category::Unknown | Category::Pseudo) {
            fail!(DatatypeMismatch, "\"{}\" is not a valid base type for a domain", value.ty);
        }
        let base = domain_of(&self.outer.catalog, &value);
        let id = self.new_id().await?;
        let domain =
            Object { columns: vec![value], ..Object::new(id, schema, &name.name, Body::Domain) };
        check_columns(&domain.columns)?;
        self.transaction.put_object(domain).await?;
        self.check_nesting(&self.object(id))?;
        match base {
            _ if definition.value.is_some() => self.define_value(id, 0, definition).await?,
            Some(base) if let Some(default) = &base.columns[0].default => {
                let role = Role::Value(&base.columns[0]);
                self.set_default(id, 0, &copy_definition(self.outer, base, (default, role))?)
                    .await?;
            }
            _ => {}
        }
        for constraint in constraints {
            self.add_domain_check(id, constraint).await?;
        }
        Ok(())
    }

    pub(super) async fn change_domain(&mut self, id: Oid, change: &TableChange) -> Result<()> {
        match change {
            TableChange::AddConstraint(constraint) => {
                let added = self.add_domain_check(id, constraint).await?;
                if constraint.is_valid { self.validate_domain(id, added).await } else { Ok(()) }
            }
            TableChange::ValidateConstraint(name) => {
                self.validate_domain(id, self.object(id).constraint(name)?).await
            }
            TableChange::Column(_, ColumnChange::Nullable(is_nullable)) => {
                self.update(id, |domain| domain.columns[0].is_nullable = *is_nullable).await?;
                if *is_nullable {
                    return Ok(());
                }
                let error = error!(NotNullViolation, "contains null values");
                self.refuse_values(id, "num_nulls(value) = 1", error).await
            }
            _ => self.change_table(id, change).await,
        }
    }

    async fn add_domain_check(&mut self, id: Oid, constraint: &Constraint) -> Result<Oid> {
        let Rule::Check(text) = &constraint.rule else { unreachable!("the parser refuses others") };
        let domain = self.object(id);
        let name = match &constraint.name {
            Some(name) if domain.constraint(name).is_ok() => fail!(
                DuplicateObject,
                "constraint \"{name}\" for domain \"{}\" already exists",
                domain.name
            ),
            Some(name) => name.clone(),
            None => self.choose_name(&domain, "", "check"),
        };
        let (_, condition, _) = define(&self.namespace(), &domain, text, Role::Condition)?;
        if condition.is_volatile() {
            return unsupported("a volatile function in the check of a domain");
        }
        if condition.has_constraints() {
            return unsupported("a cast to a domain in the check of a domain");
        }
        self.add_check(&domain, Some(&name), text, constraint.is_valid).await
    }

    /// Checks the stored values against a check, which is valid from then on.
    async fn validate_domain(&mut self, id: Oid, check: Oid) -> Result<()> {
        let domain = self.object(id);
        let position = domain.checks.iter().position(|own| own.id == check).expect("it has it");
        self.update(id, |domain| domain.checks[position].is_valid = true).await?;
        let condition = (&domain.checks[position].condition, Role::Condition);
        let text = copy_definition(&self.namespace(), &domain, condition)?;
        let error = error!(CheckViolation, "contains values that violate the new constraint");
        self.refuse_values(id, &format!("NOT ({text})"), error).await
    }

    /// Fails if a stored `value` of a domain meets a condition. The error gets the name of its
    /// column before its message.
    async fn refuse_values(&mut self, id: Oid, condition: &str, error: Error) -> Result<()> {
        let namespace = self.namespace();
        let (catalog, types) = (&namespace.catalog, namespace.catalog.types_containing(id));
        for table in catalog.objects().filter(|object| object.body == Body::Table) {
            for column in table.columns.iter().filter(|column| column.is_of_any(&types)) {
                if !is_based_on(catalog, column, id) {
                    return Err(used_by_column(&self.object(id), table, column));
                }
                let query = format!(
                    "SELECT FROM (SELECT {} AS value FROM {}) stored WHERE {condition}",
                    quote_identifier(&column.name),
                    namespace.qualified_name(table.id).expect("it is in the catalog")
                );
                if self.nested().first_row(&query).await?.is_some() {
                    let message =
                        format!("column \"{}\" of table \"{}\" {error}", column.name, table.name);
                    let error = Error::new(error.code, message).with(Field::Column, &column.name);
                    return Err(catalog.with_table(error, table));
                }
            }
        }
        Ok(())
    }
}

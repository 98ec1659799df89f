//! Keys, checks and foreign keys.

use std::rc::Rc;

use palisade_sql_plan::{
    binder::{Role, copy_definition, define},
    catalog::{Check, ForeignKey, Index, IndexKey, IndexKind, Object, Oid},
    syntax::ast::{Constraint, Deferral, IndexOptions, Name, Reference, ReferentialAction, Rule},
};
use palisade_sql_values::{
    error::{Field, Result, unsupported},
    types::{Type, is_implicit},
};

use super::definer::Definer;

fn positions(table: &Object, names: &[String]) -> Result<Vec<usize>> {
    names.iter().map(|name| table.column(name)).collect()
}

pub(super) fn check_name(table: &Object, name: &str) -> Result<()> {
    if table.constraint(name).is_ok() {
        fail!(
            DuplicateObject,
            "constraint \"{name}\" for relation \"{}\" already exists",
            table.name
        );
    }
    Ok(())
}

impl Definer<'_, '_> {
    pub(super) async fn add_constraints(
        &mut self,
        id: Oid,
        constraints: impl IntoIterator<Item = &Constraint>,
        has_rows: bool,
    ) -> Result<()> {
        let mut constraints = Vec::from_iter(constraints);
        constraints.sort_by_key(|it| match it.rule {
            Rule::Key { is_primary: true, .. } => 0,
            Rule::Key { .. } | Rule::Check(_) => 1,
            Rule::Foreign(_) => 2,
        });
        for Constraint { name, rule, is_valid } in constraints {
            let (table, name, is_valid) =
                (self.object(id), name.as_deref(), *is_valid || !has_rows);
            if let (Some(name), Rule::Key { .. }) = (name, rule) {
                self.is_free(table.schema, name, false)?;
            }
            name.map_or(Ok(()), |name| check_name(&table, name))?;
            let added = match rule {
                Rule::Check(text) => self.add_check(&table, name, text, is_valid).await?,
                Rule::Foreign(reference) => {
                    self.add_foreign_key(&table, name, reference, is_valid).await?
                }
                Rule::Key { is_primary, columns, options } => {
                    let columns = positions(&table, columns)?;
                    self.add_key(&table, name, *is_primary, &columns, options, has_rows).await?;
                    continue;
                }
            };
            if has_rows && is_valid {
                self.check_rows(id, added).await?;
            }
        }
        Ok(())
    }

    async fn add_key(
        &mut self,
        table: &Rc<Object>,
        name: Option<&str>,
        is_primary: bool,
        columns: &[usize],
        options: &IndexOptions,
        has_rows: bool,
    ) -> Result<()> {
        if columns.iter().enumerate().any(|(at, it)| columns[..at].contains(it)) {
            fail!(DuplicateColumn, "a column appears twice in a constraint");
        }
        if is_primary && table.primary_key().is_some() {
            fail!(InvalidTableDefinition, "table \"{}\" has a primary key already", table.name);
        }
        let included = positions(table, &options.included)?;
        let is_same = |index: &Index| {
            index.columns().eq(columns.iter().copied())
                && index.included == included
                && (index.has_equal_nulls, index.deferral)
                    == (options.has_equal_nulls, options.deferral)
        };
        if !has_rows && !is_primary && name.is_none() && table.indexes.iter().any(is_same) {
            return Ok(());
        }
        let keys = columns.iter().copied().map(IndexKey::of_column).collect();
        let kind = if is_primary { IndexKind::PrimaryKey } else { IndexKind::UniqueConstraint };
        let mut index = self.new_index(table, name, kind, keys, options).await?;
        if options.deferral == Deferral::NotDeferrable {
            index.is_valid = !has_rows || !self.is_built_online(table, is_primary).await?;
        } else if is_primary && has_rows {
            for position in columns {
                self.refuse_nulls(table, *position).await?;
            }
        }
        self.add_index(table, index, has_rows).await
    }

    pub(super) async fn add_check(
        &mut self,
        table: &Object,
        name: Option<&str>,
        text: &str,
        is_valid: bool,
    ) -> Result<Oid> {
        let (condition, ..) = define(&self.namespace(), table, text, Role::Condition)?;
        let column = match Vec::from_iter(condition.columns(table.id))[..] {
            [only] => &table.columns[only].name,
            _ => "",
        };
        let name = name.map_or_else(|| self.choose_name(table, column, "check"), str::to_owned);
        // Checks run in the order of their names.
        let (id, at) = (self.new_id().await?, table.checks.partition_point(|it| it.name < name));
        self.update(table.id, |it| it.checks.insert(at, Check { id, name, condition, is_valid }))
            .await
            .map(|()| id)
    }

    async fn add_foreign_key(
        &mut self,
        table: &Object,
        name: Option<&str>,
        reference: &Reference,
        is_valid: bool,
    ) -> Result<Oid> {
        let (parent, columns) =
            (self.namespace().table(&reference.parent)?, positions(table, &reference.columns)?);
        let parent_columns = match (&reference.parent_columns[..], parent.primary_key()) {
            ([], Some(index)) => index.columns().collect(),
            ([], None) => {
                fail!(UndefinedObject, "referenced table \"{}\" has no primary key", parent.name)
            }
            (names, _) => positions(&parent, names)?,
        };
        let fits = |it: &&Index| {
            it.is_valid
                && it.is_unique()
                && it.definitions().next().is_none()
                && it.keys.len() == parent_columns.len()
                && it.columns().all(|at| parent_columns.contains(&at))
                && parent_columns.iter().all(|at| it.columns().any(|it| it == *at))
        };
        let fitting = parent.indexes.iter().filter(fits);
        let index = fitting.min_by_key(|index| index.is_checked_later());
        let Some(index) = index.filter(|_| columns.len() == parent_columns.len()) else {
            fail!(
                InvalidForeignKey,
                "no unique constraint of \"{}\" matches the given keys",
                parent.name
            )
        };
        if index.is_checked_later() {
            fail!(
                WrongState,
                "cannot use a deferrable key of referenced table \"{}\"",
                parent.name
            );
        }
        let name = name.map_or_else(
            || self.choose_name(table, &reference.columns.join("_"), "fkey"),
            str::to_owned,
        );
        let (id, options) = (self.new_id().await?, reference.options);
        let key = ForeignKey {
            id,
            name,
            columns,
            parent: parent.id,
            parent_columns,
            parent_index: index.id,
            options,
            is_valid,
        };
        self.update(table.id, |it| it.foreign_keys.push(key)).await?;
        self.check_foreign_key(id).map(|()| id)
    }

    /// Checks that its columns and its options suit each other.
    pub(super) fn check_foreign_key(&self, id: Oid) -> Result<()> {
        let (child, key) =
            self.transaction.catalog.foreign_key(id).expect("the caller has found it");
        let (parent, options) = (self.object(key.parent), key.options);
        if options.is_full_match
            && key.columns.len() > 1
            && options.deferral != Deferral::NotDeferrable
        {
            return unsupported("MATCH FULL in a deferrable foreign key");
        }
        use ReferentialAction::{Cascade, SetDefault, SetNull};
        let writes = matches!(options.on_update, Cascade | SetNull | SetDefault)
            || matches!(options.on_delete, SetNull | SetDefault);
        for (own, other) in key.columns.iter().zip(&key.parent_columns) {
            match (child.columns[*own].ty, parent.columns[*other].ty) {
                _ if writes && child.columns[*own].is_generated => {
                    fail!(Syntax, "a foreign key cannot change a generated column")
                }
                (from, to) if from == to || from.is_integer() && to.is_integer() => {}
                (Type::Text | Type::Varchar, Type::Text | Type::Varchar) => {}
                (from, to) if is_implicit(from, to) => {
                    return unsupported(format_args!("a foreign key from {from} to {to}"));
                }
                (from, to) => {
                    fail!(DatatypeMismatch, "a foreign key cannot lead from {from} to {to}")
                }
            }
        }
        Ok(())
    }

    /// Checks all rows against a check or a foreign key.
    pub(super) async fn check_rows(&mut self, table: Oid, constraint: Oid) -> Result<()> {
        let table = self.object(table);
        let Some(Check { name, condition, .. }) =
            table.checks.iter().find(|it| it.id == constraint)
        else {
            return Box::pin(self.nested().validate(constraint)).await;
        };
        let text = copy_definition(&self.namespace(), &table, (condition, Role::Condition))?;
        if !self.has_row(table.id, &format!("NOT ({text})")).await? {
            return Ok(());
        }
        let error = error!(CheckViolation, "check constraint \"{name}\" is violated by some row");
        Err(self.outer.catalog.with_table(error, &table).with(Field::Constraint, name))
    }

    pub(super) async fn validate_constraint(&mut self, table: &Object, name: &str) -> Result<()> {
        let id = table.constraint(name)?;
        if table.index(id).is_some() {
            fail!(WrongObjectType, "constraint \"{name}\" is not a foreign key or a check");
        }
        let validate = |table: &mut Object| {
            table.checks.iter_mut().for_each(|it| it.is_valid |= it.id == id);
            table.foreign_keys.iter_mut().for_each(|it| it.is_valid |= it.id == id);
        };
        self.update(table.id, validate).await?;
        self.check_rows(table.id, id).await
    }

    pub(super) async fn set_deferral(
        &mut self,
        table: &Object,
        name: &str,
        deferral: Deferral,
    ) -> Result<()> {
        let id = table.constraint(name)?;
        let Some(at) = table.foreign_keys.iter().position(|it| it.id == id) else {
            fail!(WrongObjectType, "constraint \"{name}\" is not a foreign key")
        };
        self.update(table.id, |it| it.foreign_keys[at].options.deferral = deferral).await?;
        self.check_foreign_key(id)
    }

    pub(super) async fn set_constraints(
        &mut self,
        names: &[Name],
        is_deferred: bool,
    ) -> Result<()> {
        let (catalog, mut ids) =
            (&self.outer.catalog, Vec::from_iter(names.is_empty().then_some(None)));
        for name in names {
            let schemas = self
                .outer
                .schema_of(name)?
                .map_or_else(|| self.outer.path(false).collect(), |it| vec![it]);
            let mut found = schemas.into_iter().map(|schema| {
                let all = catalog
                    .objects()
                    .filter(|it| it.schema == schema)
                    .flat_map(|it| it.constraints());
                Vec::from_iter(all.filter(|it| it.1 == name.name).map(|it| it.0))
            });
            let Some(found) = found.find(|it| !it.is_empty()) else {
                fail!(UndefinedObject, "constraint \"{name}\" does not exist")
            };
            let is_fixed = |id: &Oid| catalog.deferral_of(*id) == Deferral::NotDeferrable;
            if is_deferred && found.iter().any(is_fixed) {
                fail!(WrongObjectType, "constraint \"{name}\" is not deferrable");
            }
            ids.extend(found.into_iter().map(Some));
        }
        for id in ids {
            if !is_deferred {
                self.nested().check_pending(id).await?;
            }
            self.transaction.deferred.set_mode(id, is_deferred)?;
        }
        Ok(())
    }
}

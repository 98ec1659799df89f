//! The state of a DDL statement, and the names of new objects.

use std::{
    collections::{BTreeSet, VecDeque},
    rc::Rc,
};

use futures_util::future::LocalBoxFuture;
use palisade_sql_plan::{
    binder::bind_rewrite,
    catalog::{
        Body, CatalogLock, INFORMATION_SCHEMA, Namespace, Object, Oid, SYSTEM_SCHEMA, rows::Table,
    },
    settings::Isolation,
    syntax::ast::{BuildPhase, BuildStep, Ddl, Name, ObjectKind},
};
use palisade_sql_values::{
    error::{Code, Error, Result, unsupported},
    types::truncate_name,
};

use crate::{
    executor::{Effects, Nested},
    store::Transaction,
};

pub(crate) struct Definer<'a, 'e> {
    /// Its catalog is that from before the statement.
    pub(crate) outer: &'a Namespace,
    pub(crate) transaction: &'a mut Transaction,
    pub(crate) effects: &'a mut Effects<'e>,
    pub(crate) notices: &'a mut Vec<Error>,
    /// True if the statement may take further transactions.
    pub(crate) may_continue: bool,
    pub(crate) next: Option<BuildStep>,
}

impl Definer<'_, '_> {
    pub(crate) fn run<'a>(&'a mut self, ddl: &'a Ddl) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.define(ddl))
    }

    async fn define(&mut self, ddl: &Ddl) -> Result<()> {
        self.transaction.has_dropped |= matches!(
            ddl,
            Ddl::Drop { .. }
                | Ddl::Truncate { .. }
                | Ddl::Build(BuildStep { phase: BuildPhase::Abandon, .. })
        );
        match ddl {
            Ddl::CreateDatabase { name, rules } => {
                self.transaction.create_database(name, *rules).await
            }
            Ddl::AlterDatabase { name, change } => {
                self.transaction.alter_database(name, change).await
            }
            Ddl::CreateExtension { name, may_exist, version } => {
                self.create_extension(name, *may_exist, version.as_deref()).await
            }
            Ddl::CreateSchema { name, may_exist, elements } => {
                self.create_schema(name, *may_exist, elements).await
            }
            Ddl::CreateTable { name, may_exist, columns, constraints, storage } => {
                self.create_table(name, *may_exist, columns, constraints, storage).await
            }
            Ddl::CreateView { name, replaces, columns, query } => {
                self.create_view(name, *replaces, columns, query).await
            }
            Ddl::CreateIndex(index) => self.create_index(index).await,
            Ddl::Reindex { scope, name, is_concurrent } => {
                self.reindex(*scope, name, *is_concurrent).await
            }
            Ddl::Build(step @ BuildStep { renewal: Some(renewal), .. }) => {
                self.renew(step, renewal).await
            }
            Ddl::Build(step) => self.build(step).await,
            Ddl::Lock { tables, is_exclusive } => self.lock(tables, *is_exclusive).await,
            Ddl::CreateEnum { name, labels } => self.create_enum(name, labels).await,
            Ddl::CreateComposite { name, fields } => self.create_composite(name, fields).await,
            Ddl::CreateDomain { name, value, constraints } => {
                self.create_domain(name, value, constraints).await
            }
            Ddl::CreateSequence { name, may_exist, options } => {
                match self.schema_for(name, *may_exist)? {
                    Some(schema) => {
                        self.create_sequence(schema, &name.name, options, None).await.map(drop)
                    }
                    None => Ok(()),
                }
            }
            Ddl::Alter { kind, name, may_be_absent, actions } => {
                match self.find_to_change(*kind, name, *may_be_absent)? {
                    Some(id) => self.alter(*kind, id, actions).await,
                    None => Ok(()),
                }
            }
            Ddl::Comment { kind, name, part, text } => {
                self.comment(*kind, name, part.as_ref(), text).await
            }
            Ddl::SetConstraints { names, is_deferred } => {
                self.set_constraints(names, *is_deferred).await
            }
            Ddl::Drop { kind, names, may_be_absent, cascades, .. } => {
                self.drop(*kind, names, *may_be_absent, *cascades).await
            }
            Ddl::Truncate { tables, restarts_identity, cascades } => {
                self.truncate(tables, *restarts_identity, *cascades).await
            }
            Ddl::Analyze(names) => self.analyze(names).await,
            Ddl::Hint(names) => {
                names.iter().try_for_each(|name| self.outer.relation(name).map(drop))
            }
        }
    }

    /// As in PostgreSQL, it skips a relation that has no stored rows.
    async fn analyze(&mut self, names: &[Name]) -> Result<()> {
        let catalog = &self.outer.catalog;
        let named: Vec<_> =
            names.iter().map(|name| self.outer.relation(name)).collect::<Result<_>>()?;
        let is_meant = |object: &&Rc<Object>| {
            object.body == Body::Table
                && !object.is_system()
                && (names.is_empty() || named.contains(&object.id))
        };
        for object in catalog.objects().filter(is_meant).cloned() {
            Box::pin(self.transaction.analyze(&Table { object, catalog: catalog.clone() })).await?;
        }
        Ok(())
    }

    async fn lock(&mut self, tables: &[Name], is_exclusive: bool) -> Result<()> {
        if self.may_continue {
            fail!(NoTransaction, "LOCK TABLE can only be used in transaction blocks");
        }
        let mut left = VecDeque::new();
        for name in tables {
            let id = self.outer.relation(name)?;
            let object = self.object(id);
            if object.id != id || !matches!(object.kind(), ObjectKind::Table | ObjectKind::View) {
                fail!(WrongObjectType, "\"{name}\" is no table");
            }
            if object.is_system() {
                return unsupported("a lock on the catalog");
            }
            left.push_back(object);
        }
        // The lock of a view extends to the relations that it reads.
        let mut locked = BTreeSet::new();
        while let Some(object) = left.pop_front() {
            if object.is_system() || !locked.insert(object.id) {
                continue;
            }
            if is_exclusive {
                self.transaction.lock_table(object.id).await?;
            } else {
                self.transaction.rely_on(&[object.id], false);
            }
            if let Body::View(query) = &object.body {
                let read = query.relations.iter().map(|relation| self.object(relation.id));
                left.extend(read.filter(|other| matches!(other.body, Body::Table | Body::View(_))));
            }
        }
        Ok(())
    }

    pub(super) fn namespace(&self) -> Namespace {
        Namespace { catalog: self.transaction.catalog.clone(), ..self.outer.clone() }
    }

    pub(super) fn object(&self, id: Oid) -> Rc<Object> {
        self.transaction
            .catalog
            .get(id)
            .expect("the catalog has not changed since the lookup")
            .clone()
    }

    /// Stores a changed copy of an object.
    pub(super) async fn update(&mut self, id: Oid, change: impl FnOnce(&mut Object)) -> Result<()> {
        let mut object = (*self.object(id)).clone();
        change(&mut object);
        self.transaction.put_object(object).await
    }

    pub(super) fn nested(&mut self) -> Nested<'_> {
        Nested::new(self.outer, self.transaction, self.effects.nested())
    }

    pub(super) async fn has_row(&mut self, table: Oid, condition: &str) -> Result<bool> {
        let name = self.namespace().qualified_name(table).expect("it exists");
        Ok(self
            .nested()
            .first_row(&format!("SELECT FROM {name} WHERE {condition}"))
            .await?
            .is_some())
    }

    /// Converts the rows of a table from an older descriptor to the present one.
    pub(super) async fn rewrite(
        &mut self,
        old: &Rc<Object>,
        using: Option<(usize, &str)>,
    ) -> Result<()> {
        let plan = bind_rewrite(&self.namespace(), old, &self.object(old.id), using)?;
        Box::pin(self.nested().replace_rows(plan)).await?;
        let table = self.object(old.id);
        for index in table.indexes.iter().filter(|index| index.is_checked_later()) {
            self.nested().validate_key(&table, index).await?;
        }
        Ok(())
    }

    /// Returns the id for a name. It may be that of another kind of relation.
    pub(super) fn find(
        &mut self,
        kind: ObjectKind,
        name: &Name,
        may_be_absent: bool,
    ) -> Result<Option<Oid>> {
        let (found, code) = match kind {
            ObjectKind::Database => (None, Code::UndefinedDatabase),
            ObjectKind::Schema => {
                (self.outer.catalog.schema(&name.to_string()), Code::UndefinedSchema)
            }
            ObjectKind::Extension => {
                let extension = self.outer.catalog.extension(&name.to_string());
                (extension.map(|object| object.id), Code::UndefinedObject)
            }
            ObjectKind::Index | ObjectKind::Type | ObjectKind::Domain => {
                (self.outer.find(name)?, Code::UndefinedObject)
            }
            _ => (self.outer.find(name)?, Code::UndefinedTable),
        };
        let absence = || match self.outer.schema_of(name) {
            Err(of_schema) => of_schema,
            Ok(_) => Error::new(code, format!("{kind} \"{name}\" does not exist")),
        };
        match found {
            Some(id) => self.rely_on_object(id),
            None if kind == ObjectKind::Database => {}
            None => self.transaction.need_locks([CatalogLock::Name(name.name.clone())]),
        }
        self.unless_skipped(found.ok_or_else(absence), may_be_absent)
    }

    /// Keeps other transactions from changing an object that the statement has read.
    pub(super) fn rely_on_object(&mut self, id: Oid) {
        let object = self.object(id);
        if !object.is_system() {
            self.transaction.need_locks([CatalogLock::Use(object.id)]);
        }
    }

    /// Skips the creation of an object that exists. A serializable transaction keeps that true. It
    /// also locks the name, so that two which go on to change the object take turns.
    pub(super) fn skip_existing(&mut self, id: Oid, code: Code, message: &str) -> Result<()> {
        if self.outer.isolation == Isolation::Serializable {
            let name = self.transaction.catalog.name(id).expect("it exists").to_owned();
            self.transaction.need_locks([CatalogLock::Name(name)]);
            self.rely_on_object(id);
        }
        self.skip(code, message)
    }

    /// Like [`Definer::find`], for a statement that is not `DROP`. That reports a missing index as
    /// a missing relation.
    pub(super) fn find_to_change(
        &mut self,
        kind: ObjectKind,
        name: &Name,
        may_be_absent: bool,
    ) -> Result<Option<Oid>> {
        self.find(kind, name, may_be_absent).map_err(|error| match error.code {
            Code::UndefinedObject if kind == ObjectKind::Index => {
                error!(UndefinedTable, "relation \"{name}\" does not exist")
            }
            _ => error,
        })
    }

    /// Turns an error into a notice, for `IF EXISTS` or `IF NOT EXISTS`.
    pub(super) fn unless_skipped<T>(
        &mut self,
        result: Result<T>,
        may_fail: bool,
    ) -> Result<Option<T>> {
        match result {
            Err(error) if may_fail => self.skip(Code::Success, error).map(|()| None),
            other => other.map(Some),
        }
    }

    /// Fails if a change of the table's rows awaits its check.
    pub(super) fn refuse_pending(&self, table: Oid) -> Result<()> {
        let catalog = &self.transaction.catalog;
        let mut written = self.transaction.deferred.pending().filter_map(|check| {
            Some(match catalog.foreign_key(check.constraint) {
                Some((_, key)) if check.is_removal => key.parent,
                _ => catalog.table_of_constraint(check.constraint)?.id,
            })
        });
        if written.any(|id| id == table) {
            fail!(ObjectInUse, "table \"{}\" has pending checks of keys", self.object(table).name);
        }
        Ok(())
    }

    pub(super) async fn new_id(&mut self) -> Result<Oid> {
        self.effects.new_id(self.transaction).await
    }

    pub(super) fn skip(&mut self, code: Code, reason: impl std::fmt::Display) -> Result<()> {
        self.notices.push(Error::new(code, format!("{reason}, skipping")));
        Ok(())
    }

    /// Returns true if a name is free in a schema. Otherwise fails, or adds a notice.
    pub(super) fn is_free(&mut self, schema: Oid, name: &str, may_exist: bool) -> Result<bool> {
        if schema == 0 && name.starts_with("pg_") {
            fail!(ReservedName, "unacceptable schema name \"{name}\"");
        }
        let (code, kind) = if schema == 0 {
            (Code::DuplicateSchema, "schema")
        } else {
            (Code::DuplicateTable, "relation")
        };
        let Some(id) = self.transaction.catalog.find(schema, name) else { return Ok(true) };
        let message = format!("{kind} \"{name}\" already exists");
        if !may_exist {
            return Err(Error::new(code, message));
        }
        self.skip_existing(id, code, &message).map(|()| false)
    }

    pub(super) fn schema_of(&self, name: &Name) -> Result<Oid> {
        let named = self.outer.schema_of(name)?;
        match if named.is_some() { named } else { self.outer.current_schema()? } {
            None => fail!(UndefinedSchema, "no schema has been selected to create in"),
            Some(SYSTEM_SCHEMA | INFORMATION_SCHEMA) => {
                fail!(InsufficientPrivilege, "permission denied to create \"{name}\"")
            }
            Some(schema) => Ok(schema),
        }
    }

    /// Returns the schema of a new relation, unless its creation is skipped.
    pub(super) fn schema_for(&mut self, name: &Name, may_exist: bool) -> Result<Option<Oid>> {
        let schema = self.schema_of(name)?;
        Ok(self.is_free(schema, &name.name, may_exist)?.then_some(schema))
    }

    /// Returns a name such as `orders_id_key` that no relation or constraint in the schema has.
    pub(super) fn choose_name(&self, table: &Object, columns: &str, label: &str) -> String {
        let catalog = &self.transaction.catalog;
        let names = (0..).map(|number| {
            let (label, mut parts) = (
                if number == 0 { label.to_owned() } else { format!("{label}{number}") },
                [&*table.name, columns],
            );
            loop {
                let name =
                    Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty()).chain([&*label]))
                        .join("_");
                if truncate_name(&name) == name {
                    return name;
                }
                let longer = &mut parts[usize::from(parts[0].len() <= parts[1].len())];
                *longer = &longer[..longer.floor_char_boundary(longer.len() - 1)];
            }
        });
        let has_constraint = |name: &str| {
            catalog
                .objects()
                .any(|it| it.schema == table.schema && it.constraints().any(|it| it.1 == name))
        };
        { names }
            .find(|name| catalog.find(table.schema, name).is_none() && !has_constraint(name))
            .expect("numbers do not end")
    }
}

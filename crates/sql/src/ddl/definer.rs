//! The state of a DDL statement, and the names of new objects.

use std::rc::Rc;

use crate::{
    catalog::{Namespace, Object, Oid, SYSTEM_SCHEMA},
    error::{Code, Error, Result},
    executor::Effects,
    store::Transaction,
    syntax::ast::{Ddl, Name, ObjectKind},
    types::text,
};

pub(crate) struct Definer<'a, 'e> {
    /// Its catalog is that from before the statement.
    pub(crate) outer: &'a Namespace,
    pub(crate) transaction: &'a mut Transaction,
    pub(crate) effects: &'a mut Effects<'e>,
    pub(crate) notices: &'a mut Vec<Error>,
}

impl Definer<'_, '_> {
    pub(crate) async fn run(&mut self, ddl: &Ddl) -> Result<()> {
        self.transaction.has_dropped |= matches!(ddl, Ddl::Drop { .. } | Ddl::Truncate { .. });
        match ddl {
            Ddl::CreateDatabase(_) | Ddl::Drop { kind: ObjectKind::Database, .. } => {}
            Ddl::Hint(_) => self.transaction.rely_on(&[], true),
            _ => self.transaction.lock_catalog().await?,
        }
        match ddl {
            Ddl::CreateDatabase(name) => self.transaction.create_database(name).await,
            Ddl::CreateSchema { name, may_exist } => self.create_schema(name, *may_exist).await,
            Ddl::CreateTable { name, may_exist, columns, constraints } => {
                self.create_table(name, *may_exist, columns, constraints).await
            }
            Ddl::CreateView { name, replaces, columns, query } => {
                self.create_view(name, *replaces, columns, query).await
            }
            Ddl::CreateIndex { name, may_exist, table, is_unique, columns } => {
                self.create_index(name.as_deref(), *may_exist, table, *is_unique, columns).await
            }
            Ddl::CreateSequence { name, may_exist, options } => {
                match self.schema_for(name, *may_exist)? {
                    Some(schema) => {
                        self.create_sequence(schema, &name.name, options, None).await.map(drop)
                    }
                    None => Ok(()),
                }
            }
            Ddl::AlterTable { name, may_be_absent: true, .. }
                if self.outer.find(name)?.is_none() =>
            {
                self.skip(Code::Success, format_args!("relation \"{name}\" does not exist"))
            }
            Ddl::AlterTable { name, constraints, .. } => {
                self.add_constraints(self.outer.table(name)?.id, constraints, true).await
            }
            Ddl::Drop { kind, names, may_be_absent, cascades } => {
                self.drop(*kind, names, *may_be_absent, *cascades).await
            }
            Ddl::Truncate { tables, restarts_identity } => {
                self.truncate(tables, *restarts_identity).await
            }
            Ddl::Hint(names) => {
                names.iter().try_for_each(|name| self.outer.relation(name).map(drop))
            }
        }
    }

    pub(super) fn namespace(&self) -> Namespace {
        Namespace { catalog: self.transaction.catalog.clone(), ..self.outer.clone() }
    }

    pub(super) fn object(&self, id: Oid) -> Rc<Object> {
        self.transaction.catalog.get(id).expect("the catalog is locked").clone()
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
        let (code, kind) = if schema == 0 {
            (Code::DuplicateSchema, "schema")
        } else {
            (Code::DuplicateTable, "relation")
        };
        match self
            .transaction
            .catalog
            .find(schema, name)
            .map(|_| format!("{kind} \"{name}\" already exists"))
        {
            None => Ok(true),
            Some(message) if may_exist => self.skip(code, message).map(|()| false),
            Some(message) => Err(Error::new(code, message)),
        }
    }

    pub(super) fn schema_of(&self, name: &Name) -> Result<Oid> {
        match self.outer.schema_of(name)?.or_else(|| self.outer.path(false).next()) {
            None => fail!(UndefinedSchema, "no schema has been selected to create in"),
            Some(SYSTEM_SCHEMA) => {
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

    /// Returns a name such as `orders_id_key` that no relation or check in the table's schema has.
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
                if text::name(&name) == name {
                    return name;
                }
                let longer = &mut parts[usize::from(parts[0].len() <= parts[1].len())];
                *longer = &longer[..longer.floor_char_boundary(longer.len() - 1)];
            }
        });
        let has_check = |name: &str| {
            catalog
                .objects()
                .any(|it| it.schema == table.schema && it.checks.iter().any(|it| it.name == name))
        };
        { names }
            .find(|name| catalog.find(table.schema, name).is_none() && !has_check(name))
            .expect("numbers do not end")
    }
}

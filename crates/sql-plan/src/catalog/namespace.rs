//! Resolves names by the search path.

use std::{any::Any, borrow::Cow, rc::Rc};

use palisade_sql_values::{
    error::{Code, Result, unsupported},
    functions::Call,
    keywords::quote_identifier,
    types::{Style, Type, Value, cast},
};

use super::{
    Catalog, Object, Oid, SYSTEM_SCHEMA,
    builtin::{DATABASE_OWNER, OWNER},
};
use crate::{
    missing::{self, Missing},
    settings::{Isolation, Settings},
    syntax::{
        ast::{Name, ObjectKind},
        parse,
    },
};

/// All that the meaning of a statement's text depends on.
#[derive(Clone, Debug)]
pub struct Namespace {
    /// The objects that names can stand for.
    pub catalog: Rc<Catalog>,
    /// Those of the session.
    pub settings: Rc<Settings>,
    /// That of the settings, or that of a stored definition while it is bound.
    pub style: Style,
    /// The beginning of the transaction, or the time of a stored definition while it is bound.
    pub now_us: i64,
    /// That of the settings, or `Serializable` for the statements that check constraints.
    pub isolation: Isolation,
}

impl Namespace {
    /// Returns the namespace of a transaction that has begun at `now_us`.
    pub fn new(catalog: Rc<Catalog>, settings: Rc<Settings>, now_us: i64) -> Self {
        Self {
            catalog,
            style: settings.style.clone(),
            isolation: settings.isolation(),
            settings,
            now_us,
        }
    }

    /// Returns the namespace of the statement that makes a call.
    pub(crate) fn of<'a>(call: &Call<'a>) -> &'a Self {
        (call.context as &dyn Any).downcast_ref().expect("a statement runs in a namespace")
    }

    /// Returns the name of a role.
    pub fn role_name(&self, role: Oid) -> Option<&str> {
        match role {
            OWNER => Some(&self.settings.user),
            DATABASE_OWNER => Some("pg_database_owner"),
            _ => None,
        }
    }

    /// Returns the id of a role, or `42704`.
    pub fn role(&self, name: &str) -> Result<Oid> {
        let found =
            [OWNER, DATABASE_OWNER].into_iter().find(|role| self.role_name(*role) == Some(name));
        found.ok_or_else(|| error!(UndefinedObject, "role \"{name}\" does not exist"))
    }

    /// Returns it with the default formats of values, for a text that is stored or read again.
    pub fn with_default_formats(&self) -> Cow<'_, Self> {
        match self.style.with_default_formats() {
            Cow::Borrowed(_) => Cow::Borrowed(self),
            Cow::Owned(style) => Cow::Owned(Self { style, ..self.clone() }),
        }
    }

    /// Returns true if a text has the same plan in both.
    pub fn means_the_same(&self, other: &Self) -> bool {
        let (own, others) = (&self.settings, &other.settings);
        self.catalog.version == other.catalog.version
            && self.isolation == other.isolation
            && (Rc::ptr_eq(own, others)
                || own.path == others.path
                    && own.style == others.style
                    && own.is_strict() == others.is_strict()
                    && own.avoids_table_scans() == others.avoids_table_scans()
                    && own.disabled_rules == others.disabled_rules)
    }

    /// Returns the schemas of the search path that exist. `pg_catalog` is implicit at its front,
    /// unless the path names it.
    pub fn path(&self, with_implicit: bool) -> impl Iterator<Item = Oid> {
        let path = &self.settings.path;
        let has_implicit = with_implicit && path.iter().all(|name| name != "pg_catalog");
        let named = path.iter().filter_map(|name| self.catalog.schema(name));
        has_implicit.then_some(SYSTEM_SCHEMA).into_iter().chain(named)
    }

    /// Returns the schema of a new object whose name has none. It fails for `pg_temp`.
    pub fn current_schema(&self) -> Result<Option<Oid>> {
        let counts = |name: &&String| {
            self.catalog.schema(name).is_some() || *name == "pg_temp" && self.settings.is_strict()
        };
        self.settings.path.iter().find(counts).map(|name| self.schema(name)).transpose()
    }

    /// Returns the id of a schema, or `3F000`.
    pub fn schema(&self, name: &str) -> Result<Oid> {
        match self.catalog.schema(name) {
            Some(id) => Ok(id),
            None if name == "pg_temp" => unsupported(name),
            None => fail!(UndefinedSchema, "schema \"{name}\" does not exist"),
        }
    }

    /// Returns the schema with which a name is qualified.
    pub fn schema_of(&self, name: &Name) -> Result<Option<Oid>> {
        if name.database.as_ref().is_some_and(|database| *database != self.catalog.database) {
            return unsupported("a reference to another database");
        }
        name.schema.as_deref().map(|schema| self.schema(schema)).transpose()
    }

    /// Returns true if a name can stand for an object of `pg_catalog`.
    pub fn is_builtin(&self, name: &Name) -> Result<bool> {
        Ok(self.schema_of(name)?.is_none_or(|id| id == SYSTEM_SCHEMA))
    }

    /// Returns the object or the index that a name stands for, if there is one.
    pub fn find(&self, name: &Name) -> Result<Option<Oid>> {
        let is_extension = |id: &Oid| {
            self.catalog.get(*id).is_some_and(|found| found.kind() == ObjectKind::Extension)
        };
        let find = |schema| self.catalog.find(schema, &name.name).filter(|id| !is_extension(id));
        let found = match self.schema_of(name) {
            Err(error) if error.code == Code::UndefinedSchema => return Ok(None),
            schema => schema?.map_or_else(|| self.path(true).find_map(find), find),
        };
        if found.is_none() && name.schema.as_deref() == Some("information_schema") {
            return unsupported(format_args!("the relation {name}"));
        }
        if found.is_none() && self.is_builtin(name)? {
            missing::check(Missing::Relation, &name.name)?;
        }
        Ok(found)
    }

    /// Like [`Namespace::find`], but fails with `42P01` if there is none.
    pub fn relation(&self, name: &Name) -> Result<Oid> {
        match self.find(name)? {
            Some(id) => Ok(id),
            None if name.schema.as_deref() == Some("pg_toast") => {
                unsupported("the schema pg_toast")
            }
            None => fail!(UndefinedTable, "relation \"{name}\" does not exist"),
        }
    }

    /// Returns an object of a kind that users may change, or the table of such an index.
    pub fn object(&self, id: Oid, kind: ObjectKind) -> Result<Rc<Object>> {
        let Some((object, name)) = self.catalog.get(id).zip(self.catalog.name(id)) else {
            fail!(UndefinedTable, "relation with OID {id} does not exist")
        };
        let actual_kind = if object.id == id { object.kind() } else { ObjectKind::Index };
        if kind != actual_kind && !(kind == ObjectKind::Type && actual_kind.is_type()) {
            fail!(WrongObjectType, "\"{name}\" is no {kind}");
        }
        if object.is_system() {
            fail!(InsufficientPrivilege, "permission denied: \"{name}\" is a system catalog");
        }
        Ok(object.clone())
    }

    /// Returns what precedes the name of a function in a schema: nothing if the path has it.
    pub fn qualifier(&self, schema: Oid) -> String {
        let name = self.catalog.name(schema).filter(|_| self.path(true).all(|id| id != schema));
        name.map(|name| quote_identifier(name) + ".").unwrap_or_default()
    }

    /// Returns a table that users may change.
    pub fn table(&self, name: &Name) -> Result<Rc<Object>> {
        self.object(self.relation(name)?, ObjectKind::Table)
    }

    /// Returns whether the name of an object needs no schema, or `None` if it does not exist.
    pub fn is_visible(&self, id: Oid) -> Option<bool> {
        let name = self.catalog.name(id)?;
        Some(self.path(true).find_map(|schema| self.catalog.find(schema, name)) == Some(id))
    }

    /// Returns the name of an object with its schema, as it is written in a statement.
    pub fn qualified_name(&self, id: Oid) -> Option<String> {
        let parts = [self.catalog.name(self.catalog.get(id)?.schema)?, self.catalog.name(id)?];
        Some(parts.map(quote_identifier).join("."))
    }

    /// Like [`Namespace::qualified_name`], but without a schema that is not needed.
    pub fn shortest_name(&self, id: Oid) -> Option<String> {
        if self.is_visible(id)? {
            self.catalog.name(id).map(quote_identifier)
        } else {
            self.qualified_name(id)
        }
    }

    /// Casts a value.
    pub fn cast(&self, value: &Value, from: Type, to: Type) -> Result<Value> {
        cast(value, from, to, self)
    }

    /// Parses a name that may have a schema, as it is written in a string.
    pub fn parse_name(text: &str) -> Result<Name> {
        parse(text, |parser| parser.any_name())
            .map_err(|_| error!(InvalidName, "invalid name syntax"))
    }
}

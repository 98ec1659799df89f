//! Resolves names by the search path, and converts the values that are names.

use std::rc::Rc;

use super::{Catalog, Object, Oid, SYSTEM_SCHEMA, system::ARRAY_IN};
use crate::{
    error::{Code, Result, unsupported},
    missing::{self, Missing},
    settings::Settings,
    syntax::{
        ast::{Name, ObjectKind, TypeName},
        parse, quote_identifier,
    },
    types::{Category, Clock, Modifier, Type, Value, cast, text},
};

/// All that the meaning of a statement's text depends on.
#[derive(Clone, Debug)]
pub(crate) struct Namespace {
    pub(crate) catalog: Rc<Catalog>,
    pub(crate) settings: Rc<Settings>,
    pub(crate) clock: Clock,
}

impl Namespace {
    pub(crate) fn new(catalog: Rc<Catalog>, settings: Rc<Settings>, now_us: i64) -> Self {
        Self { catalog, clock: Clock { zone: settings.zone.clone(), now_us }, settings }
    }

    /// Returns true if a text has the same plan in both.
    pub(crate) fn means_the_same(&self, other: &Self) -> bool {
        let (own, others) = (&self.settings, &other.settings);
        self.catalog.version == other.catalog.version
            && (Rc::ptr_eq(own, others) || own.path == others.path && own.zone == others.zone)
    }

    /// Returns the schemas of the search path that exist.
    pub(crate) fn path(&self, with_implicit: bool) -> impl Iterator<Item = Oid> {
        let path = &self.settings.path;
        let implicit =
            (with_implicit && path.iter().all(|it| it != "pg_catalog")).then_some(SYSTEM_SCHEMA);
        implicit.into_iter().chain(path.iter().filter_map(|name| self.catalog.schema(name)))
    }

    pub(crate) fn schema(&self, name: &str) -> Result<Oid> {
        match self.catalog.schema(name) {
            Some(id) => Ok(id),
            None if name == "pg_temp" => unsupported(name),
            None => fail!(UndefinedSchema, "schema \"{name}\" does not exist"),
        }
    }

    /// Returns the schema with which a name is qualified.
    pub(crate) fn schema_of(&self, name: &Name) -> Result<Option<Oid>> {
        if name.database.as_ref().is_some_and(|it| *it != self.catalog.database) {
            return unsupported("a reference to another database");
        }
        name.schema.as_deref().map(|schema| self.schema(schema)).transpose()
    }

    pub(crate) fn is_builtin(&self, name: &Name) -> Result<bool> {
        Ok(self.schema_of(name)?.is_none_or(|id| id == SYSTEM_SCHEMA))
    }

    pub(crate) fn find(&self, name: &Name) -> Result<Option<Oid>> {
        let find = |schema| self.catalog.find(schema, &name.name);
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

    pub(crate) fn relation(&self, name: &Name) -> Result<Oid> {
        self.find(name)?.ok_or_else(|| error!(UndefinedTable, "relation \"{name}\" does not exist"))
    }

    /// Returns an object that users may change, or the table of such an index.
    pub(crate) fn object(&self, id: Oid, kind: ObjectKind) -> Result<Rc<Object>> {
        let Some((object, name)) = self.catalog.get(id).zip(self.catalog.name(id)) else {
            fail!(UndefinedTable, "relation with OID {id} does not exist")
        };
        if kind != if object.id == id { object.kind() } else { ObjectKind::Index } {
            fail!(WrongObjectType, "\"{name}\" is no {kind}");
        }
        if object.is_system() {
            fail!(InsufficientPrivilege, "permission denied: \"{name}\" is a system catalog");
        }
        Ok(object.clone())
    }

    pub(crate) fn table(&self, name: &Name) -> Result<Rc<Object>> {
        self.object(self.relation(name)?, ObjectKind::Table)
    }

    /// Returns whether the name of a relation needs no schema.
    pub(crate) fn is_visible(&self, id: Oid) -> Option<bool> {
        let name = self.catalog.name(id)?;
        Some(self.path(true).find_map(|schema| self.catalog.find(schema, name)) == Some(id))
    }

    pub(crate) fn qualified_name(&self, id: Oid) -> Option<String> {
        let parts = [self.catalog.name(self.catalog.get(id)?.schema)?, self.catalog.name(id)?];
        Some(parts.map(quote_identifier).join("."))
    }

    pub(crate) fn shortest_name(&self, id: Oid) -> Option<String> {
        if self.is_visible(id)? {
            self.catalog.name(id).map(quote_identifier)
        } else {
            self.qualified_name(id)
        }
    }

    pub(crate) fn data_type(&self, syntax: &TypeName) -> Result<(Type, Modifier)> {
        let name = &syntax.name;
        let ty = match Type::named(&name.name) {
            Some(ty) if self.is_builtin(name)? => ty,
            _ => match self.find(name)?.and_then(|id| self.catalog.get(id)) {
                Some(object) if object.labels().is_some() => Type::Enum(object.id),
                Some(_) => return unsupported("a composite type"),
                None => {
                    self.schema_of(name)?;
                    missing::check(Missing::Type, name.name.trim_start_matches('_'))?;
                    fail!(UndefinedObject, "type \"{name}\" does not exist")
                }
            },
        };
        Ok((if syntax.is_array { ty.array()? } else { ty }, Modifier::new(ty, &syntax.modifiers)?))
    }

    /// Returns the name of a type in SQL.
    pub(crate) fn type_name(&self, ty: Type, modifier: Option<Modifier>) -> String {
        match (ty, modifier) {
            (Type::Enum(id), _) => self.shortest_name(id).unwrap_or_else(|| "???".to_owned()),
            (_, Some(modifier)) => ty.format(modifier),
            (_, None) => ty.to_string(),
        }
    }

    /// Does any cast that exists.
    pub(crate) fn cast(&self, value: &Value, from: Type, to: Type) -> Result<Value> {
        let is_text = from == Type::Unknown || from.category() == Category::String;
        match (value, to) {
            (Value::Null, _) => Ok(Value::Null),
            (Value::Array(elements), Type::Array(to)) => {
                let from = from.element().expect("the value has this type");
                elements.iter().map(|element| self.cast(element, from, *to)).collect()
            }
            (_, Type::Enum(id)) => {
                let (label, labels) =
                    (value.text(), self.catalog.get(id).and_then(|it| it.labels()));
                let Some((rank, _)) = labels.into_iter().flatten().find(|it| it.1 == label) else {
                    let name = self.type_name(to, None);
                    fail!(InvalidText, "invalid input value for enum {name}: \"{label}\"")
                };
                Ok(Value::Named(*rank, label.into()))
            }
            _ if to.is_oid_alias() => {
                let oid = if is_text {
                    self.oid_of(value.text(), to)?
                } else {
                    self.cast(value, from, Type::Oid)?.int() as Oid
                };
                let name = match to {
                    _ if oid == 0 => Some("-".to_owned()),
                    Type::Regtype => Some(self.type_name(Type::try_from(oid)?, None)),
                    Type::Regproc => (oid == ARRAY_IN).then(|| "array_in".to_owned()),
                    Type::Regclass => self.shortest_name(oid),
                    _ => self.catalog.name(oid).map(quote_identifier),
                };
                Ok(Value::Named(oid, name.unwrap_or_else(|| oid.to_string()).into()))
            }
            _ if from == Type::Unknown => text::parse(value.text(), to, &self.clock),
            _ => cast::cast(value, from, to, &self.clock),
        }
    }

    pub(crate) fn parse_name(text: &str) -> Result<Name> {
        parse(text, |it| it.any_name()).map_err(|_| error!(InvalidName, "invalid name syntax"))
    }

    fn oid_of(&self, text: &str, alias: Type) -> Result<Oid> {
        text.parse().or_else(|_| match alias {
            Type::Regtype => Ok(self.data_type(&parse(text, |it| it.type_name())?)?.0.oid()),
            Type::Regproc if text.trim_start_matches("pg_catalog.") == "array_in" => Ok(ARRAY_IN),
            Type::Regproc => unsupported("the OID of a function"),
            Type::Regclass => self.relation(&Self::parse_name(text)?),
            _ => self.schema(&Self::parse_name(text)?.to_string()),
        })
    }
}

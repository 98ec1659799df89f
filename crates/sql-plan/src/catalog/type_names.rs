//! From the names and OIDs of types to the types, and back.

use palisade_sql_values::{
    error::{Code, Result, unsupported},
    functions::Extension,
    types::{FIRST_OID, LAST_OID, Modifier, Type},
};

use super::{DataType, Domain, Namespace, Oid};
use crate::{
    missing::{self, Missing},
    syntax::ast::{Name, TypeName},
};

impl DataType {
    /// Returns the type of its arrays, or `0A000`.
    pub fn array(self) -> Result<Self> {
        Ok(Self { ty: self.ty.array()?, domain: self.domain.map(Domain::array), ..self })
    }

    /// Applies the numbers and the brackets behind its name.
    pub(crate) fn as_written(self, syntax: &TypeName) -> Result<Self> {
        let modifier = match self.domain {
            None => self.ty.modifier(&syntax.modifiers)?,
            Some(_) if syntax.modifiers.is_empty() => self.modifier,
            Some(_) => fail!(Syntax, "type modifier is not allowed for type \"{}\"", syntax.name),
        };
        let scalar = Self { modifier, ..self };
        if syntax.is_array { scalar.array() } else { Ok(scalar) }
    }
}

impl Namespace {
    /// Returns the type that a name stands for, with its modifier.
    pub fn data_type(&self, syntax: &TypeName) -> Result<DataType> {
        self.named_type(&syntax.name)?.as_written(syntax)
    }

    fn named_type(&self, name: &Name) -> Result<DataType> {
        if let Some(ty) = Type::named(&name.name)
            && self.has_builtin(ty, name)?
        {
            return Ok(ty.into());
        }
        let found =
            self.find(name)?.and_then(|id| self.catalog.get(id).filter(|object| object.id == id));
        match found {
            Some(object) if let Some(ty) = object.as_data_type() => Ok(ty),
            Some(object) if object.is_system() => unsupported(format_args!("the type {name}")),
            _ if let Some(array) = self.array_with_name(name)? => Ok(array),
            _ => {
                self.schema_of(name)?;
                missing::check(Missing::Type, name.name.trim_start_matches('_'))?;
                fail!(UndefinedObject, "type \"{name}\" does not exist")
            }
        }
    }

    /// Returns true if a name reaches the schema of a built-in type.
    fn has_builtin(&self, ty: Type, name: &Name) -> Result<bool> {
        if Extension::of_type(ty).is_none() {
            return self.is_builtin(name);
        }
        let Some(own) = self.schema_of_extension_type(ty) else { return Ok(false) };
        Ok(match self.schema_of(name)? {
            Some(schema) => schema == own,
            None => self.path(true).any(|schema| schema == own),
        })
    }

    /// Returns the schema of a type that an extension has added to the database.
    pub(crate) fn schema_of_extension_type(&self, ty: Type) -> Option<Oid> {
        Some(self.catalog.extension(Extension::of_type(ty)?.name)?.schema)
    }

    /// Returns the array of a user's type that has a name in `pg_type`.
    fn array_with_name(&self, name: &Name) -> Result<Option<DataType>> {
        let Some(element) = name.name.strip_prefix('_') else { return Ok(None) };
        let element = self.find(&Name { name: element.to_owned(), ..name.clone() })?;
        element.and_then(|id| self.type_of_object(id)).map(DataType::array).transpose()
    }

    fn type_of_object(&self, id: Oid) -> Option<DataType> {
        self.catalog.get(id).filter(|object| object.id == id)?.as_data_type()
    }

    /// Returns the type with an OID, or `42704`.
    pub fn type_with_oid(&self, oid: Oid) -> Result<DataType> {
        self.known_type(oid)?
            .ok_or_else(|| error!(UndefinedObject, "type with OID {oid} does not exist"))
    }

    /// Returns the type with an OID, if there is one. It fails if PostgreSQL may have one.
    pub fn known_type(&self, oid: Oid) -> Result<Option<DataType>> {
        match oid {
            0 => Ok(None),
            1..FIRST_OID if let Some(ty) = Type::builtin(oid) => Ok(Some(ty.into())),
            1..FIRST_OID => unsupported(format_args!("the type with OID {oid}")),
            FIRST_OID..=LAST_OID => Ok(self.type_of_object(oid)),
            _ => match self.type_of_object(oid - LAST_OID).map(DataType::array) {
                Some(Err(error)) if error.code == Code::NotSupported => Ok(None),
                array => array.transpose(),
            },
        }
    }

    /// Returns the name of a type in SQL. Without a modifier, that is the name in messages.
    pub fn type_name(&self, ty: Type, modifier: Option<Modifier>) -> String {
        match (ty.descriptor(), modifier) {
            (Some(id), _) => self.name_of_descriptor(id, ty.is_array()),
            _ if let Some(schema) = self.schema_of_extension_type(ty) => {
                format!("{}{ty}", self.qualifier(schema))
            }
            (None, Some(modifier)) => ty.format(modifier),
            (None, None) => ty.to_string(),
        }
    }

    /// Like [`Namespace::type_name`], for a type that may be a domain.
    pub fn declared_name(&self, declared: DataType, modifier: Option<Modifier>) -> String {
        match declared.domain {
            Some(domain) => self.name_of_descriptor(domain.id(), domain.is_array()),
            None => self.type_name(declared.ty, modifier),
        }
    }

    fn name_of_descriptor(&self, id: Oid, is_array: bool) -> String {
        let name = self.shortest_name(id).unwrap_or_else(|| "???".to_owned());
        if is_array { name + "[]" } else { name }
    }
}

//! All objects of a database at one version.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use palisade_sql_values::{
    characters::CharacterRules,
    collation::Collation,
    error::{Error, Field},
    rows::{Composite, Stored},
    types::{Value, truncate_name},
};

use super::{
    Body, Column, ForeignKey, IndexKey, Object, Oid, builtin::collation_of, keys::Keys,
    stored::Format,
};
use crate::syntax::ast::Deferral;

/// The "schema" in which the schemas have their names.
const ROOT: Oid = 0;

/// A name of this many underscores has the greatest length.
const MAX_UNDERSCORES: usize = 63;

/// All objects of a database at one version. A clone shares the descriptors.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The name of the database.
    pub database: String,
    /// The keys of the database.
    pub keys: Keys,
    /// Random, and replaced by each change.
    pub version: u64,
    /// The format in which all its descriptors are stored.
    pub format: Format,
    /// Those of the database's [properties](super::Properties).
    pub rules: CharacterRules,
    /// The id of an index leads to its table.
    objects: BTreeMap<Oid, Rc<Object>>,
    /// The ids by schema and name.
    ids: BTreeMap<Oid, BTreeMap<Rc<str>, Oid>>,
    /// The parent and the child of each foreign key.
    references: BTreeSet<(Oid, Oid)>,
    /// The table of each constraint.
    constraints: BTreeMap<Oid, Oid>,
    /// The fields of each composite type, which all its values share.
    composites: BTreeMap<Oid, Composite>,
}

impl Catalog {
    /// Returns an object, or the table of an index.
    pub fn get(&self, id: Oid) -> Option<&Rc<Object>> {
        self.objects.get(&id)
    }

    /// Returns the name of an object or an index.
    pub fn name(&self, id: Oid) -> Option<&str> {
        self.get(id)?.names().find(|(known, _)| *known == id).map(|(_, name)| name)
    }

    /// Returns the object or the index with a name in a schema.
    pub fn find(&self, schema: Oid, name: &str) -> Option<Oid> {
        self.ids.get(&schema)?.get(name).copied()
    }

    /// Returns the extension with a name, in whichever schema it is.
    pub fn extension(&self, name: &str) -> Option<&Rc<Object>> {
        let mut namesakes = self.namesakes(name).filter_map(|id| self.get(id));
        namesakes.find(|object| object.body == Body::Extension)
    }

    /// Returns the schema with a name.
    pub fn schema(&self, name: &str) -> Option<Oid> {
        self.find(ROOT, name)
    }

    /// Returns the name of the schema with an id.
    pub fn schema_name(&self, id: Oid) -> Option<&str> {
        self.get(id).filter(|object| object.body == Body::Schema).map(|schema| &*schema.name)
    }

    /// Returns the name that the array of an object's type has in `pg_type`: that of the object,
    /// after as many underscores as make it differ from other objects.
    pub fn array_name(&self, object: &Object) -> String {
        let mut name = object.name.clone();
        for _ in 0..MAX_UNDERSCORES {
            name = truncate_name(&format!("_{name}")).to_owned();
            if self.find(object.schema, &name).is_none() {
                break;
            }
        }
        name
    }

    /// Returns the relations with a name in all schemas.
    pub fn namesakes(&self, name: &str) -> impl Iterator<Item = Oid> {
        self.ids.range(ROOT + 1..).filter_map(move |(_, ids)| ids.get(name).copied())
    }

    /// Returns the number of its objects and indexes.
    pub(crate) fn id_count(&self) -> usize {
        self.objects.len()
    }

    /// Returns each object once, in the order of the ids.
    pub fn objects(&self) -> impl Iterator<Item = &Rc<Object>> {
        self.objects.iter().filter(|(id, object)| **id == object.id).map(|(_, object)| object)
    }

    /// Returns the table that has a constraint.
    pub fn table_of_constraint(&self, id: Oid) -> Option<&Rc<Object>> {
        self.get(*self.constraints.get(&id)?)
    }

    /// Returns a foreign key, with its table.
    pub fn foreign_key(&self, id: Oid) -> Option<(&Rc<Object>, &ForeignKey)> {
        let table = self.table_of_constraint(id)?;
        Some((table, table.foreign_keys.iter().find(|key| key.id == id)?))
    }

    /// Returns the foreign keys that refer to a table, each with its own table.
    pub fn references_to(&self, parent: Oid) -> impl Iterator<Item = (&Rc<Object>, &ForeignKey)> {
        let references = self.references.range((parent, 0)..=(parent, Oid::MAX));
        references.flat_map(move |(_, child)| {
            let child = &self.objects[child];
            let keys = child.foreign_keys.iter().filter(move |key| key.parent == parent);
            keys.map(move |key| (child, key))
        })
    }

    /// Returns when a constraint is checked.
    pub fn deferral_of(&self, constraint: Oid) -> Deferral {
        let of_index = || Some(self.get(constraint)?.index(constraint)?.deferral);
        let of_foreign_key = self.foreign_key(constraint).map(|(_, key)| key.options.deferral);
        of_foreign_key.or_else(of_index).unwrap_or_default()
    }

    /// Returns the collation of a column, which may be that of its domain or of its type.
    pub fn collation_of(&self, column: &Column) -> Option<Collation> {
        let of_domain = || self.get(column.domain?.id())?.domain_value()?.collation;
        column.collation.or_else(of_domain).or_else(|| collation_of(column.ty))
    }

    /// Returns the collation of a key of an index.
    pub fn collation_of_key(&self, table: &Object, key: &IndexKey) -> Option<Collation> {
        key.collation.or_else(|| match key.column() {
            Some(position) => self.collation_of(&table.columns[position]),
            None => collation_of(key.described(table).ty),
        })
    }

    /// Names a table and its schema in an error.
    pub fn with_table(&self, error: Error, table: &Object) -> Error {
        let schema = self.schema_name(table.schema).unwrap_or_default();
        error.with(Field::Schema, schema).with(Field::Table, &table.name)
    }

    /// Adds an object, or replaces it.
    pub fn insert(&mut self, object: Object) {
        self.remove(object.id);
        let object = Rc::new(object);
        self.references.extend(object.foreign_keys.iter().map(|key| (key.parent, object.id)));
        self.constraints.extend(object.constraints().map(|(id, _)| (id, object.id)));
        if object.body == Body::Composite {
            let fields = object.live_columns().map(|(_, column)| column.field()).collect();
            let positions = object.live_columns().map(|(position, _)| position).collect();
            self.composites.insert(object.id, Composite { fields, positions });
        }
        for (id, name) in object.names() {
            self.objects.insert(id, object.clone());
            self.ids.entry(object.schema).or_default().insert(name.into(), id);
        }
    }

    /// Removes an object with its parts, if it exists.
    pub fn remove(&mut self, id: Oid) {
        let Some(object) = self.objects.remove(&id) else { return };
        self.composites.remove(&id);
        for key in &object.foreign_keys {
            self.references.remove(&(key.parent, id));
        }
        for (constraint, _) in object.constraints() {
            self.constraints.remove(&constraint);
        }
        for (part, name) in object.names() {
            self.objects.remove(&part);
            self.ids.entry(object.schema).or_default().remove(name);
        }
    }
}

impl Stored for Catalog {
    fn enum_value(&self, id: Oid, rank: u32) -> Option<Value> {
        Some(Value::Named(rank, self.get(id)?.labels()?.get(&rank)?.as_str().into()))
    }

    fn composite(&self, id: Oid) -> Option<&Composite> {
        self.composites.get(&id)
    }
}

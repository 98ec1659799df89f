//! All objects of a database at one version, and the list of databases.

use std::{collections::BTreeMap, rc::Rc};

use serde::{Deserialize, Serialize};

use super::{Object, Oid, keys::Keys, system};

/// The one record that lies outside all databases.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Databases {
    /// Ids are not used again, so the grants of a dropped database cover no other.
    pub(crate) last_id: Oid,
    pub(crate) ids: BTreeMap<String, Oid>,
}

#[derive(Clone, Debug)]
pub(crate) struct Catalog {
    pub(crate) database: String,
    pub(crate) keys: Keys,
    /// Random, and replaced by each change.
    pub(crate) version: u64,
    /// The id of an index leads to its table.
    objects: BTreeMap<Oid, Rc<Object>>,
    /// The ids by schema and name.
    ids: BTreeMap<Oid, BTreeMap<Rc<str>, Oid>>,
}

impl Catalog {
    /// Returns a catalog that has only `pg_catalog`.
    pub(crate) fn new(database: &str, keys: Keys, version: u64) -> Self {
        let mut catalog = Self {
            database: database.to_owned(),
            keys,
            version,
            objects: BTreeMap::new(),
            ids: BTreeMap::new(),
        };
        system::objects().for_each(|object| catalog.insert(object));
        catalog
    }

    /// Returns an object, or the table of an index.
    pub(crate) fn get(&self, id: Oid) -> Option<&Rc<Object>> {
        self.objects.get(&id)
    }

    pub(crate) fn name(&self, id: Oid) -> Option<&str> {
        self.get(id)?.names().find(|it| it.0 == id).map(|it| it.1)
    }

    pub(crate) fn find(&self, schema: Oid, name: &str) -> Option<Oid> {
        self.ids.get(&schema)?.get(name).copied()
    }

    /// Returns the relations with a name in all schemas.
    pub(crate) fn namesakes(&self, name: &str) -> impl Iterator<Item = Oid> {
        self.ids.range(1..).filter_map(move |(_, ids)| ids.get(name).copied())
    }

    pub(crate) fn schema(&self, name: &str) -> Option<Oid> {
        self.find(0, name)
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &Rc<Object>> {
        self.objects.iter().filter(|(id, object)| **id == object.id).map(|(_, object)| object)
    }

    /// Adds an object, or replaces it.
    pub(crate) fn insert(&mut self, object: Object) {
        self.remove(object.id);
        let object = Rc::new(object);
        for (id, name) in object.names() {
            self.objects.insert(id, object.clone());
            self.ids.entry(object.schema).or_default().insert(name.into(), id);
        }
    }

    pub(crate) fn remove(&mut self, id: Oid) {
        let Some(object) = self.objects.remove(&id) else { return };
        for (id, name) in object.names() {
            self.objects.remove(&id);
            self.ids.entry(object.schema).or_default().remove(name);
        }
    }
}

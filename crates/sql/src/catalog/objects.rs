//! All objects of a database at one version, and the list of databases.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{ForeignKey, Object, Oid, keys::Keys, system};
use crate::types::Value;

#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) database: String,
    pub(crate) keys: Keys,
    /// Random, and replaced by each change.
    pub(crate) version: u64,
    /// The id of an index leads to its table.
    objects: BTreeMap<Oid, Rc<Object>>,
    /// The ids by schema and name.
    ids: BTreeMap<Oid, BTreeMap<Rc<str>, Oid>>,
    /// The parent and the child of each foreign key.
    references: BTreeSet<(Oid, Oid)>,
    /// The table of each constraint.
    constraints: BTreeMap<Oid, Oid>,
}

impl Catalog {
    /// Returns a catalog that has only the objects of the system.
    pub(crate) fn new(database: &str, keys: Keys, version: u64) -> Self {
        thread_local!(static SYSTEM: Catalog = Catalog::of_system());
        Self { database: database.to_owned(), keys, version, ..SYSTEM.with(Self::clone) }
    }

    fn of_system() -> Self {
        let mut catalog = Self::default();
        system::objects().for_each(|object| catalog.insert(object));
        catalog
    }

    /// Returns the foreign keys that refer to a table, each with its own table.
    pub(crate) fn references_to(
        &self,
        parent: Oid,
    ) -> impl Iterator<Item = (&Rc<Object>, &ForeignKey)> {
        let children =
            self.references.range((parent, 0)..=(parent, Oid::MAX)).map(|it| &self.objects[&it.1]);
        let keys =
            children.flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
        keys.filter(move |it| it.1.parent == parent)
    }

    pub(crate) fn table_of_constraint(&self, id: Oid) -> Option<&Rc<Object>> {
        self.get(*self.constraints.get(&id)?)
    }

    pub(crate) fn foreign_key(&self, id: Oid) -> Option<(&Rc<Object>, &ForeignKey)> {
        let table = self.table_of_constraint(id)?;
        Some((table, table.foreign_keys.iter().find(|it| it.id == id)?))
    }

    pub(crate) fn enum_value(&self, id: Oid, rank: u32) -> Option<Value> {
        Some(Value::Named(rank, self.get(id)?.labels()?.get(&rank)?.as_str().into()))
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
        self.references.extend(object.foreign_keys.iter().map(|it| (it.parent, object.id)));
        self.constraints.extend(object.constraints().map(|it| (it.0, object.id)));
        for (id, name) in object.names() {
            self.objects.insert(id, object.clone());
            self.ids.entry(object.schema).or_default().insert(name.into(), id);
        }
    }

    pub(crate) fn remove(&mut self, id: Oid) {
        let Some(object) = self.objects.remove(&id) else { return };
        object.foreign_keys.iter().for_each(|it| _ = self.references.remove(&(it.parent, id)));
        object.constraints().for_each(|it| _ = self.constraints.remove(&it.0));
        for (id, name) in object.names() {
            self.objects.remove(&id);
            self.ids.entry(object.schema).or_default().remove(name);
        }
    }
}

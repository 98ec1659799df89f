//! The items that can't exist without other items.

use std::collections::{BTreeMap, BTreeSet};

use palisade_sql_values::functions::Extension;

use super::{Body, Catalog, Definition, Item, Object, Oid, PartId};

pub(crate) struct Dependency {
    pub item: Item,
    pub on: Item,
    /// True if the item is dropped with the other one also without `CASCADE`.
    pub(crate) is_automatic: bool,
}

impl Definition {
    fn needs(&self) -> impl Iterator<Item = Item> {
        let parts = self.parts.iter().flat_map(|part| {
            let PartId { object, position } = part.id;
            [Item::Object(object), Item::Column(object, position)]
        });
        self.relations.iter().map(|relation| Item::Object(relation.id)).chain(parts)
    }
}

impl Object {
    /// Returns those of the object and of its parts.
    pub(crate) fn dependencies(&self) -> Vec<Dependency> {
        let (own, column, mut all) =
            (Item::Object(self.id), |at| Item::Column(self.id, at), Vec::new());
        let mut add = |item, on, is_automatic| all.push(Dependency { item, on, is_automatic });
        let is_own = |item| matches!(item, Item::Object(id) | Item::Column(id, _) if id == self.id);
        add(own, Item::Object(self.schema), false);
        if let Body::View(query) = &self.body {
            query.needs().for_each(|on| add(own, on, false));
        }
        if let Some(owner) = self.sequence().and_then(|sequence| sequence.owner) {
            add(own, Item::Column(owner.object, owner.position), true);
        }
        for (at, own_column) in self.live_columns() {
            add(column(at), own, true);
            add(Item::Default(self.id, at), column(at), true);
            if let Some((user, id)) = self.user_of_type(at).zip(own_column.data_type().descriptor())
            {
                add(user, Item::Object(id), false);
            }
            let user =
                if own_column.is_generated { column(at) } else { Item::Default(self.id, at) };
            own_column
                .default
                .iter()
                .flat_map(Definition::needs)
                .for_each(|on| add(user, on, false));
        }
        for index in &self.indexes {
            add(Item::Object(index.id), Item::Constraint(index.id), true);
            add(Item::Constraint(index.id), Item::Object(index.id), true);
            let columns = index.columns().chain(index.included.iter().copied());
            for on in columns.map(column).chain(index.definitions().flat_map(Definition::needs)) {
                add(Item::Object(index.id), on, is_own(on));
            }
        }
        for check in &self.checks {
            check.condition.needs().for_each(|on| add(Item::Constraint(check.id), on, is_own(on)));
        }
        for key in &self.foreign_keys {
            key.columns.iter().for_each(|at| add(Item::Constraint(key.id), column(*at), true));
            add(Item::Constraint(key.id), Item::Object(key.parent_index), false);
        }
        all
    }

    /// Returns the item that is dropped with the type of a column. A view depends on its query.
    fn user_of_type(&self, position: usize) -> Option<Item> {
        match self.body {
            Body::Table | Body::Composite => Some(Item::Column(self.id, position)),
            Body::Domain => Some(Item::Object(self.id)),
            _ => None,
        }
    }

    /// Returns true if it or one of its parts depends on an item.
    pub fn uses(&self, item: Item) -> bool {
        self.dependencies().iter().any(|dependency| dependency.on == item)
    }
}

impl Catalog {
    /// Returns all dependencies of an object, also those of its columns on extensions.
    pub(crate) fn dependencies_of(&self, object: &Object) -> Vec<Dependency> {
        let of_extensions = object.live_columns().filter_map(|(position, column)| {
            let extension = self.extension(Extension::of_type(column.ty)?.name)?;
            let (item, on) = (object.user_of_type(position)?, Item::Object(extension.id));
            Some(Dependency { item, on, is_automatic: false })
        });
        object.dependencies().into_iter().chain(of_extensions).collect()
    }

    /// Returns a type with the objects that use it, also within other types.
    pub fn users_of_type(&self, id: Oid) -> BTreeSet<Oid> {
        let mut users = BTreeMap::<_, BTreeSet<_>>::new();
        for object in self.objects().filter(|object| !object.is_system()) {
            for Dependency { on, .. } in object.dependencies() {
                users.entry(on).or_default().insert(object.id);
            }
        }
        let (mut found, mut pending) = (BTreeSet::new(), vec![id]);
        while let Some(id) = pending.pop() {
            found.insert(id);
            if self.get(id).is_some_and(|object| object.kind().is_type()) {
                pending.extend(users.remove(&Item::Object(id)).unwrap_or_default());
            }
        }
        found
    }

    /// Returns the composite types and the domains that have a part of one of some types.
    pub fn types_with_part(&self, types: &BTreeSet<Oid>) -> BTreeSet<Oid> {
        let has_part = |object: &Object| {
            object.kind().is_type() && object.columns.iter().any(|column| column.is_of_any(types))
        };
        self.objects().filter(|object| has_part(object)).map(|object| object.id).collect()
    }

    /// Returns a type with all types whose values contain one of its values, at any depth.
    pub fn types_containing(&self, id: Oid) -> BTreeSet<Oid> {
        let (mut all, mut latest) = (BTreeSet::new(), BTreeSet::from([id]));
        while !latest.is_empty() {
            all.extend(&latest);
            latest = &self.types_with_part(&latest) - &all;
        }
        all
    }

    /// Returns some items with all that are dropped with them.
    pub fn with_dependents(&self, items: &[Item], cascades: bool) -> BTreeSet<Item> {
        let mut dependents = BTreeMap::<_, Vec<_>>::new();
        let all = self
            .objects()
            .filter(|object| !object.is_system())
            .flat_map(|object| self.dependencies_of(object));
        all.filter(|dependency| cascades || dependency.is_automatic).for_each(|dependency| {
            dependents.entry(dependency.on).or_default().push(dependency.item);
        });
        let (mut found, mut pending) = (BTreeSet::new(), items.to_vec());
        while let Some(item) = pending.pop() {
            found.insert(item);
            pending.extend(dependents.remove(&item).unwrap_or_default());
        }
        found
    }
}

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
        let is_own = |it| matches!(it, Item::Object(id) | Item::Column(id, _) if id == self.id);
        add(own, Item::Object(self.schema), false);
        if let Body::View(query) = &self.body {
            query.needs().for_each(|on| add(own, on, false));
        }
        if let Some(owner) = self.sequence().and_then(|sequence| sequence.owner) {
            add(own, Item::Column(owner.object, owner.position), true);
        }
        for (at, it) in self.live_columns() {
            add(column(at), own, true);
            add(Item::Default(self.id, at), column(at), true);
            if let Some((user, id)) = self.user_of_type(at).zip(it.data_type().descriptor()) {
                add(user, Item::Object(id), false);
            }
            let user = if it.is_generated { column(at) } else { Item::Default(self.id, at) };
            it.default.iter().flat_map(Definition::needs).for_each(|on| add(user, on, false));
        }
        for it in &self.indexes {
            add(Item::Object(it.id), Item::Constraint(it.id), true);
            add(Item::Constraint(it.id), Item::Object(it.id), true);
            let columns = it.columns().chain(it.included.iter().copied());
            for on in columns.map(column).chain(it.definitions().flat_map(Definition::needs)) {
                add(Item::Object(it.id), on, is_own(on));
            }
        }
        for it in &self.checks {
            it.condition.needs().for_each(|on| add(Item::Constraint(it.id), on, is_own(on)));
        }
        for it in &self.foreign_keys {
            it.columns.iter().for_each(|at| add(Item::Constraint(it.id), column(*at), true));
            add(Item::Constraint(it.id), Item::Object(it.parent_index), false);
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
        self.dependencies().iter().any(|it| it.on == item)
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
        let all =
            self.objects().filter(|it| !it.is_system()).flat_map(|it| self.dependencies_of(it));
        all.filter(|it| cascades || it.is_automatic)
            .for_each(|it| dependents.entry(it.on).or_default().push(it.item));
        let (mut found, mut pending) = (BTreeSet::new(), items.to_vec());
        while let Some(item) = pending.pop() {
            found.insert(item);
            pending.extend(dependents.remove(&item).unwrap_or_default());
        }
        found
    }
}

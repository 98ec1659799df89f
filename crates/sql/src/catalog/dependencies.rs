//! The items that can't exist without other items.

use std::collections::{BTreeMap, BTreeSet};

use super::{Body, Catalog, Definition, Item, Object};
use crate::types::Type;

pub(crate) struct Dependency {
    pub(crate) item: Item,
    pub(crate) on: Item,
    /// True if the item is dropped with the other one also without `CASCADE`.
    pub(crate) is_automatic: bool,
}

impl Definition {
    fn needs(&self) -> impl Iterator<Item = Item> {
        let parts =
            self.parts.iter().flat_map(|&((id, at), _)| [Item::Object(id), Item::Column(id, at)]);
        self.relations.iter().map(|it| Item::Object(it.1)).chain(parts)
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
        if let Some((table, at)) = self.sequence().and_then(|it| it.owner) {
            add(own, Item::Column(table, at), true);
        }
        for (at, it) in self.live_columns() {
            add(column(at), own, true);
            add(Item::Default(self.id, at), column(at), true);
            if let (Type::Enum(id), Body::Table) = (it.ty, &self.body) {
                add(column(at), Item::Object(id), false);
            }
            let user = if it.is_generated { column(at) } else { Item::Default(self.id, at) };
            it.default.iter().flat_map(Definition::needs).for_each(|on| add(user, on, false));
        }
        for it in &self.indexes {
            add(Item::Object(it.id), Item::Constraint(it.id), true);
            add(Item::Constraint(it.id), Item::Object(it.id), true);
            for on in it.columns().map(column).chain(it.definitions().flat_map(Definition::needs)) {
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

    pub(crate) fn uses(&self, item: Item) -> bool {
        self.dependencies().iter().any(|it| it.on == item)
    }
}

impl Catalog {
    /// Returns some items with all that are dropped with them.
    pub(crate) fn with_dependents(&self, items: &[Item], cascades: bool) -> BTreeSet<Item> {
        let mut dependents = BTreeMap::<_, Vec<_>>::new();
        let all = self.objects().filter(|it| !it.is_system()).flat_map(|it| it.dependencies());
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

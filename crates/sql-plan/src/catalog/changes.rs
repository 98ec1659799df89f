//! Merges the changes that two transactions have made to the same catalog.
//!
//! Each change is described by the locks that it needs. Two changes can be merged if those do not
//! conflict, whether or not the transactions have really held them.
//!
//! ```text
//! CREATE VIEW v AS TABLE t     Name("v")   Change(v)   Use(t)   Use(public)
//! CREATE TABLE u (id int)      Name("u")   Change(u)   Use(public)             merges with it
//! DROP TABLE t                 Change(t)                                       conflicts with it
//! ```

use std::collections::BTreeSet;

use super::{Body, Catalog, Dependency, ForeignKey, Item, Object, Oid};

/// A part of the catalog that no other transaction may change before a change has committed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CatalogLock {
    /// No other transaction gives this name to an object. That covers all schemas, because a new
    /// object hides its namesakes.
    Name(String),
    /// No other transaction changes or drops this object.
    Use(Oid),
    /// No other transaction changes, drops or uses this object.
    Change(Oid),
    /// No other transaction commits any change.
    Whole,
}

impl CatalogLock {
    /// Returns true if it conflicts with one of the locks of another transaction.
    pub fn conflicts_with(&self, others: &BTreeSet<Self>) -> bool {
        match self {
            Self::Name(_) => others.contains(self),
            Self::Use(id) => others.contains(&Self::Change(*id)),
            Self::Change(id) => others.contains(self) || others.contains(&Self::Use(*id)),
            Self::Whole => !others.is_empty(),
        }
    }
}

impl Catalog {
    /// Returns the object that an item is or belongs to.
    pub fn holder(&self, item: Item) -> Option<&Object> {
        let (Item::Object(id) | Item::Constraint(id) | Item::Column(id, _) | Item::Default(id, _)) =
            item;
        self.get(id).or_else(|| self.table_of_constraint(id)).map(|object| &**object)
    }

    /// Returns the locks of the change that has led from an old descriptor of an object to the one
    /// in this catalog. Either may be absent.
    pub fn locks_of_change(&self, id: Oid, old: Option<&Object>) -> BTreeSet<CatalogLock> {
        let mut locks = BTreeSet::from([CatalogLock::Change(id)]);
        let Some(new) = self.get(id) else { return locks };
        let same_schema = old.filter(|old| old.schema == new.schema);
        for (part, name) in new.names() {
            if same_schema.is_none_or(|old| !old.names().any(|known| known == (part, name))) {
                locks.insert(CatalogLock::Name(name.to_owned()));
            }
        }
        let has_only_new_version =
            old.is_some_and(|old| Object { version: new.version, ..old.clone() } == **new);
        if !has_only_new_version {
            locks.extend(self.used_by(new, old).into_iter().map(CatalogLock::Use));
        }
        locks
    }

    /// Returns the other objects on whose present state a new descriptor relies.
    fn used_by(&self, new: &Object, old: Option<&Object>) -> BTreeSet<Oid> {
        // A change of the parent that concerns such a key also changes its table.
        let is_unchanged = |key: &&ForeignKey| {
            let has_same_type = |old: &Object, at: usize| old.columns[at].ty == new.columns[at].ty;
            old.is_some_and(|old| {
                old.foreign_keys.contains(key)
                    && key.columns.iter().all(|at| has_same_type(old, *at))
            })
        };
        let unchanged = new.foreign_keys.iter().filter(is_unchanged);
        let unchanged = BTreeSet::from_iter(unchanged.map(|key| Item::Constraint(key.id)));
        let (mut used, mut pending) = (BTreeSet::new(), self.dependencies_of(new));
        while let Some(Dependency { item, on, .. }) = pending.pop() {
            let Some(object) = self.holder(on).filter(|_| !unchanged.contains(&item)) else {
                continue;
            };
            let is_found = object.id != new.id && !object.is_system() && used.insert(object.id);
            // Two replaced views could close a cycle through further ones.
            if is_found && old.is_some() && matches!(object.body, Body::View(_)) {
                pending.extend(object.dependencies());
            }
        }
        used
    }

    /// Returns the locks of all changes that have led from an older catalog to this one.
    pub fn locks_since(&self, older: &Self) -> BTreeSet<CatalogLock> {
        let locks_of = |id| self.locks_of_change(id, older.get(id).map(|object| &**object));
        self.changed_since(older).into_iter().flat_map(locks_of).collect()
    }

    /// Returns a newer catalog with the changes that this one has over `base`. The locks of both
    /// changes must not conflict, and only one of them may have changed the format.
    pub fn rebased(&self, base: &Self, newer: &Self) -> Self {
        let (changed, mut merged) = (self.changed_since(base), newer.clone());
        // Two objects may have swapped their names.
        for id in &changed {
            merged.remove(*id);
        }
        for object in changed.iter().filter_map(|id| self.get(*id)) {
            merged.insert((**object).clone());
        }
        if self.format != base.format {
            merged.format = self.format;
        }
        // It is as random as the others, and is that of `newer` if this catalog has no changes.
        merged.version ^= self.version ^ base.version;
        merged
    }

    /// Returns true if an object was created, changed or dropped since an older catalog.
    pub fn has_changed(&self, id: Oid, older: &Self) -> bool {
        let version_in = |catalog: &Self| catalog.get(id).map(|object| object.version);
        version_in(self) != version_in(older)
    }

    fn changed_since(&self, older: &Self) -> BTreeSet<Oid> {
        let ids = self.objects().chain(older.objects()).map(|object| object.id);
        ids.filter(|id| self.has_changed(*id, older)).collect()
    }
}

//! Changes of the catalog. The transactions of a database make them one at a time.

use std::{collections::BTreeSet, rc::Rc};

use palisade_client::Prefix;

use super::{
    databases::{add_database, encode, lock_databases, version_bytes},
    guards::Guards,
    transaction::Transaction,
};
use crate::{
    catalog::{Object, Oid, keys::Keys},
    error::{Result, Retry},
};

impl Transaction {
    /// Makes the whole catalog current until the transaction ends.
    pub(crate) async fn lock_catalog(&mut self) -> Result<()> {
        let (key, version) = (self.catalog.keys.version(), version_bytes(self.catalog.version));
        if !self.has_ddl && self.locking().await?.get_for_update(key).await? != Some(version) {
            return Err(Retry::StaleCatalog.into());
        }
        self.has_ddl = true;
        self.guards = Guards::default();
        Ok(())
    }

    /// Stores or deletes a descriptor, once no other transaction relies on it.
    async fn replace(&mut self, id: Oid, object: Option<Object>) -> Result<()> {
        assert!(self.has_ddl, "the catalog is locked before it changes");
        let (keys, version) = (self.catalog.keys, self.store.environment.random_u64());
        let (tx, object) = (self.locking().await?, object.map(|it| Object { version, ..it }));
        tx.get_for_update(keys.guard(id)).await?;
        tx.put(keys.version(), version_bytes(version))?;
        match &object {
            Some(object) => {
                tx.put(keys.descriptor(id), encode(object))?;
                tx.put(keys.guard(id), version_bytes(version))?;
            }
            None => {
                tx.delete(keys.descriptor(id))?;
                tx.delete(keys.guard(id))?;
            }
        }
        let catalog = Rc::make_mut(&mut self.catalog);
        catalog.version = version;
        match object {
            Some(object) => catalog.insert(object),
            None => catalog.remove(id),
        }
        Ok(())
    }

    /// Replaces the guards of objects whose meaning changes although their descriptors stay.
    pub(crate) async fn invalidate(&mut self, ids: BTreeSet<Oid>) -> Result<()> {
        for id in ids {
            let guarded = self.catalog.get(id).and_then(|it| self.catalog.get(it.guard()));
            if let Some(object) = guarded.filter(|it| !it.is_system()).map(|it| (**it).clone()) {
                self.replace(object.id, Some(object)).await?;
            }
        }
        Ok(())
    }

    /// Returns the other objects that a change affects: those that a new name may hide, the owner
    /// of a sequence, and the parents of changed foreign keys.
    fn affected(&self, id: Oid, new: Option<&Object>) -> BTreeSet<Oid> {
        let (old, mut ids) = (self.catalog.get(id).map(|it| &**it), BTreeSet::new());
        if let Some(new) = new.filter(|it| it.schema != 0) {
            let names =
                new.names().filter(|(id, name)| self.catalog.find(new.schema, name) != Some(*id));
            ids.extend(names.flat_map(|(_, name)| self.catalog.namesakes(name)));
        }
        for (one, other) in [(old, new), (new, old)] {
            let keys = one.into_iter().flat_map(|it| &it.foreign_keys);
            let changed = keys.filter(|key| other.is_none_or(|it| !it.foreign_keys.contains(key)));
            ids.extend(changed.map(|it| it.parent).chain(one.map(Object::guard)));
        }
        ids.remove(&id);
        ids
    }

    pub(crate) async fn put_object(&mut self, object: Object) -> Result<()> {
        self.invalidate(self.affected(object.id, Some(&object))).await?;
        self.replace(object.id, Some(object)).await
    }

    pub(crate) async fn remove_object(&mut self, object: &Object) -> Result<()> {
        self.invalidate(self.affected(object.id, None)).await?;
        self.replace(object.id, None).await?;
        // The counter of a sequence stays: a transaction with an older snapshot may still draw from
        // it.
        let key = object.sequence().is_none().then(|| self.catalog.keys.counter(object.id));
        let tx = self.locking().await?;
        Ok(key.into_iter().try_for_each(|key| tx.delete(key))?)
    }

    /// Deletes the rows of a table, or the entries of an index, with this number.
    pub(crate) async fn clear_index(&mut self, table: Oid, number: u32) -> Result<()> {
        let prefix = self.catalog.keys.prefix(&[table, number]);
        Ok(self.locking().await?.clear_span(Prefix(prefix))?)
    }

    /// Deletes the rows of a table, and all their entries.
    pub(crate) async fn clear_table(&mut self, table: Oid) -> Result<()> {
        let span =
            self.catalog.keys.prefix(&[table, 1])..self.catalog.keys.prefix(&[table, u32::MAX]);
        Ok(self.locking().await?.clear_span(span)?)
    }

    pub(crate) async fn create_database(&mut self, name: &str) -> Result<()> {
        let version = self.store.environment.random_u64();
        let tx = self.locking().await?;
        let databases = lock_databases(tx).await?.unwrap_or_default();
        add_database(tx, databases, name, version)
    }

    /// Returns false if it does not exist.
    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<bool> {
        if name == self.catalog.database {
            fail!(ObjectInUse, "cannot drop the currently open database");
        }
        let tx = self.locking().await?;
        let mut databases = lock_databases(tx).await?.unwrap_or_default();
        let Some(id) = databases.remove(name) else { return Ok(false) };
        tx.put(Keys::of_databases(), databases.to_bytes())?;
        Ok(tx.clear_span(Prefix(Keys(id).prefix(&[]))).map(|()| true)?)
    }
}

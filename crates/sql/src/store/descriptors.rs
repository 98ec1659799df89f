//! Changes of the catalog. The transactions of a database make them one at a time.

use std::rc::Rc;

use palisade_client::Prefix;

use super::{
    databases::{add_database, encode, lock_databases, version_bytes},
    transaction::Transaction,
};
use crate::{
    catalog::{Object, Oid, SYSTEM_SCHEMA, keys::Keys},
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
        self.unchecked.clear();
        Ok(())
    }

    /// Stores or deletes a descriptor, once no other transaction relies on it.
    async fn replace(&mut self, id: Oid, object: Option<Object>) -> Result<()> {
        assert!(self.has_ddl, "the catalog is locked before it changes");
        let (keys, version) = (self.catalog.keys, rand::random());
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

    /// Also replaces the guards of the objects that a new name may hide, and that of an owner.
    pub(crate) async fn put_object(&mut self, object: Object) -> Result<()> {
        let new_names =
            object.names().filter(|(id, _)| self.catalog.get(*id).is_none() && object.schema != 0);
        let hidden = new_names.flat_map(|(_, name)| self.catalog.namesakes(name));
        let affected = hidden
            .chain(object.sequence().and_then(|it| Some(it.owner?.0)))
            .filter_map(|id| self.catalog.get(id));
        let owners = affected
            .map(|it| it.sequence().and_then(|it| self.catalog.get(it.owner?.0)).unwrap_or(it));
        for other in Vec::from_iter(owners.filter(|it| it.schema != SYSTEM_SCHEMA).cloned()) {
            self.replace(other.id, Some((*other).clone())).await?;
        }
        self.replace(object.id, Some(object)).await
    }

    pub(crate) async fn remove_object(&mut self, object: &Object) -> Result<()> {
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
        let tx = self.locking().await?;
        let databases = lock_databases(tx).await?.unwrap_or_default();
        add_database(tx, databases, name)
    }

    /// Returns false if it does not exist.
    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<bool> {
        if name == self.catalog.database {
            fail!(ObjectInUse, "cannot drop the currently open database");
        }
        let tx = self.locking().await?;
        let mut databases = lock_databases(tx).await?.unwrap_or_default();
        let Some(id) = databases.ids.remove(name) else { return Ok(false) };
        tx.put(Keys::of_databases(), encode(&databases))?;
        Ok(tx.clear_span(Prefix(Keys(id).prefix(&[]))).map(|()| true)?)
    }
}

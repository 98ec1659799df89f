//! Changes of the catalog. The transactions of a database make them one at a time.

use std::{collections::BTreeSet, rc::Rc};

use bytes::Bytes;
use palisade_client::Prefix;
use palisade_sql_plan::catalog::{
    Object, Oid,
    stored::{Format, NewFeature},
};
use palisade_sql_values::error::{Result, Retry};
use palisade_wire::Strength;

use super::{
    databases::version_bytes, errors::of_client, guards::Guards, transaction::Transaction,
};

impl Transaction {
    /// Makes the whole catalog current until the transaction ends.
    pub(crate) async fn lock_catalog(&mut self) -> Result<()> {
        let (key, version) = (self.catalog.keys.version(), version_bytes(self.catalog.version));
        if !self.has_ddl
            && self.wait_for(async |tx| tx.get_for_update(key).await).await? != Some(version)
        {
            return Err(Retry::StaleCatalog.into());
        }
        self.has_ddl = true;
        self.guards = Guards::default();
        Ok(())
    }

    /// Like [`Transaction::lock_catalog`], but first waits for some objects, so that other DDL goes
    /// on meanwhile. It does not keep them while it waits for the catalog, whose holder may need
    /// them.
    pub(crate) async fn lock_catalog_after(&mut self, ids: &[Oid]) -> Result<()> {
        let objects = ids.iter().filter_map(|id| self.catalog.get(*id));
        let guards = BTreeSet::from_iter(objects.filter(|it| !it.is_system()).map(|it| it.guard()));
        if !self.has_ddl && !guards.is_empty() && self.store.has_patient_locks() {
            let mark = self.locking().await?.lock_mark();
            for id in guards {
                self.lock_object(id).await?;
            }
            if self.try_lock(&self.catalog.keys.version(), Strength::Exclusive).await?.is_none() {
                self.locking().await?.release_locks_since(mark);
                self.guards.uncheck_all();
            }
        }
        self.lock_catalog().await
    }

    /// Stores or deletes a descriptor, once no other transaction relies on it.
    async fn replace(&mut self, id: Oid, object: Option<Object>) -> Result<()> {
        assert!(self.has_ddl, "the catalog is locked before it changes");
        let (keys, version) = (self.catalog.keys, self.store.environment.random_u64());
        let object = object.map(|object| Object { version, ..object });
        let descriptor = match &object {
            Some(object) => Some(self.encode(object).await?),
            None => None,
        };
        self.lock_object(id).await?;
        let tx = self.locking().await?;
        tx.put(keys.version(), version_bytes(version)).map_err(of_client)?;
        match descriptor {
            Some(descriptor) => {
                tx.put(keys.descriptor(id), descriptor).map_err(of_client)?;
                tx.put(keys.guard(id), version_bytes(version)).map_err(of_client)?;
            }
            None => {
                tx.delete(keys.descriptor(id)).map_err(of_client)?;
                tx.delete(keys.guard(id)).map_err(of_client)?;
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

    /// Returns the bytes of a descriptor. The first one that needs the tagged format changes the
    /// format of the whole catalog.
    async fn encode(&mut self, object: &Object) -> Result<Bytes> {
        loop {
            match self.catalog.format.encode(object) {
                Ok(descriptor) => return Ok(descriptor),
                Err(feature) => Box::pin(self.change_to_tagged_format(feature)).await?,
            }
        }
    }

    /// Makes sure that no program of release 4 reads a value that the transaction is to store.
    pub(crate) async fn admit(&mut self, feature: NewFeature) -> Result<()> {
        if self.catalog.format == Format::Release4 {
            self.lock_catalog().await?;
            self.change_to_tagged_format(feature).await?;
        }
        Ok(())
    }

    /// Stores all descriptors again. That replaces all guards, so a program of release 4 has to
    /// read the catalog before it uses any object, also in an open session. It then fails.
    async fn change_to_tagged_format(&mut self, NewFeature(feature): NewFeature) -> Result<()> {
        assert_eq!(self.catalog.format, Format::Release4, "the tagged format holds all features");
        self.store.check_finalized(feature).await?;
        let key = self.catalog.keys.format();
        self.locking().await?.put(key, vec![Format::Tagged as u8]).map_err(of_client)?;
        Rc::make_mut(&mut self.catalog).format = Format::Tagged;
        let before = self.catalog.clone();
        for object in before.objects().filter(|object| !object.is_system()) {
            self.replace(object.id, Some((**object).clone())).await?;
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
    /// of a sequence, the users of a type, and the parents of changed foreign keys.
    fn affected(&self, id: Oid, new: Option<&Object>) -> BTreeSet<Oid> {
        let (old, mut ids) = (self.catalog.get(id).map(|it| &**it), BTreeSet::new());
        if let Some(new) = new.filter(|it| it.schema != 0) {
            let names =
                new.names().filter(|(id, name)| self.catalog.find(new.schema, name) != Some(*id));
            ids.extend(names.flat_map(|(_, name)| self.catalog.namesakes(name)));
        }
        if old.zip(new).is_some_and(|(old, _)| old.kind().is_type()) {
            ids.extend(self.catalog.users_of_type(id));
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
        key.into_iter().try_for_each(|key| tx.delete(key)).map_err(of_client)
    }

    /// Deletes the rows of a table, or the entries of an index, with this number.
    pub(crate) async fn clear_index(&mut self, table: Oid, number: u32) -> Result<()> {
        let prefix = self.catalog.keys.prefix(&[table, number]);
        self.locking().await?.clear_span(Prefix(prefix)).map_err(of_client)
    }

    /// Deletes the rows of a table, and all their entries.
    pub(crate) async fn clear_table(&mut self, table: Oid) -> Result<()> {
        let span =
            self.catalog.keys.prefix(&[table, 1])..self.catalog.keys.prefix(&[table, u32::MAX]);
        self.locking().await?.clear_span(span).map_err(of_client)
    }
}

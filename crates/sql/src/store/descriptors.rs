//! Writes descriptors and their guards, as [changes of the catalog](super::rebasing).

use std::collections::BTreeSet;

use bytes::Bytes;
use palisade_client::Prefix;
use palisade_sql_plan::catalog::{
    Object, Oid,
    stored::{Format, NewFeature},
};
use palisade_sql_values::error::{Result, Retry};

use super::{
    databases::version_bytes, errors::of_client, statistics::RowChanges, transaction::Transaction,
};

impl Transaction {
    /// Locks the objects that a statement names, so that it sees them as their last holder has left
    /// them. Then takes the present catalog.
    pub(crate) async fn begin_ddl(&mut self, named: &[Oid]) -> Result<()> {
        let objects = named.iter().filter_map(|id| self.catalog.get(*id));
        let stored = objects.filter(|object| !object.is_system());
        for id in BTreeSet::from_iter(stored.map(|object| object.guard())) {
            self.lock_object(id).await?;
        }
        self.catch_up().await?;
        self.is_in_ddl = true;
        Ok(())
    }

    /// Stores or deletes a descriptor, once no other transaction relies on it.
    async fn replace(&mut self, id: Oid, object: Option<Object>) -> Result<()> {
        let (keys, version) = (self.catalog.keys, self.store.environment.random_u64());
        let object = object.map(|object| Object { version, ..object });
        let descriptor = match &object {
            Some(object) => Some(self.encode(object).await?),
            None => None,
        };
        let (guard, old) = (self.lock_object(id).await?, self.catalog.get(id).cloned());
        // The schema `public` has the version 0, and no guard, until its first change.
        let old_version = old.as_ref().map(|old| old.version).filter(|version| *version != 0);
        if guard != old_version.map(version_bytes) {
            return Err(Retry::StaleCatalog.into());
        }
        let tx = self.locking().await?;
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
        let catalog = self.own_catalog();
        catalog.version = version;
        match object {
            Some(object) => catalog.insert(object),
            None => catalog.remove(id),
        }
        self.need_locks(self.catalog.locks_of_change(id, old.as_deref()));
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
        self.own_catalog().format = Format::Tagged;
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
            // A name that returns within the transaction has hidden its namesakes all along.
            let is_new = |name: &str| {
                [&self.catalog, self.base_catalog()]
                    .iter()
                    .all(|known| known.find(new.schema, name).is_none())
            };
            let names = new.names().filter(|(_, name)| is_new(name));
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

    /// Deletes the rows of a table, all their entries, and their statistics.
    pub(crate) async fn clear_table(&mut self, table: Oid) -> Result<()> {
        let span =
            self.catalog.keys.prefix(&[table, 1])..self.catalog.keys.prefix(&[table, u32::MAX]);
        let statistics = self.catalog.keys.statistics(table);
        self.count_changes(table, RowChanges { has_cleared: true, ..RowChanges::default() });
        let tx = self.locking().await?;
        tx.clear_span(span).and_then(|()| tx.delete(statistics)).map_err(of_client)
    }
}

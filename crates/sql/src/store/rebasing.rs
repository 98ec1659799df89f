//! Lets the transactions of a database change its catalog side by side.
//!
//! A try has its own catalog: a committed one, the *base*, with its changes. Before the answer of a
//! statement leaves, the try takes the [locks](CatalogLock) of those changes, and moves them onto
//! the present catalog. Its commit does that once more, under the lock of the catalog's version.
//!
//! Invariant: a try takes a newer base only if the changes since the old one do not conflict with
//! its own. So the catalog stays consistent even if a failover has lost the locks. Those only make
//! the second of two conflicting statements wait, instead of failing a commit.

use std::rc::Rc;

use palisade_sql_plan::{
    catalog::{Catalog, CatalogLock, Oid},
    settings::Isolation,
};
use palisade_sql_values::error::{Error, Result, Retry};
use palisade_wire::Strength;

use super::{
    catalog_changes::CatalogChanges,
    databases::{Fault, version_bytes},
    errors::of_client,
    guards::WHOLE_CATALOG,
    transaction::Transaction,
};

impl Transaction {
    /// Returns its catalog in order to change it.
    pub(super) fn own_catalog(&mut self) -> &mut Catalog {
        self.changes();
        Rc::make_mut(&mut self.catalog)
    }

    /// Notes locks that the statement needs. The check of the guards takes them.
    pub(crate) fn need_locks(&mut self, locks: impl IntoIterator<Item = CatalogLock>) {
        self.changes().add(locks);
    }

    /// Notes the error of a statement that may stem from the presence or the absence of any name.
    /// A serializable transaction that can go on after it keeps its catalog. So if it has DDL, that
    /// of others must wait.
    pub(crate) fn note_unbound(&mut self, error: &Error, isolation: Isolation) {
        let has_savepoint = self.savepoints.len() > usize::from(self.statement_mark.is_some());
        if error.is_repeatable() && isolation == Isolation::Serializable && has_savepoint {
            self.has_unbound_statement = true;
            if let Some(changes) = &mut self.catalog_changes {
                changes.add([CatalogLock::Whole]);
            }
        }
    }

    fn changes(&mut self) -> &mut CatalogChanges {
        self.catalog_changes.get_or_insert_with(|| {
            let mut changes = CatalogChanges::new(self.catalog.clone());
            changes.add(self.has_unbound_statement.then_some(CatalogLock::Whole));
            Box::new(changes)
        })
    }

    /// Returns its catalog without its own changes.
    pub(super) fn base_catalog(&self) -> &Rc<Catalog> {
        self.catalog_changes.as_ref().map_or(&self.catalog, |changes| &changes.base)
    }

    /// Returns true if it has created, changed or dropped an object, and so has locked its guard.
    pub(super) fn has_changed(&self, id: Oid) -> bool {
        let changes = self.catalog_changes.as_ref();
        changes.is_some_and(|changes| self.catalog.has_changed(id, &changes.base))
    }

    /// Returns the catalog that a new statement would get, without taking it.
    pub(crate) async fn current_catalog(&self) -> Result<Rc<Catalog>> {
        if self.past_us.is_some() {
            return Ok(self.catalog.clone());
        }
        let newer = self.store.current(self.base_catalog()).await?;
        Ok(self.merged(newer).unwrap_or_else(|| self.catalog.clone()))
    }

    /// Returns a committed catalog with the try's changes, unless they conflict.
    fn merged(&self, newer: Rc<Catalog>) -> Option<Rc<Catalog>> {
        let Some(changes) = &self.catalog_changes else { return Some(newer) };
        if newer.version == changes.base.version {
            return Some(self.catalog.clone());
        }
        let is_refused = changes.conflict(&self.catalog, &newer)
            && !self.store.planted.is(Fault::UncheckedMerge);
        (!is_refused).then(|| Rc::new(self.catalog.rebased(&changes.base, &newer)))
    }

    /// Takes a newer committed catalog, also for its savepoints. Returns false if that conflicts
    /// with its changes, or has changed an object that it has used.
    pub(super) fn rebase(&mut self, newer: Rc<Catalog>) -> bool {
        let Some(merged) = self.merged(newer.clone()) else { return false };
        if self.guards.objects().any(|id| merged.has_changed(id, &self.catalog))
            && !self.store.planted.is(Fault::UncheckedCatalog)
        {
            return false;
        }
        let base = self.base_catalog().clone();
        for saved in &mut self.savepoints {
            saved.catalog = if saved.catalog.version == base.version {
                newer.clone()
            } else {
                Rc::new(saved.catalog.rebased(&base, &newer))
            };
        }
        if let Some(changes) = &mut self.catalog_changes {
            changes.base = newer;
        }
        self.catalog = merged;
        true
    }

    /// Takes the present catalog within a statement, or fails with [`Retry::StaleCatalog`].
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        let newer = self.store.current(self.base_catalog()).await?;
        let has_read_all = self.guards.unchecked().any(|id| id == WHOLE_CATALOG);
        if newer.version != self.base_catalog().version
            && (has_read_all || self.has_unbound_statement || !self.rebase(newer))
        {
            return Err(Retry::StaleCatalog.into());
        }
        self.guards.set_checked(WHOLE_CATALOG, true);
        Ok(())
    }

    /// Takes the locks that are missing, and then checks the changes against the present catalog.
    pub(super) async fn check_catalog_changes(&mut self) -> Result<()> {
        let Some(changes) = &self.catalog_changes else { return Ok(()) };
        let (keys, missing) = (self.catalog.keys, changes.unchecked());
        let wanted = Vec::from_iter(missing.into_iter().filter_map(|lock| match lock {
            CatalogLock::Name(name) => Some((keys.name_lock(name), Strength::Exclusive)),
            CatalogLock::Use(id) => Some((keys.guard(*id), Strength::Shared)),
            // It was locked before its descriptor was written.
            CatalogLock::Change(_) => None,
            CatalogLock::Whole => Some((keys.version(), Strength::Exclusive)),
        }));
        let reads = Vec::from_iter(wanted.iter().map(|(key, strength)| (key, *strength)));
        self.wait_for(async |tx| tx.get_locked(&[], &reads).await).await?;
        self.catch_up().await?;
        self.changes().set_checked();
        Ok(())
    }

    /// Returns true if its commit has to write the version of the catalog.
    pub(super) fn changes_catalog(&self) -> bool {
        self.catalog.version != self.base_catalog().version
    }

    /// Locks the version of the catalog for the commit, moves the changes onto that version, and
    /// replaces it. So the changes of a database commit one at a time.
    pub(super) async fn secure_catalog_changes(&mut self) -> Result<()> {
        let (key, has_changes) = (self.catalog.keys.version(), self.changes_catalog());
        // An aborted commit is prepared again, and has kept that lock.
        if self.changes().is_empty() || self.locking().await?.has_written(&key) {
            return Ok(());
        }
        let reads = [(&key, if has_changes { Strength::Exclusive } else { Strength::Shared })];
        let stored = self.wait_for(async |tx| tx.get_locked(&[], &reads).await).await?.remove(0);
        if stored != Some(version_bytes(self.base_catalog().version)) {
            self.catch_up().await?;
            if stored != Some(version_bytes(self.base_catalog().version)) {
                return Err(Retry::StaleCatalog.into());
            }
        }
        if has_changes {
            let version = version_bytes(self.catalog.version);
            self.locking().await?.put(key, version).map_err(of_client)?;
        }
        Ok(())
    }
}

//! One try of a transaction. It reads a snapshot until it needs a lock, and from then on locks all
//! that it reads. At `READ COMMITTED`, each [statement](super::statements) has a snapshot instead.

use std::{mem, rc::Rc, time::Duration};

use bytes::Bytes;
use palisade_client::{Commit, Expected, Savepoint, Snapshot, Timestamp, TransactionPriority};
use palisade_sql_plan::{
    catalog::{Catalog, Oid},
    syntax::ast::Lock,
};
use palisade_sql_values::{
    error::{Code, Error, Result, Retry},
    memory::check_growth,
    time::calendar::UNIX_EPOCH_US,
};

use super::{
    databases::{Fault, READ_TIMEOUT, Store, version_bytes},
    deferred::{Deferred, Mark},
    errors::{of_client, of_commit},
    guards::{Guards, WHOLE_CATALOG},
};

/// The keys that an insert commits without reading them, at most.
const MAX_BLIND_WRITES: usize = 256;

/// About the memory that the client takes for a key, beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 128;

/// A way in which a transaction of one statement takes one round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortcut {
    OneRead,
    BlindInsert,
}

pub(super) enum Access {
    Snapshot(Snapshot),
    Locking(Box<palisade_client::Transaction>),
    /// The writes of a lone insert, whose checks are all conditions of its commit.
    Blind(Box<Commit>),
}

/// Keys that a snapshot has read, each with the digest of what it has found.
#[derive(Default)]
pub(super) struct ReadSet {
    pub(super) keys: Vec<(Bytes, u64)>,
    pub(super) spans: Vec<([Bytes; 2], u64)>,
    pub(super) is_incomplete: bool,
}

/// The snapshot of one statement. The try's own writes lie above it.
pub(super) struct View {
    pub(super) snapshot: Snapshot,
    /// Those that only this snapshot must match. `None` if the statement writes or locks.
    pub(super) guards: Option<Guards>,
}

pub(crate) struct Transaction {
    pub(crate) store: Rc<Store>,
    /// It was current before the first read, and has the transaction's own changes.
    pub(crate) catalog: Rc<Catalog>,
    pub(crate) shortcut: Option<Shortcut>,
    /// That of an earlier try, or of this one.
    pub(crate) priority: Option<TransactionPriority>,
    pub(super) access: Access,
    pub(super) read_set: ReadSet,
    pub(super) guards: Guards,
    /// At `READ COMMITTED`, what the present statement reads once the try has locks.
    pub(super) view: Option<Box<View>>,
    /// True once a statement has had one, and so may have gone on after the loss of a lock.
    pub(super) has_had_view: bool,
    /// `Some` while a statement runs that can be taken back alone.
    pub(super) statement_mark: Option<usize>,
    /// True once a statement has failed for its names or its types. No guard covers that answer.
    pub(crate) has_unbound_statement: bool,
    /// True once it has given up its snapshot, or its locks and its writes.
    has_ended: bool,
    /// About the memory of its writes.
    kept_bytes: usize,
    /// True once it has locked the version of the catalog, which makes all guards needless.
    pub(super) has_ddl: bool,
    /// A full database takes a transaction that drops or truncates, unless it also writes rows.
    pub(crate) has_dropped: bool,
    pub(super) has_new_rows: bool,
    pub(crate) deferred: Deferred,
    /// The time of its snapshot and of its catalog, if they are past ones.
    pub(crate) past_us: Option<i64>,
    pub(super) savepoints: Vec<(Option<Savepoint>, Rc<Catalog>, Mark)>,
}

impl Transaction {
    pub(crate) fn new(
        store: Rc<Store>,
        catalog: Rc<Catalog>,
        priority: Option<TransactionPriority>,
    ) -> Self {
        Self {
            access: Access::Snapshot(store.client.snapshot()),
            store,
            catalog,
            shortcut: None,
            priority,
            read_set: ReadSet::default(),
            guards: Guards::default(),
            view: None,
            has_had_view: false,
            statement_mark: None,
            has_unbound_statement: false,
            has_ended: false,
            kept_bytes: 0,
            has_ddl: false,
            has_dropped: false,
            has_new_rows: false,
            deferred: Deferred::default(),
            past_us: None,
            savepoints: Vec::new(),
        }
    }

    /// Moves a transaction that has read nothing to a past time.
    pub(crate) async fn go_back(&mut self, time_us: i64) -> Result<()> {
        let snapshot = self
            .store
            .client
            .snapshot_at(Timestamp::from_physical_us((time_us - UNIX_EPOCH_US) as u64));
        self.replace_catalog(Store::load(&self.catalog, &snapshot).await?);
        (self.access, self.past_us) = (Access::Snapshot(snapshot), Some(time_us));
        Ok(())
    }

    /// No rollback to a savepoint returns to the former one.
    pub(super) fn replace_catalog(&mut self, catalog: Rc<Catalog>) {
        assert!(!self.has_ddl, "the try would lose its changes");
        self.savepoints.iter_mut().for_each(|(_, former, _)| *former = catalog.clone());
        self.catalog = catalog;
    }

    /// Returns true if no other transaction can outdate its catalog.
    pub(crate) fn has_own_catalog(&self) -> bool {
        self.has_ddl || self.past_us.is_some()
    }

    /// Makes the transactions that lock rows of a table wait for this one.
    pub(crate) async fn lock_table(&mut self, id: Oid) -> Result<()> {
        let (guard, version) = self.guard(id);
        let found = self.locking().await?.get_for_update(guard).await.map_err(of_client)?;
        if found == Some(version) { Ok(()) } else { Err(Retry::StaleCatalog.into()) }
    }

    /// Begins to lock, unless it does. Fails if what its snapshot has read is not known to be
    /// current.
    pub(crate) async fn locking(&mut self) -> Result<&mut palisade_client::Transaction> {
        if !matches!(self.access, Access::Locking(_)) {
            let client = self.store.client.with_timeout(Duration::MAX);
            let mut tx = Box::new(
                self.priority.map_or_else(|| client.begin(), |it| client.begin_with_priority(it)),
            );
            tx.set_call_timeout(READ_TIMEOUT);
            self.savepoints.iter_mut().for_each(|it| it.0 = Some(tx.savepoint()));
            (self.priority, self.shortcut) = (Some(tx.priority()), None);
            self.leave_snapshot(Access::Locking(tx));
            let read_set = mem::take(&mut self.read_set);
            if !self.store.planted.is(Fault::WriteWithoutReplay)
                && (read_set.is_incomplete
                    || !read_set.keys.is_empty()
                    || !read_set.spans.is_empty())
            {
                Box::pin(self.lock_read_set(read_set)).await?;
            }
        }
        let Access::Locking(tx) = &mut self.access else { unreachable!("it has begun to") };
        Ok(tx)
    }

    /// Changes to an access that can write.
    fn leave_snapshot(&mut self, access: Access) {
        assert!(self.past_us.is_none(), "the past is read-only");
        assert!(matches!(self.access, Access::Snapshot(_)), "the try would lose its writes");
        self.access = access;
        if !self.store.planted.is(Fault::GuardCheckedEarly) {
            self.guards.uncheck_all();
        }
    }

    /// Returns true if it has writes that only its commit checks.
    pub(crate) fn commits_blindly(&self) -> bool {
        matches!(self.access, Access::Blind(_))
    }

    /// Notes a sequence from whose reserved numbers a statement draws. A snapshot has no commit
    /// that would find a restore since their reservation, so it checks the guard for each
    /// statement.
    pub(crate) fn rely_on_sequence(&mut self, guard: Oid) {
        if matches!(self.access, Access::Snapshot(_)) {
            self.guards.set_checked(guard, false);
        }
        self.rely_on(&[guard], false);
    }

    /// Notes descriptors that a statement uses. They may be checked after its reads, but before any
    /// of its answer leaves.
    pub(crate) fn rely_on(&mut self, guards: &[Oid], whole_catalog: bool) {
        assert!(!self.has_ended, "a try that has ended runs no statement");
        if self.has_own_catalog() || self.store.planted.is(Fault::UncheckedGuard) {
            return;
        }
        let of_view = self.view.as_mut().and_then(|view| view.guards.as_mut());
        let known = of_view.unwrap_or(&mut self.guards);
        for id in guards.iter().copied().chain(whole_catalog.then_some(WHOLE_CATALOG)) {
            known.add(id);
        }
    }

    /// Returns the key of a guard, and the value that it must have.
    pub(super) fn guard(&self, id: Oid) -> (Bytes, Bytes) {
        match self.catalog.get(id) {
            Some(object) => (self.catalog.keys.guard(id), version_bytes(object.version)),
            None => (self.catalog.keys.version(), version_bytes(self.catalog.version)),
        }
    }

    /// Checks that the descriptors which the try has used are current, so that an answer may leave.
    /// A blind insert can't know that before its commit, so it is tried again with locks.
    pub(crate) async fn check_guards(&mut self) -> Result<()> {
        if self.view.is_some() {
            Box::pin(self.check_guards_of_view()).await?;
        }
        while let Some(id) = { self.guards.unchecked().next_back() } {
            let (key, version) = self.guard(id);
            let found = match &mut self.access {
                Access::Blind(_) => return Err(Retry::Conflict.into()),
                Access::Locking(_) if id == WHOLE_CATALOG => {
                    self.store.client.get(key).await.map_err(of_client)?.map(|it| it.value)
                }
                Access::Locking(tx) => tx.get_leased(key).await.map_err(of_client)?,
                Access::Snapshot(snapshot)
                    if self.store.is_leased_in(snapshot, &self.catalog, id).await =>
                {
                    Some(version.clone())
                }
                Access::Snapshot(snapshot) => {
                    snapshot.get(key).await.map_err(of_client)?.map(|it| it.value)
                }
            };
            if found != Some(version) {
                return Err(Retry::StaleCatalog.into());
            }
            self.guards.set_checked(id, true);
        }
        Ok(())
    }

    async fn check_guards_of_view(&mut self) -> Result<()> {
        let Some(View { snapshot, guards: Some(guards) }) = self.view.as_deref() else {
            return Ok(());
        };
        for id in guards.unchecked() {
            let (key, version) = self.guard(id);
            if !self.store.is_leased_in(snapshot, &self.catalog, id).await
                && snapshot
                    .get(key)
                    .await
                    .map_err(of_client)?
                    .is_none_or(|row| row.value != version)
            {
                return Err(Retry::StaleCatalog.into());
            }
        }
        self.view.as_mut().expect("it was found above").guards = Some(Guards::default());
        Ok(())
    }

    /// Writes or deletes `count` keys. Returns the first of the `unique` keys that exists, and then
    /// writes none.
    pub(crate) async fn write(
        &mut self,
        count: usize,
        writes: impl Iterator<Item = (Bytes, Option<Bytes>)>,
        unique: &[Bytes],
    ) -> Result<Option<usize>> {
        if self.shortcut == Some(Shortcut::BlindInsert) && (1..=MAX_BLIND_WRITES).contains(&count) {
            let commit = unique
                .iter()
                .fold(Commit::new(), |commit, key| commit.expect(key.clone(), Expected::Absent));
            let commit = writes.fold(commit, |commit, (key, value)| {
                commit.put(key, value.expect("an insert deletes nothing"))
            });
            self.leave_snapshot(Access::Blind(Box::new(commit)));
            return Ok(None);
        }
        self.locking().await?;
        if let Some(at) =
            self.get_many(unique, Some(Lock::EXCLUSIVE)).await?.iter().position(Option::is_some)
        {
            return Ok(Some(at));
        }
        for (at, (key, value)) in writes.enumerate() {
            self.has_new_rows |= value.is_some();
            self.count_key(key.len() + value.as_ref().map_or(0, Bytes::len))?;
            let tx = self.locking().await?;
            match value {
                Some(value) => tx.put(key, value).map_err(of_client)?,
                None => tx.delete(key).map_err(of_client)?,
            }
            if at % 4096 == 4095 {
                tokio::task::yield_now().await;
            }
        }
        Ok(None)
    }

    /// Counts a key that the client keeps until the end of the try, with its value.
    fn count_key(&mut self, bytes: usize) -> Result<()> {
        self.kept_bytes += KEY_OVERHEAD_BYTES + bytes;
        check_growth(self.kept_bytes, KEY_OVERHEAD_BYTES + bytes)
    }

    pub(crate) fn savepoint(&mut self) {
        let mark =
            if let Access::Locking(tx) = &mut self.access { Some(tx.savepoint()) } else { None };
        self.savepoints.push((mark, self.catalog.clone(), self.deferred.mark()));
    }

    /// Rolls back to the savepoint with so many before it, or releases that one.
    pub(crate) fn unwind(&mut self, depth: usize, rolls_back: bool) {
        let Some((mark, catalog, deferred)) = self.savepoints.get(depth).cloned() else { return };
        if let (Access::Locking(tx), Some(mark)) = (&mut self.access, mark) {
            if rolls_back { tx.rollback_to(mark) } else { tx.release_savepoint(mark) }
                .expect("both have the same savepoints");
        }
        if rolls_back {
            self.catalog = catalog;
            self.deferred.roll_back(deferred);
        }
        self.savepoints.truncate(depth + usize::from(rolls_back));
    }

    /// Returns the error of a statement, or a conflict if that may stem from a lost lock. This ends
    /// the try, unless it has a savepoint: its commit then confirms the error like any answer.
    /// A report of damage is always confirmed first, because an operator would act on it.
    pub(crate) async fn confirm(&mut self, error: Error) -> Error {
        if error.is_repeatable()
            && (self.savepoints.is_empty() || error.code == Code::DataCorrupted)
            && let Access::Locking(mut tx) = self.take_access()
            && let Err(failure) = self.confirm_access(&mut tx).await
            && (failure.retry == Some(Retry::Conflict) || failure.code == Code::CompletionUnknown)
        {
            return Retry::Conflict.into();
        }
        error
    }

    async fn confirm_access(&self, tx: &mut palisade_client::Transaction) -> Result<()> {
        let confirmed = if self.has_had_view {
            Box::pin(tx.confirm_locks()).await
        } else {
            tx.confirm_reads().await
        };
        confirmed.map_err(of_commit)
    }

    /// Releases the locks. The try must not be used again.
    pub(crate) fn end(&mut self) {
        self.take_access();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(super) fn take_access(&mut self) -> Access {
        self.has_ended = true;
        mem::replace(&mut self.access, Access::Snapshot(self.store.client.snapshot()))
    }
}

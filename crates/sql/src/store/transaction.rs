//! One try of a transaction. It reads a snapshot until it needs a lock, and from then on locks all
//! that it reads. At `READ COMMITTED`, each [statement](super::statements) has a snapshot instead.

use std::{cell::Cell, collections::BTreeMap, mem, rc::Rc, time::Duration};

use bytes::Bytes;
use futures_util::TryFutureExt;
use palisade_client::{
    ClientError, LockMark, Prefix, Savepoint, Snapshot, Timestamp, TransactionPriority,
};
use palisade_sql_plan::{
    catalog::{Catalog, Oid},
    settings::Isolation,
    syntax::ast::Lock,
};
use palisade_sql_values::{
    error::{Code, Error, Result, Retry},
    memory::check_growth,
    time::calendar::UNIX_EPOCH_US,
};

use palisade_wire::{Commit, Expected, KeySpan, Patience, Span, Strength, program::Program};

use super::{
    catalog_changes::CatalogChanges,
    databases::{Fault, READ_TIMEOUT, Store, version_bytes},
    deferred::{Deferred, Mark},
    errors::{of_client, of_commit},
    guards::{Guards, WHOLE_CATALOG},
    statistics::RowChanges,
    waits::{Waiter, Watch},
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
    BlindIncrement,
}

pub(super) enum Access {
    Snapshot(Snapshot),
    Locking(Box<palisade_client::Transaction>),
    /// The writes of a lone insert or increment, whose checks are all conditions of its commit.
    Blind(Box<Commit>),
}

/// Keys that a snapshot has read, each with the digest of what it has found.
#[derive(Clone, Default)]
pub(super) struct ReadSet {
    pub(super) keys: Vec<(Bytes, u64)>,
    pub(super) spans: Vec<([Bytes; 2], u64)>,
    pub(super) programs: Vec<ProgramRead>,
    pub(super) is_incomplete: bool,
}

impl ReadSet {
    pub(super) fn len(&self) -> usize {
        self.keys.len() + self.spans.len() + self.programs.len()
    }
}

/// The [comparison](super::read_set) of a read set that a try still owes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadSetCheck {
    None,
    Due,
    /// A failure ends the try, and an interruption makes it due again.
    Begun,
}

/// A span, with the digest of what a program has made of its rows.
#[derive(Clone)]
pub(super) struct ProgramRead {
    pub(super) bounds: [Bytes; 2],
    pub(super) program: Program,
    pub(super) digest: u64,
}

/// The snapshot of one statement. The try's own writes lie above it.
pub(super) struct StatementSnapshot {
    pub(super) snapshot: Snapshot,
    /// Those that only this snapshot must match. `None` if the statement writes or locks.
    pub(super) guards: Option<Guards>,
}

/// The state of a try at a savepoint.
#[derive(Clone)]
pub(super) struct SavedState {
    /// `None` until the try begins to lock.
    pub(super) writes: Option<(Savepoint, LockMark)>,
    pub(super) catalog: Rc<Catalog>,
    catalog_locks: usize,
    deferred: Mark,
}

/// The reads that a try has sent, and how often it has waited for some.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    pub(crate) round_trips: u64,
}

pub(crate) struct Transaction {
    pub(crate) store: Rc<Store>,
    pub(crate) waiter: Waiter,
    /// It was current before the first read, and has the transaction's own changes.
    pub(crate) catalog: Rc<Catalog>,
    pub(crate) shortcut: Option<Shortcut>,
    /// True if its snapshot notes no reads, because no write is expected. One would need a replay.
    pub(crate) expects_no_write: bool,
    /// That of an earlier try, or of this one.
    pub(crate) priority: Option<TransactionPriority>,
    pub(super) access: Access,
    pub(super) read_set: ReadSet,
    /// What its snapshot has for the keys of the next statements. Only at the serializable level.
    pub(super) values_ahead: BTreeMap<Bytes, Option<Bytes>>,
    /// True once the rows that it has read ahead were too large to keep.
    pub(super) has_large_rows: bool,
    pub(super) guards: Guards,
    /// At `READ COMMITTED`, what the present statement reads once the try has locks.
    pub(super) statement_snapshot: Option<Box<StatementSnapshot>>,
    pub(super) read_set_check: ReadSetCheck,
    /// `Some` while a statement runs that can be taken back alone.
    pub(super) statement_mark: Option<usize>,
    /// True once it has gone on after an answer that no guard covers: see
    /// [`Transaction::note_unbound`].
    pub(super) has_unbound_statement: bool,
    /// True once it has given up its snapshot, or its locks and its writes.
    has_ended: bool,
    /// About the memory of its writes.
    kept_bytes: usize,
    /// True while DDL runs, whose catalog was current at its beginning.
    pub(super) is_in_ddl: bool,
    /// `Some` from its first DDL on.
    pub(super) catalog_changes: Option<Box<CatalogChanges>>,
    /// A full database takes a transaction that drops or truncates, unless it also writes rows.
    pub(crate) has_dropped: bool,
    pub(super) has_new_rows: bool,
    pub(crate) deferred: Deferred,
    /// The time of its snapshot and of its catalog, if they are past ones.
    pub(crate) past_us: Option<i64>,
    pub(super) savepoints: Vec<SavedState>,
    /// By the ids of the tables. They include what has been rolled back.
    pub(super) row_changes: Vec<(Oid, RowChanges)>,
    /// The rows that it has [left to its commit](super::increments), with their tables.
    pub(super) incremented: Vec<(Oid, Bytes)>,
    /// `Some` once a statement is measured.
    pub(super) traffic: Option<Rc<Cell<Traffic>>>,
}

impl Transaction {
    pub(crate) fn new(store: Rc<Store>, catalog: Rc<Catalog>, waiter: Waiter) -> Self {
        Self {
            access: Access::Snapshot(store.client.snapshot()),
            store,
            waiter,
            catalog,
            shortcut: None,
            expects_no_write: false,
            priority: None,
            read_set: ReadSet::default(),
            values_ahead: BTreeMap::new(),
            has_large_rows: false,
            guards: Guards::default(),
            statement_snapshot: None,
            read_set_check: ReadSetCheck::None,
            statement_mark: None,
            has_unbound_statement: false,
            has_ended: false,
            kept_bytes: 0,
            is_in_ddl: false,
            catalog_changes: None,
            has_dropped: false,
            has_new_rows: false,
            deferred: Deferred::default(),
            past_us: None,
            savepoints: Vec::new(),
            row_changes: Vec::new(),
            incremented: Vec::new(),
            traffic: None,
        }
    }

    /// Returns the next try, which has the same priority.
    pub(crate) fn next_try(&self, catalog: Rc<Catalog>) -> Self {
        let next = Self::new(self.store.clone(), catalog, self.waiter.clone());
        Self { priority: self.priority, ..next }
    }

    /// Moves a transaction that has read nothing to a past time.
    pub(crate) async fn go_back(&mut self, time_us: i64) -> Result<()> {
        let snapshot = self
            .store
            .client
            .snapshot_at(Timestamp::from_physical_us((time_us - UNIX_EPOCH_US) as u64));
        let past = Store::load(&self.catalog, &snapshot).await?;
        assert!(self.rebase(past), "it has used no object");
        (self.access, self.past_us) = (Access::Snapshot(snapshot), Some(time_us));
        Ok(())
    }

    /// Returns true if its catalog is no committed one of the present.
    pub(crate) fn has_own_catalog(&self) -> bool {
        self.catalog_changes.is_some() || self.past_us.is_some()
    }

    /// Makes the transactions that lock rows of a table wait for this one.
    pub(crate) async fn lock_table(&mut self, id: Oid) -> Result<()> {
        let version = self.guard(id).1;
        let found = self.lock_object(id).await?;
        if found == Some(version) { Ok(()) } else { Err(Retry::StaleCatalog.into()) }
    }

    /// Locks all keys of an object, and returns the value of its guard. A transaction that relies
    /// on a lease of the guard has no lock on that, but on its rows. So it can still commit first.
    pub(super) async fn lock_object(&mut self, id: Oid) -> Result<Option<Bytes>> {
        let (guard, exists) = (self.catalog.keys.guard(id), self.catalog.get(id).is_some());
        let (begin, end) = Prefix(self.catalog.keys.prefix(&[id])).into_bounds();
        self.wait_for(async |tx| {
            if exists && !tx.has_written(&guard) {
                tx.lock_span(Span { begin, end }).await?;
            }
            tx.get_for_update(guard).await
        })
        .await
    }

    /// Locks keys that the statement has deleted, before it relies on their absence.
    pub(crate) async fn lock_deleted(&mut self, keys: &[Bytes]) -> Result<()> {
        self.wait_for(async |tx| tx.lock_keys(keys).await).await
    }

    /// Makes a call that may wait for locks. Begins to lock first.
    pub(super) async fn wait_for<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut palisade_client::Transaction) -> Result<T, ClientError>,
    ) -> Result<T> {
        self.locking().await?;
        let Self { access: Access::Locking(tx), store, waiter, catalog, .. } = self else {
            unreachable!("it has begun to lock")
        };
        Watch::new(store, waiter, catalog, tx).over(call(tx).map_err(of_client)).await
    }

    /// Returns what watches the wait for an advisory lock.
    pub(crate) fn watch_advisory<'a>(&'a self, key: &'a Bytes) -> Watch<'a> {
        let owner = if let Access::Locking(tx) = &self.access { Some(tx.owner()) } else { None };
        let Self { store, waiter, catalog, .. } = self;
        Watch { store, waiter, keys: catalog.keys, owner, advisory_lock: Some(key) }
    }

    /// Begins to lock, unless it does. Fails if what its snapshot has read is not known to be
    /// current.
    pub(crate) async fn locking(&mut self) -> Result<&mut palisade_client::Transaction> {
        self.begin_to_lock();
        if self.read_set_check == ReadSetCheck::Due {
            Box::pin(self.lock_read_set(&[])).await?;
        }
        let Access::Locking(tx) = &mut self.access else { unreachable!("it has begun to") };
        Ok(tx)
    }

    /// Like [`Transaction::locking`], but leaves the check of the snapshot's reads to its next use.
    /// They can then share the round trip of a read.
    pub(crate) fn begin_to_lock(&mut self) {
        if self.has_locks() {
            return;
        }
        let client = self.store.client.with_timeout(Duration::MAX);
        let mut tx = Box::new(
            self.priority.map_or_else(|| client.begin(), |it| client.begin_with_priority(it)),
        );
        tx.set_call_timeout(READ_TIMEOUT);
        if self.store.has_patient_locks() {
            let Waiter { process_id: label, is_lone: is_repeatable, .. } = self.waiter;
            tx.set_patience(Patience { label, is_repeatable });
        }
        for saved in &mut self.savepoints {
            saved.writes = Some((tx.savepoint(), tx.lock_mark()));
        }
        (self.priority, self.shortcut) = (Some(tx.priority()), None);
        self.leave_snapshot(Access::Locking(tx));
        let has_read = self.read_set.is_incomplete || self.read_set.len() > 0;
        if has_read && !self.store.planted.is(Fault::WriteWithoutReplay) {
            self.read_set_check = ReadSetCheck::Due;
        }
    }

    /// Changes to an access that can write.
    pub(super) fn leave_snapshot(&mut self, access: Access) {
        assert!(self.past_us.is_none(), "the past is read-only");
        assert!(matches!(self.access, Access::Snapshot(_)), "the try would lose its writes");
        self.access = access;
        self.values_ahead.clear();
        if !self.store.planted.is(Fault::GuardCheckedEarly) {
            self.guards.uncheck_all();
        }
    }

    /// Returns true if it has begun to lock.
    pub(crate) fn has_locks(&self) -> bool {
        matches!(self.access, Access::Locking(_))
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
        if self.past_us.is_some() || self.store.planted.is(Fault::UncheckedGuard) {
            return;
        }
        let whole_catalog = whole_catalog && !self.is_in_ddl;
        let of_statement = self.statement_snapshot.as_mut().and_then(|own| own.guards.as_mut());
        let known = of_statement.unwrap_or(&mut self.guards);
        for id in guards.iter().copied().chain(whole_catalog.then_some(WHOLE_CATALOG)) {
            known.add(id);
        }
    }

    /// Returns the key of a guard, and the value that it must have.
    pub(super) fn guard(&self, id: Oid) -> (Bytes, Bytes) {
        match self.catalog.get(id) {
            Some(object) => (self.catalog.keys.guard(id), version_bytes(object.version)),
            None => (self.catalog.keys.version(), version_bytes(self.base_catalog().version)),
        }
    }

    /// Checks that the descriptors which the try has used are current, so that an answer may leave.
    /// A blind write can't know that before its commit, so it is tried again with locks.
    pub(crate) async fn check_guards(&mut self) -> Result<()> {
        if self.read_set_check == ReadSetCheck::Due {
            Box::pin(self.lock_read_set(&[])).await?;
        }
        if self.catalog_changes.as_ref().is_some_and(|changes| !changes.is_checked()) {
            Box::pin(self.check_catalog_changes()).await?;
        }
        if let Some(StatementSnapshot { snapshot, guards: Some(guards) }) =
            self.statement_snapshot.as_deref()
        {
            for id in guards.unchecked() {
                Box::pin(self.check_guard_in(snapshot, id)).await?;
            }
            self.statement_snapshot.as_mut().expect("it was found above").guards =
                Some(Guards::default());
        }
        while let Some(id) = { self.guards.unchecked().next_back() } {
            match &self.access {
                Access::Blind(_) => return Err(Retry::Conflict.into()),
                Access::Snapshot(snapshot) => self.check_guard_in(snapshot, id).await?,
                Access::Locking(_) => self.check_current_guard(id).await?,
            }
            self.guards.set_checked(id, true);
        }
        Ok(())
    }

    async fn check_guard_in(&self, snapshot: &Snapshot, id: Oid) -> Result<()> {
        if self.has_changed(id) || self.store.is_leased_in(snapshot, &self.catalog, id).await {
            return Ok(());
        }
        let (key, version) = self.guard(id);
        self.note_round_trip(1);
        let found = snapshot.get(key).await.map_err(of_client)?.map(|row| row.value);
        if found == Some(version) { Ok(()) } else { Err(Retry::StaleCatalog.into()) }
    }

    async fn check_current_guard(&mut self, id: Oid) -> Result<()> {
        // An object that the try has created and dropped is in neither catalog.
        let is_gone = id != WHOLE_CATALOG && self.catalog.get(id).is_none();
        if self.has_changed(id) || is_gone && self.catalog_changes.is_some() {
            return Ok(());
        }
        let (key, version) = self.guard(id);
        let found = if id == WHOLE_CATALOG {
            self.store.client.get(key).await.map_err(of_client)?.map(|row| row.value)
        } else {
            self.wait_for(async |tx| tx.get_leased(key).await).await?
        };
        if found == Some(version) { Ok(()) } else { Err(Retry::StaleCatalog.into()) }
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
        if let Some(at) = self
            .get_many(unique, Some(Lock::new(Strength::Update)))
            .await?
            .iter()
            .position(Option::is_some)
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
    pub(super) fn count_key(&mut self, bytes: usize) -> Result<()> {
        self.kept_bytes += KEY_OVERHEAD_BYTES + bytes;
        check_growth(self.kept_bytes, KEY_OVERHEAD_BYTES + bytes)
    }

    pub(crate) fn savepoint(&mut self) {
        let writes = match &mut self.access {
            Access::Locking(tx) => Some((tx.savepoint(), tx.lock_mark())),
            _ => None,
        };
        let (catalog, deferred) = (self.catalog.clone(), self.deferred.mark());
        let catalog_locks = self.catalog_changes.as_ref().map_or(0, |changes| changes.mark());
        self.savepoints.push(SavedState { writes, catalog, catalog_locks, deferred });
    }

    /// Carries out `ROLLBACK TO` for the savepoint with so many before it.
    pub(crate) fn roll_back_to(&mut self, depth: usize, isolation: Isolation) {
        self.unwind(depth, true);
        if isolation == Isolation::ReadCommitted {
            self.release_locks_since_savepoint();
        }
    }

    /// Rolls back to the savepoint with so many before it, or releases that one.
    pub(crate) fn unwind(&mut self, depth: usize, rolls_back: bool) {
        let Some(SavedState { writes, catalog, catalog_locks, deferred }) =
            self.savepoints.get(depth).cloned()
        else {
            return;
        };
        if let (Access::Locking(tx), Some((mark, _))) = (&mut self.access, writes) {
            if rolls_back { tx.rollback_to(mark) } else { tx.release_savepoint(mark) }
                .expect("both have the same savepoints");
        }
        if rolls_back {
            self.catalog = catalog;
            if let Some(changes) = &mut self.catalog_changes {
                changes.roll_back(catalog_locks);
            }
            self.deferred.roll_back(deferred);
        }
        self.savepoints.truncate(depth + usize::from(rolls_back));
    }

    /// Releases the locks since the last savepoint, to which it has rolled back. A serializable try
    /// must not, because its client has seen those reads.
    pub(crate) fn release_locks_since_savepoint(&mut self) {
        let mark = self.savepoints.last().and_then(|saved| saved.writes);
        if let (Access::Locking(tx), Some((_, mark))) = (&mut self.access, mark) {
            tx.release_locks_since(mark);
            self.guards.uncheck_all();
        }
    }

    /// Returns the error of a statement, or a conflict if that may stem from a lost lock. This ends
    /// the try, unless it has a savepoint: its commit then confirms the error like any answer.
    /// A report of damage is always confirmed first, because an operator would act on it.
    pub(crate) async fn confirm(&mut self, error: Error) -> Error {
        // With a lock, one of its increments may fail first.
        if error.is_repeatable() && self.waiter.is_lone && self.has_increments() {
            return Retry::Conflict.into();
        }
        if error.is_repeatable()
            && (self.savepoints.is_empty() || error.code == Code::DataCorrupted)
            && let Err(failure) = self.confirm_reads().await
            && (matches!(failure.retry, Some(Retry::Conflict | Retry::Deadlock))
                || failure.code == Code::CompletionUnknown)
        {
            return Retry::Conflict.into();
        }
        error
    }

    /// Ends the try, and checks that it has had its locks until then.
    async fn confirm_reads(&mut self) -> Result<()> {
        let Access::Locking(mut tx) = self.take_access() else { return Ok(()) };
        let watch = Watch::new(&self.store, &self.waiter, &self.catalog, &tx);
        watch.over(tx.confirm_reads().map_err(of_commit)).await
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

//! The list of databases, and the cache of their catalogs.

use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::{LocalBoxFuture, try_join_all};
use palisade_access::SqlDatabases;
use palisade_base::Planted;
use palisade_client::{Client, ClientError, Prefix, ReadLease, Rejection, Snapshot, Timestamp};
use palisade_sql_plan::{
    catalog::{
        Body, Catalog, Database, Item, Object, Oid, PUBLIC_SCHEMA, Properties,
        keys::Keys,
        stored::{Format, decode},
    },
    rules::RuleFault,
    system::new_catalog,
};
use palisade_sql_values::{
    characters::CharacterRules,
    error::{Code, Error, Field, Result, Retry},
    types::{FIRST_OID, LAST_OID},
};
use palisade_wire::{ClusterVersion, SQL_PREFIX, WaitGraph};

use super::{
    counters::{last_reserved, reserve},
    errors::of_client,
    guards::WHOLE_CATALOG,
    hot_rows::HotRows,
    kept_claims::KeptClaims,
    lock_queues::LockQueues,
    retry_queue::RetryQueue,
    shared::Shared,
};
use crate::environment::Environment;

/// The time for which a read waits for a range that is unavailable. Before cluster version 22, it
/// also limits the wait for a lock.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// A fault that tests plant, to see their checks fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A transaction does not check the guards of the descriptors that it uses.
    UncheckedGuard,
    /// A guard that a snapshot has read counts as checked for the commit too.
    GuardCheckedEarly,
    /// A replay continues although an answer differs.
    IgnoredDigest,
    /// A replay continues although a statement changes a setting in another way.
    IgnoredSettings,
    /// A commit does not check the leases of the session's advisory locks.
    UnfencedCommit,
    /// The first write of a transaction does not lock what its snapshot has read.
    WriteWithoutReplay,
    /// The first write of a transaction does not check what its programs have read.
    UncheckedProgram,
    /// A new child of a foreign key does not read its parent.
    UncheckedParent,
    /// An online build indexes rows without locking them.
    UnlockedBuild,
    /// A session goes on after a restore.
    UnboundSession,
    /// A transaction runs again if the outcome of its commit is unknown.
    RepeatedCommit,
    /// At `READ COMMITTED`, a statement goes on although a row has changed before its lock.
    IgnoredChange,
    /// At `READ COMMITTED`, a statement reads the snapshot of the one before it.
    ReusedSnapshot,
    /// At `READ COMMITTED`, the check of a constraint reads the snapshot of its statement.
    UnlockedCheck,
    /// A try takes a newer catalog, although that changes an object which it has used.
    UncheckedCatalog,
    /// A try moves its changes onto a newer catalog, although they conflict with that.
    UncheckedMerge,
    /// Transactions follow wound-wait, although their clients have seen their locks.
    WoundedSessions,
    /// No session looks for cycles of waits.
    UnseenCycles,
    /// A session takes a long wait for a deadlock.
    DeadlockByTimeout,
    /// A rewrite of plans is wrong.
    Rule(RuleFault),
    /// Plans take each table for an arbitrary size, and no statistics are gathered in the
    /// background. No answer may change.
    FalseStatistics,
    /// No statistics are gathered in the background, so that a test can count requests.
    IdleStatistics,
    /// A try for an advisory lock takes a kept claim for one that is in use.
    UnaskedClaim,
    /// At `READ COMMITTED`, an update of a contended row answers without a lock.
    UnlockedAtReadCommitted,
    /// An update of a contended row answers without a lock, although a savepoint may take it back.
    IncrementInSavepoint,
    /// A transaction takes further locks before those of the rows that it has incremented.
    IncrementLockedLate,
    /// A transaction increments a row before it has checked what its snapshot has read.
    IncrementBeforeReadSet,
}

/// A client, with the catalogs that the sessions of one thread share.
///
/// The client is bound to the data on which those catalogs and the reserved numbers rest. So after
/// a restore, each use of the store fails with `57P01`.
#[derive(Debug)]
pub struct Store {
    pub(super) client: Client,
    pub(crate) environment: Environment,
    /// `Some` once the cluster has patient locks: the same client, for commits that give way.
    yielding_client: OnceCell<Client>,
    bound_ts: Timestamp,
    pub(crate) shared: Shared,
    pub(super) lock_queues: LockQueues,
    pub(super) kept_claims: KeptClaims,
    pub(super) hot_rows: HotRows,
    pub(crate) retry_queue: RetryQueue,
    catalogs: RefCell<BTreeMap<Oid, Rc<Catalog>>>,
    pub(crate) planted: Planted<Fault>,
}

pub(super) fn decode_databases(bytes: &[u8]) -> Result<SqlDatabases> {
    SqlDatabases::from_bytes(bytes).ok_or_else(damaged_catalog)
}

fn damaged_catalog() -> Error {
    error!(DataCorrupted, "the catalog is damaged, or has the format of another release")
}

pub(super) fn version_bytes(version: u64) -> Bytes {
    Bytes::copy_from_slice(&version.to_be_bytes())
}

/// Reads the list of databases under a lock.
async fn lock_databases(tx: &mut palisade_client::Transaction) -> Result<Option<SqlDatabases>> {
    tx.get_for_update(SqlDatabases::key())
        .await
        .map_err(of_client)?
        .map(|it| decode_databases(&it))
        .transpose()
}

pub(super) fn keys_of(databases: &SqlDatabases, name: &str) -> Result<Keys> {
    let id = databases.ids().get(name).copied();
    id.map(Keys).ok_or_else(|| error!(UndefinedDatabase, "database \"{name}\" does not exist"))
}

impl Store {
    /// Binds a client to the present data. The stores that have the same `shared` state get the
    /// same bound, until a restore.
    ///
    /// # Errors
    ///
    /// `57P03` during a restore, `42501` without the right to read the list of databases, and those
    /// of the store.
    pub async fn connect(client: &Client, shared: Shared, planted: Planted<Fault>) -> Result<Self> {
        let unbound = client.with_timeout(READ_TIMEOUT).internal().giving_leases_back();
        loop {
            let bound_ts = shared.counters.bound_ts();
            let client = match bound_ts.filter(|_| !planted.is(Fault::UnboundSession)) {
                Some(bound_ts) => unbound.internal().bound_to(bound_ts),
                None => unbound.clone(),
            };
            let snapshot = client.snapshot();
            match snapshot.get(SqlDatabases::key()).await {
                Ok(_) if let Some(bound_ts) = bound_ts => {
                    shared.statistics.bind(bound_ts);
                    let store = Self {
                        environment: Environment::of(&client),
                        yielding_client: OnceCell::new(),
                        client,
                        bound_ts,
                        shared,
                        lock_queues: LockQueues::default(),
                        kept_claims: KeptClaims::default(),
                        hot_rows: HotRows::default(),
                        retry_queue: RetryQueue::default(),
                        catalogs: RefCell::default(),
                        planted,
                    };
                    store.environment.isolate_thread();
                    return store.follow_version().await.map(|()| store);
                }
                Ok(_) => shared.counters.rebind(None, snapshot.at_ts()),
                Err(ClientError::Restored) => shared.counters.rebind(bound_ts, None),
                Err(error @ ClientError::Rejected(Rejection::Restoring)) => {
                    fail!(CannotConnect, "{error}")
                }
                Err(error) => return Err(of_client(error)),
            }
        }
    }

    /// Checks that no restore has begun since [`Store::connect`], and notices a finalization.
    ///
    /// # Errors
    ///
    /// `57P01` if one has, and those of the store.
    pub async fn check_data(&self) -> Result<()> {
        self.client.get(SqlDatabases::key()).await.map_err(of_client)?;
        self.follow_version().await
    }

    async fn follow_version(&self) -> Result<()> {
        let client = self.client.internal();
        if client.has_version(ClusterVersion::PATIENT_LOCKS).await.map_err(of_client)?
            && !self.planted.is(Fault::WoundedSessions)
        {
            self.yielding_client.get_or_init(|| client.giving_way());
        }
        Ok(())
    }

    /// Returns true if its transactions are patient. Until then, they follow wound-wait.
    pub(super) fn has_patient_locks(&self) -> bool {
        self.yielding_client.get().is_some()
    }

    /// Returns true if its reads go to a cluster in which they can share a request.
    pub(super) fn shares_requests(&self) -> bool {
        self.has_patient_locks() && !self.client.internal().is_embedded()
    }

    /// Returns the waits for locks in the cluster, from a fetch that has begun after some time.
    pub(super) async fn wait_graph(&self, after: Instant) -> Arc<WaitGraph> {
        self.shared.wait_graphs.fetch(&self.client, &self.environment, after).await
    }

    /// Returns the client for commits without reads, which no session can watch or cancel.
    pub(super) fn blind_client(&self) -> &Client {
        self.yielding_client.get().unwrap_or(&self.client)
    }

    /// Returns true once no node of release 4 can be in the cluster.
    async fn is_finalized(&self) -> Result<bool> {
        let version = ClusterVersion::TAGGED_DESCRIPTORS;
        self.client.internal().has_version(version).await.map_err(of_client)
    }

    /// Checks that the cluster may store a feature that the nodes of release 4 can't read.
    pub(super) async fn check_finalized(&self, feature: &str) -> Result<()> {
        if !self.is_finalized().await? {
            let error = error!(NotSupported, "{feature} needs all nodes upgraded");
            return Err(error.with(Field::Hint, "Run `palisade upgrade finalize`."));
        }
        Ok(())
    }

    /// Returns the prefix of the keys of a database.
    ///
    /// # Errors
    ///
    /// `3D000` if the database does not exist, and those of the store.
    pub async fn prefix(&self, database: &str) -> Result<Bytes> {
        Ok(self.keys(database).await?.prefix(&[]).into())
    }

    pub(crate) async fn keys(&self, database: &str) -> Result<Keys> {
        keys_of(&self.databases().await?, database)
    }

    async fn properties(&self, keys: Keys) -> Result<Properties> {
        let stored = self.client.get(keys.properties()).await.map_err(of_client)?;
        Properties::decode(&stored.map(|record| record.value).unwrap_or_default())
    }

    /// Returns the databases whose name and id are wanted, with the properties of those that the
    /// user may read.
    pub(crate) async fn described_databases(
        &self,
        is_wanted: &dyn Fn(&str, Oid) -> bool,
    ) -> Result<Vec<Database>> {
        let describe = async |(name, id): (&String, &Oid)| {
            let properties = match self.properties(Keys(*id)).await {
                Err(error) if error.code == Code::InsufficientPrivilege => None,
                found => Some(found?),
            };
            Ok(Database { id: *id, name: name.clone(), properties })
        };
        let all = self.databases().await?;
        try_join_all(all.ids().iter().filter(|(name, id)| is_wanted(name, **id)).map(describe))
            .await
    }

    /// Writes a new database. Before the finalization, it is one of release 4.
    pub(super) async fn add_database(
        &self,
        tx: &mut palisade_client::Transaction,
        mut databases: SqlDatabases,
        name: &str,
        rules: Option<CharacterRules>,
    ) -> Result<()> {
        let Some(keys) = databases.add(name).map(Keys) else {
            fail!(DuplicateDatabase, "database \"{name}\" already exists")
        };
        if self.is_finalized().await? {
            let properties = Properties::new(rules.unwrap_or(CharacterRules::Unicode));
            tx.put(keys.properties(), properties.encode()).map_err(of_client)?;
        }
        tx.put(SqlDatabases::key(), databases.to_bytes()).map_err(of_client)?;
        tx.put(keys.version(), version_bytes(self.environment.random_u64())).map_err(of_client)?;
        let mut public = Object::new(PUBLIC_SCHEMA, 0, "public", Body::Schema);
        public.comments.insert(Item::Object(PUBLIC_SCHEMA), "standard public schema".to_owned());
        let descriptor = Format::Release4.encode(&public).expect("a schema has no new feature");
        tx.put(keys.descriptor(PUBLIC_SCHEMA), descriptor).map_err(of_client)
    }

    /// The first use creates the database `postgres`.
    pub(crate) async fn databases(&self) -> Result<SqlDatabases> {
        loop {
            if let Some(record) = self.client.get(SqlDatabases::key()).await.map_err(of_client)? {
                return decode_databases(&record.value);
            }
            if self.client.internal().cluster_version().await.map_err(of_client)?
                < ClusterVersion::SQL
            {
                fail!(
                    CannotConnect,
                    "SQL needs all nodes upgraded: run `palisade upgrade finalize`"
                );
            }
            match self.initialize().await {
                Err(error) if error.retry != Some(Retry::Conflict) => return Err(error),
                _ => {}
            }
        }
    }

    async fn initialize(&self) -> Result<()> {
        let mut tx = self.client.begin();
        if lock_databases(&mut tx).await?.is_none() {
            let is_free =
                tx.scan(Prefix(SQL_PREFIX)).limit(1).all().await.map_err(of_client)?.is_empty();
            self.add_database(&mut tx, SqlDatabases::default(), "postgres", None).await?;
            if !is_free {
                fail!(
                    CannotConnect,
                    "keys that begin with \\xff\\xffpalisade/s/ exist: SQL needs them"
                );
            }
        }
        tx.commit().await.map(drop).map_err(of_client)
    }

    pub(crate) async fn open(&self, database: &str) -> Result<(Rc<Catalog>, Properties)> {
        let keys = self.keys(database).await?;
        let properties = self.properties(keys).await?;
        let mut empty = new_catalog(database, keys, 0);
        empty.rules = properties.rules;
        Ok((self.current(&Rc::new(empty)).await?, properties))
    }

    /// Returns the latest catalog of the same database that this thread has seen.
    pub(crate) fn cached(&self, known: &Rc<Catalog>) -> Rc<Catalog> {
        self.catalogs.borrow().get(&known.keys.0).unwrap_or(known).clone()
    }

    /// Returns one for each database that its sessions have opened.
    pub(super) fn cached_catalogs(&self) -> Vec<Rc<Catalog>> {
        self.catalogs.borrow().values().cloned().collect()
    }

    pub(super) fn cache(&self, catalog: Rc<Catalog>) {
        self.catalogs.borrow_mut().insert(catalog.keys.0, catalog);
    }

    /// Returns the present catalog of the same database.
    pub(crate) async fn current(&self, known: &Rc<Catalog>) -> Result<Rc<Catalog>> {
        let version = self.client.get(known.keys.version()).await.map_err(of_client)?;
        let cached = self.cached(known);
        if version.is_some_and(|it| it.value == version_bytes(cached.version)) {
            return Ok(cached);
        }
        self.cache(Self::load(known, &self.client.snapshot()).await?);
        Ok(self.cached(known))
    }

    /// Reads the catalog of the same database in a snapshot.
    pub(super) fn load<'a>(
        known: &'a Catalog,
        snapshot: &'a Snapshot,
    ) -> LocalBoxFuture<'a, Result<Rc<Catalog>>> {
        Box::pin(async move {
            let keys = known.keys;
            let rows = snapshot.scan(Prefix(keys.version())).all().await.map_err(of_client)?;
            let Some(version) = rows.first().and_then(|it| <[u8; 8]>::try_from(&it.value[..]).ok())
            else {
                fail!(UndefinedDatabase, "database \"{}\" does not exist", known.database)
            };
            let mut catalog = new_catalog(&known.database, keys, u64::from_be_bytes(version));
            catalog.rules = known.rules;
            for row in &rows[1..] {
                if row.key == keys.format() {
                    catalog.format = Format::of(&row.value)?;
                } else {
                    catalog.insert(decode(&row.value)?);
                }
            }
            Ok(Rc::new(catalog))
        })
    }

    /// Returns true if a read lease shows that a descriptor is current in a snapshot.
    pub(super) async fn is_leased_in(
        &self,
        snapshot: &Snapshot,
        catalog: &Catalog,
        id: Oid,
    ) -> bool {
        let Some(at_ts) = snapshot.at_ts().filter(|_| id != WHOLE_CATALOG) else { return false };
        self.lease_of(catalog, id).await.is_some_and(|lease| lease.covers(at_ts))
    }

    /// Returns a read lease which shows that a descriptor stays current.
    pub(crate) async fn lease_of(&self, catalog: &Catalog, id: Oid) -> Option<ReadLease> {
        let lease = self.client.internal().read_lease(&catalog.keys.guard(id)).await?;
        (lease.value.as_deref()? == catalog.get(id)?.version.to_be_bytes()).then_some(lease)
    }

    /// Counts the keys with a prefix, and their bytes with the values, until one exceeds its limit.
    pub(crate) async fn measure(&self, prefix: Vec<u8>, most: [usize; 2]) -> Result<[usize; 2]> {
        let (mut scan, mut count, mut bytes) = (self.client.scan(Prefix(prefix)), 0, 0);
        while count <= most[0]
            && bytes <= most[1]
            && let Some(rows) = scan.next_page().await.map_err(of_client)?
        {
            count += rows.len();
            bytes += rows.iter().map(|it| it.key.len() + it.value.len()).sum::<usize>();
            tokio::task::yield_now().await;
        }
        Ok([count, bytes])
    }

    pub(crate) async fn new_id(&self, keys: Keys) -> Result<Oid> {
        // `TRUNCATE` may need one, also in a full database.
        let number =
            reserve(&self.client.internal().making_room(), keys.counter(0), 1).await?.start;
        let id = Oid::try_from(number.saturating_add(i64::from(FIRST_OID) - 1)).ok();
        id.filter(|id| *id <= LAST_OID)
            .ok_or_else(|| error!(LimitExceeded, "the database has used up its object ids"))
    }

    /// Returns the last number of a counter that any process has reserved.
    pub(crate) async fn reserved(&self, keys: Keys, counter: Oid) -> Result<i64> {
        last_reserved(&self.client, &keys.counter(counter)).await
    }

    /// Returns the next count, and a tag. `left_from` returns how many can be used from a given one
    /// on.
    pub(crate) async fn count(
        &self,
        keys: Keys,
        counter: Oid,
        user: &str,
        left_from: impl Fn(i64) -> i64,
    ) -> Result<(i64, u32)> {
        let (Self { client, environment, bound_ts, .. }, key) = (self, keys.counter(counter));
        self.shared.counters.next(client, environment, *bound_ts, key, user, left_from).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_of_a_database_has_the_prefix_of_its_keys() {
        for id in [0, 1, 191, 192, 255, 256, 65_536, Oid::MAX] {
            assert_eq!(Keys(id).prefix(&[]), SqlDatabases::prefix_of(id));
        }
    }
}

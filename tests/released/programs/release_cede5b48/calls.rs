//! The calls of both clients. A `let` with a type pins the result of its call.

use std::{fmt::Debug, hash::Hash, time::Duration};

use palisade::{
    admin::{
        Admission, BlockingRestore, BoundSource, Change, ClientStats, ClusterStatus, Compaction,
        Mode, NodeAddress, NodeCompaction, NodeId, NodeProblem, NodeStatus, PeerAddress,
        RangeDescriptor, RangeId, RangeMap, RangeStatus, Restore, Role, ShardId, ShardStatus,
        StorageStatus, Topology,
    },
    backup::{BackupError, FeedFileError},
    recipes::{RecipeError, outbox::Outbox, saga::Saga},
    *,
};
use palisade_client::{BlockingRestore as ClientRestore, ErrorKind as ClientErrorKind};

const TIME: Duration = Duration::from_secs(1);
const NAME: Index<String, u64, String> = Index::unique("name", |_, name| name.clone());

/// Builds only if each call has this result, and the error of a client.
macro_rules! returns {
    ($($call:expr => $result:ty;)*) => {
        $(let _: Result<$result, ClientError> = $call;)*
    };
}

/// Defines a function with the calls that both clients have. `$wait` is `.await`, or nothing.
macro_rules! calls {
    ($name:ident, $Client:ty, $Transaction:ty, $($wait:tt)*) => {
        async fn $name(db: &$Client, tx: &mut $Transaction) -> Result<(), Error> {
            let _: Option<String> = db.last_denial();
            let () = tx.allow_speculative_reads();
            let mut watch = db.watch(..)$($wait)*?;
            let _: Table<u64, String, $Client> = Table::unchecked(db, "table");
            let table: Table<u64, String, $Client> =
                Table::open_expiring(db, "table", &[&NAME])$($wait)*?;
            returns! {
                db.clear_span("a".."b")$($wait)* => Committed;
                db.commit_leased("key", vec![1], Commit::new())$($wait)* => Committed;
                tx.get_leased("key")$($wait)* => Option<Bytes>;
                tx.keep_expiry("key")$($wait)* => ();
                tx.expire_if_unset("key", TIME)$($wait)* => ();
                watch.next_changes_within(TIME)$($wait)* => Vec<WatchEvent>;
                table.get_many([1, 2])$($wait)* => Vec<Option<String>>;
                table.put_expiring(1, "ann", TIME)$($wait)* => Committed;
                table.put_expiring_in(tx, 1, &String::new(), Expiry::After(TIME))$($wait)* => ();
            }
            let _: Outbox<$Client> = Outbox::new(db, "outbox")?.with_max_renewal(TIME);
            let _: Saga<$Client> = Saga::builder(db, "saga").max_renewal(TIME).build()?;
            Ok(())
        }
    };
}

calls!(awaited, Client, Transaction, .await);
calls!(blocking, BlockingClient, BlockingTransaction,);

/// The futures of the calls can be spawned.
fn spawn(db: &Client, tx: &mut Transaction) {
    fn send(_: impl Future + Send) {}
    send(awaited(db, tx));
}

/// The blocking forms of earlier calls.
fn only_blocking(db: &BlockingClient, at: PeerAddress, change: &Change) -> Result<(), Error> {
    let _: ClientStats = db.stats();
    let session_token: Timestamp = db.session_token();
    let () = db.observe(session_token);
    let restore: BlockingRestore = db.prepare_restore()?;
    let _: BlockingClient = ClientRestore::client(&restore);
    let (mut tx, key) = (db.begin(), String::new());
    returns! {
        db.transact(|tx| tx.get(key)) => Option<Bytes>;
        db.transact_committed(|_| Ok(1)) => (u8, Option<Committed>);
        db.scan(..).page_rows(1_u32).across_ranges().next_page() => Option<Vec<Row>>;
        tx.scan(..).page_rows(1_u32).all() => Vec<(Bytes, Bytes)>;
        db.topology().and(db.fetch_topology()) => Topology;
        db.shard_status(at) => ShardStatus;
        db.change_ranges(change).and(db.transfer_leadership(RangeId(1), at)) => ();
        db.split_range("key").and(db.merge_ranges("key")) => ();
        db.move_to_shard(.., ShardId(0)).and(db.set_span_mode(.., Mode::Raft)) => ();
        db.set_replicas(3_u8).and(db.set_span_replicas(.., 3_u8)) => ();
        db.reset_span_replicas(..).and(db.set_automatic_ranges(true)) => ();
        restore.begin().and(restore.end()) => ();
    }
    Ok(())
}

fn builders(key: EncryptionKey) -> DatabaseBuilder {
    let _: Commit = Commit::new().clear_span(..).keep_expiry("key").expire_if_unset("key", TIME);
    let builder = DatabaseBuilder::new().memory_limit_bytes(1_u64).data_limit_bytes(1_u64);
    let builder = builder.log_limit_bytes(1_u64).compression(Compression::Lz4).retention_s(1_u64);
    builder.encryption_keys([key]).split_keys(["m"])
}

fn errors(backup: BackupError, feed_file: FeedFileError, merge: mergeable::Error) {
    let _: fn(&Error) -> ErrorKind = Error::kind;
    let _: fn(&ClientError) -> ClientErrorKind = ClientError::kind;
    let _: fn(&ChangeFeedError) -> ErrorKind = ChangeFeedError::kind;
    let _: fn(&EmbeddedError) -> ErrorKind = EmbeddedError::kind;
    let _: fn(&RecipeError) -> ErrorKind = RecipeError::kind;
    let _: [ErrorKind; 3] = [backup.kind(), feed_file.kind(), merge.kind()];
    for error in [Error::from(backup), Error::from(feed_file), Error::from(merge)] {
        match error {
            Error::Backup(inner) => drop::<BackupError>(inner),
            Error::FeedFile(inner) => drop::<FeedFileError>(inner),
            Error::Mergeable(inner) => drop::<mergeable::Error>(inner),
            _ => {}
        }
    }
}

fn kinds() -> [impl Copy + Debug + Eq + Hash + Send + Sync; 9] {
    use ErrorKind::*;
    [
        UnknownOutcome,
        Aborted,
        Unavailable,
        FailedPrecondition,
        InvalidInput,
        PermissionDenied,
        StorageFull,
        InvalidData,
        System,
    ]
}

/// The other types of the module `admin`.
type OfCluster = (ClusterStatus, Compaction, NodeCompaction, RangeMap, RangeDescriptor, Restore);
type OfNode = (Admission, BoundSource, NodeAddress, NodeId, NodeProblem, NodeStatus);
type OfReplica = (RangeStatus, Role, StorageStatus);

fn constants() {
    use palisade::limits::{
        MAX_CHANGE_FEEDS, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_EXPIRING_KEY_BYTES,
        MAX_KEY_BYTES, MAX_LEASE_TTL, MAX_PAGE_BYTES, MAX_PAGE_ROWS, MAX_SNAPSHOT_AGE_US,
        MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, MIN_LEASE_TTL,
    };
    let _: [usize; 4] = [MAX_CHANGE_FEEDS, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES];
    let _: [usize; 3] = [MAX_EXPIRING_KEY_BYTES, MAX_PAGE_BYTES, MAX_VALUE_BYTES];
    let _: [usize; 2] = [MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS];
    let _: (u32, u64) = (MAX_PAGE_ROWS, MAX_SNAPSHOT_AGE_US);
    let _: [Duration; 2] = [MIN_LEASE_TTL, MAX_LEASE_TTL];
}

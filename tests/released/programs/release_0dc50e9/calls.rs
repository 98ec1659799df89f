//! The calls of clients, of typed tables and of backups.

use std::{error, path::Path, time::Duration};

use palisade::{
    Arithmetic, BlockingClient, BlockingTransaction, Bytes, Client, ClientError, ClientOptions,
    Commit, DataChange, Error, Expected, Key, KeyFor, Mode, NodeId, PeerAddress, Prefix, PrefixFor,
    RangeId, Rejection, Row, ShardId, StorageOptions, Table, Transaction, Value, ValueFor, backup,
};

fn keys(rows: Vec<Row>) -> Vec<Bytes> {
    rows.into_iter().map(|row| row.key).collect()
}

/// Makes the asynchronous calls on a database without keys below `b`, and none that begin with `z`.
pub(crate) async fn calls(db: &Client) -> Result<(), ClientError> {
    let db = db.with_timeout(Duration::from_secs(60));
    let mut watch = db.watch(Prefix("a/")).await?;
    let first = db.put("a/1", "1").await?;
    db.insert("a/2", b"2").await?;
    db.compare_and_set("a/1", Expected::Version(first.commit_ts), vec![b'3']).await?;
    let put = DataChange::Put { key: "a/1".into(), value: "1".into() };
    assert_eq!(watch.next_changes().await?[0].change, put);
    assert!(watch.seen_ts() >= first.commit_ts);
    assert_eq!(db.watch_after(.., first.commit_ts)?.seen_ts(), first.commit_ts);

    db.add("z", 5).await?;
    db.min("z", 4).await?;
    db.max("z", 6).await?;
    let commit = Commit::new().expect("a/2", Expected::Value("2".into())).put("a/3", "3");
    db.commit(commit.compute("z", Arithmetic::Add(1))).await?;
    assert_eq!(db.get("z").await?.unwrap().value[..], 7_i64.to_be_bytes());
    assert_eq!(db.add("a/1", 1).await, Err(ClientError::NotInteger { write: 0 }));
    assert_eq!(db.get_many(["z"]).await?, [db.get_linearizable_by_key("z").await?]);

    let snapshot = db.snapshot();
    assert_eq!(keys(snapshot.scan("a/2".."b").all().await?), ["a/2", "a/3"]);
    db.delete("a/3").await?;
    assert_eq!(snapshot.get_many(["a/3"]).await?, [snapshot.get("a/3").await?]);
    let mut scan = db.snapshot_at(snapshot.at_ts().unwrap()).scan_prefix("a/").backward();
    scan = scan.page_rows(1).limit(2);
    assert_eq!(keys(scan.next_page().await?.unwrap()), ["a/3"]);
    assert_eq!(scan.rows().next().await.unwrap()?.key, "a/2");
    db.observe(db.session_token());
    assert_eq!(db.stale_snapshot(Duration::from_secs(1)).get("a/3").await?, None);

    transactions(&db).await?;
    db.delete_span(.."b").await?;
    assert_eq!(db.scan_prefix("a/").all().await?, db.scan("a".."b").all().await?);
    assert_eq!(db.get("").await, Err(ClientError::Rejected(Rejection::KeySize { bytes: 0 })));
    administration(&db).await
}

async fn transactions(db: &Client) -> Result<(), ClientError> {
    // The type of the error is inferred, because `ClientError` converts from no other.
    db.run(async |tx| {
        assert_eq!(tx.get("a/1").await?, tx.get_for_update("a/1").await?);
        tx.compare_and_set("a/1", Expected::Value("3".into()), "4").await?;
        tx.insert("a/4", "4").await?;
        tx.delete("z")?;
        Ok(())
    })
    .await?;
    let (count, committed) = db
        .run_committed(async |tx: &mut Transaction| {
            let mut scan = tx.scan_prefix("a/").backward().page_rows(1).for_update().limit(2);
            assert_eq!(scan.next_page().await?, Some(vec![("a/4".into(), "4".into())]));
            tx.delete_span("a/2".."b").await
        })
        .await?;
    assert!(count == 2 && committed.is_some());

    let (mut holder, mut other) = (db.begin(), db.begin());
    holder.get_for_update("a/1").await?;
    let held = other.try_get_for_update("a/1").await;
    assert_eq!(held, Err(ClientError::Rejected(Rejection::LockHeld)));
    assert_eq!(other.scan("a".."b").skip_locked().all().await?, []);
    other.rollback();
    holder.put("a/1", "5")?;
    assert!(holder.commit().await?.is_some());
    Ok(())
}

async fn administration(db: &Client) -> Result<(), ClientError> {
    let topology = db.fetch_topology().await?;
    assert_eq!(db.topology().await?.cluster_id, topology.cluster_id);
    assert_eq!(db.status().await?.len(), topology.nodes.len());
    let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
    let shard = db.shard_status(at).await?;
    let control = &shard.ranges[0];
    assert_eq!((shard.at, control.range, control.mode), (at, RangeId::CONTROL, Mode::Raft));
    // A future that is not polled sends nothing.
    drop(db.transfer_leadership(RangeId::CONTROL, at));

    let restore = db.prepare_restore().await?;
    restore.begin().await?;
    assert_eq!(db.get("z").await, Err(ClientError::Rejected(Rejection::Restoring)));
    assert_eq!(restore.client().get("z").await?, None);
    restore.end().await
}

/// Makes the blocking calls on an empty database. Leaves the key `kept`.
pub(crate) fn blocking_calls(address: &str) -> Result<(), Error> {
    let db = palisade::open_blocking_with(address, ClientOptions::default())?;
    let db = db.with_timeout(Duration::from_secs(60));
    let mut watch = db.watch(..)?;
    let first = db.put("a/1", "1")?;
    assert_eq!(watch.next_changes()?[0].commit_ts, first.commit_ts);
    assert_eq!(db.watch_after(.., watch.seen_ts())?.seen_ts(), watch.seen_ts());
    db.insert("a/2", "2")?;
    db.compare_and_set("a/3", Expected::Absent, "3")?;
    db.commit(Commit::new().put("kept", "yes").delete("a/3"))?;
    db.add("a/n", 5)?;
    db.min("a/n", 4)?;
    db.max("a/n", 3)?;
    assert_eq!(db.get("a/n")?.unwrap().value[..], 4_i64.to_be_bytes());
    assert_eq!(db.get_many(["a/n"])?, [db.get_linearizable_by_key("a/n")?]);

    let snapshot = db.snapshot();
    assert_eq!(keys(snapshot.scan_prefix("a/").backward().limit(2).all()?), ["a/n", "a/2"]);
    db.delete("a/n")?;
    assert_eq!(db.snapshot_at(snapshot.at_ts().unwrap()).scan(..).count(), 4);
    assert_eq!(db.stale_snapshot(Duration::ZERO).get_many(["a/1"])?, [snapshot.get("a/1")?]);

    let (rows, _) = db.run_committed(|tx: &mut BlockingTransaction| {
        assert_eq!(tx.get("a/1")?, tx.try_get_for_update("a/1")?);
        tx.insert("a/4", "4")?;
        tx.compare_and_set("a/4", Expected::Value("4".into()), "5")?;
        tx.delete("a/2")?;
        assert!(tx.scan(..).for_update().skip_locked().next_page()?.is_some());
        tx.scan_prefix("a/").backward().limit(1).all()
    })?;
    assert_eq!(rows, [("a/4".into(), "5".into())]);
    assert_eq!(db.run(|tx| tx.delete_span("a/4".."b"))?, 1);
    db.begin().rollback();
    let mut tx = db.begin();
    let read = tx.get_for_update("a/1")?.unwrap();
    tx.put("a/5", read)?;
    tx.commit()?;
    db.delete_span(Prefix("a/"))?;
    assert_eq!(keys(db.scan(..).all()?), keys(db.scan_prefix("kept").all()?));
    assert_eq!(db.status()?.len(), 1);
    assert!(db.inner().session_token() > first.commit_ts);
    Ok(db.close()?)
}

/// A key and a value of the program's own type.
#[derive(Debug, PartialEq)]
struct Level(u8);

impl Key for Level {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        u8::decode(bytes).map(Self)
    }
}

impl KeyFor<Self> for Level {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.push(self.0);
    }
}

impl Value for Level {
    fn to_bytes(&self) -> Bytes {
        vec![self.0].into()
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        bytes.first().copied().map(Self)
    }
}

/// Uses typed tables.
pub(crate) async fn tables() -> Result<(), Error> {
    let db = palisade::open_with("mem:", ClientOptions::default()).await?;
    let table: Table<(String, Level), Level> = Table::new(&db, "levels");
    table.put(("ann", Level(1)), &Level(2)).await?;
    table.put(("bob", Level(3)), &Level(4)).await?;
    assert_eq!(table.get(("ann", Level(1))).await?, Some(Level(2)));
    assert_eq!(table.scan(("bob",)).await?, [(("bob".to_owned(), Level(3)), Level(4))]);
    let row = db.scan(table.starting_with(("ann",))).all().await?.remove(0);
    assert_eq!(row.key, table.key(("ann", Level(1))));
    assert_eq!(row.key, b"levels\x00\x01ann\x00\x01\x01"[..]);
    assert_eq!(table.value(Some(row.value.clone()))?, Some(table.row(row)?.1));
    db.delete_span(table.span(("b", Level(0))..)).await?;
    table.delete(("ann", Level(1))).await?;
    assert_eq!(table.all().await?, []);

    let mut prefix = Vec::new();
    PrefixFor::<(u16, u16)>::encode_prefix(&(7_u16,), &mut prefix);
    assert_eq!((prefix, ValueFor::<String>::stored("text")), (vec![0, 7], "text".into()));
    Ok(())
}

/// Uses a typed table with blocking calls.
pub(crate) fn blocking_tables() -> Result<(), Error> {
    let db: BlockingClient = palisade::open_blocking("mem:")?;
    let table: Table<(u32, bool), String, _> = Table::new(&db, "names");
    table.put((1, true), "ann")?;
    table.put((2, true), "bob")?;
    table.delete((2, true))?;
    assert_eq!(table.get((1, true))?.as_deref(), Some("ann"));
    assert_eq!(table.scan((1,))?, table.all()?);
    Ok(())
}

/// Makes the calls on a database in a directory with all options, and restores its backup.
pub(crate) async fn storage(directory: &Path) -> Result<(), Box<dyn error::Error>> {
    let (storage, options) = super::values::options();
    let keys = storage.encryption_keys.clone();
    let db = palisade::open_directory(directory.join("db"), storage, options)?;
    calls(&db).await?;
    db.put("kept", "yes").await?;
    let files = [directory.join("backup")];
    let created = backup::create(&db, &[], &files[0], &keys).await?;
    assert_eq!(backup::verify(&files, &keys).await?, created);
    db.close()?;

    let copy = palisade::open_memory(StorageOptions::default(), options)?;
    assert_eq!(backup::restore(&copy, &files, &keys, false).await?.rows, 1);
    assert_eq!(copy.get("kept").await?.unwrap().value, "yes");
    Ok(())
}

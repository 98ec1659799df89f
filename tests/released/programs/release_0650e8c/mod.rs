//! A program of release `0650e8c`. It builds and runs with that release too.
//!
//! Left out: the calls to which `0dc50e9` has given another signature.

use std::{
    collections::BTreeSet, error::Error, fmt::Debug, net::SocketAddr, thread, time::Duration,
};

use palisade::{
    BlockingClient, BlockingDatabase, BlockingSnapshot, BlockingTransaction, Bytes, Change, Client,
    ClientError, ClientOptions, ClientStats, Commit, Committed, Database, Expected,
    MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES, MAX_PAGE_ROWS, MAX_VALUE_BYTES, Mode,
    NodeId, NodeStatus, OpenError, PeerAddress, RangeDescriptor, RangeId, RangeMap, RangeStatus,
    Rejection, Role, Row, Scan, ShardId, ShardStatus, Snapshot, Timestamp, Topology, Transaction,
    TransactionScan, Versioned,
};

/// A key of the program's own type.
struct Account(u32);

impl From<Account> for Bytes {
    fn from(account: Account) -> Self {
        format!("account/{:04}", account.0).into()
    }
}

fn values(rows: Vec<Row>) -> Vec<Bytes> {
    rows.into_iter().map(|Row { key: _, version_ts: _, value }| value).collect()
}

/// Makes the blocking calls on an empty database. Leaves the key `kept`.
pub(crate) fn blocking_calls(address: &str) -> Result<(), OpenError> {
    let options = ClientOptions { timeout: Duration::from_secs(60), ..ClientOptions::default() };
    let db = BlockingDatabase::open_with(address, options)?;
    let Committed { commit_ts, waited: _ } = db.put(Account(1), "10")?;
    db.insert(Account(2), String::from("20"))?;
    assert_eq!(db.insert(Account(2), "0"), Err(ClientError::ConditionFailed { condition: 0 }));
    assert_eq!(db.get(Account(1))?, Some(Versioned { value: "10".into(), version_ts: commit_ts }));
    db.compare_and_set(Account(1), Expected::Version(commit_ts), b"11".to_vec())?;
    let committed = db.commit(Commit::new().put("account/0003", "30").put("kept", "yes"))?;

    assert_eq!(values(db.scan(Account(2), None)?), ["20", "30", "yes"]);
    assert_eq!(values(db.scan("", Some(Account(2).into()))?), ["11"]);
    let snapshot = db.snapshot();
    assert_eq!(values(snapshot.scan_prefix("account/")?), ["11", "20", "30"]);
    db.delete(Account(3))?;
    assert_eq!(values(snapshot.scan(Account(3), Some("b".into()))?), ["30"]);
    assert!(snapshot.get(Account(3))?.is_some());
    assert!(BlockingSnapshot::at_ts(&snapshot) >= Some(committed.commit_ts));
    assert!(db.stale_snapshot(Duration::from_secs(1)).get(Account(3))?.is_none());

    let before = db.run(|tx: &mut BlockingTransaction| {
        let before = tx.get_for_update("account/0001")?;
        tx.compare_and_set("account/0001", Expected::Value("11".into()), "12")?;
        tx.insert("account/0004", "40")?;
        tx.put("account/0005", "50")?;
        tx.delete("account/0002")?;
        assert_eq!(tx.get("account/0002")?, None);
        Ok::<_, ClientError>(before)
    })?;
    assert_eq!(before.unwrap(), "11");
    assert_eq!(values(db.scan_prefix("account/")?), ["12", "40", "50"]);

    // More keys than one commit can delete.
    for first in [1_000, 2_000] {
        let keys = (first..first + 600).map(|number| Bytes::from(Account(number)));
        db.commit(keys.fold(Commit::new(), |commit, key| commit.put(key, "")))?;
    }
    assert_eq!(db.delete_span("account/", Some("account0".into()))?, 1_203);
    assert_eq!(values(db.scan("", None)?), ["yes"]);

    let client: BlockingClient = db.with_timeout(Duration::from_secs(30));
    assert_eq!(client.put("", ""), Err(ClientError::Rejected(Rejection::KeySize { bytes: 0 })));
    let ClientStats { retries: _ } = client.inner().stats();
    Ok(())
}

/// Reads at a timestamp whose versions no database keeps.
pub(crate) fn reads_of_collected_versions() -> Result<(), OpenError> {
    let db = BlockingDatabase::open("mem:")?;
    let ancient = Timestamp::from_physical_us(1);
    // Versions are collected in the background, once they are a second old.
    let mut reads = (0..3_000).map(|_| {
        thread::sleep(Duration::from_millis(20));
        db.put("key", "value")?;
        db.snapshot_at(ancient).get("key")
    });
    let error = reads.find_map(Result::err).expect("the versions are collected within a minute");
    assert_eq!(error, ClientError::Rejected(Rejection::Collected));
    assert_eq!(db.snapshot_at(ancient).scan("", None).unwrap_err(), error);
    assert_eq!(db.snapshot_at(ancient).scan_prefix("k").unwrap_err(), error);
    Ok(())
}

/// Makes the asynchronous calls on a database without accounts.
pub(crate) async fn calls(address: &str) -> Result<(), OpenError> {
    let db = Database::open(address).await?;
    let written = db.put(Account(1), "10").await?;
    db.insert(Account(2), "20").await?;
    db.compare_and_set(Account(3), Expected::Absent, "30").await?;
    assert_eq!(db.get(Account(1)).await?.unwrap().version_ts, written.commit_ts);
    db.observe(written.commit_ts);
    assert!(db.session_token() > written.commit_ts);

    let mut scan: Scan = db.scan(Account(2), Some("b".into())).backward().page_rows(1);
    assert_eq!(values(scan.next_page().await?.unwrap()), ["30"]);
    assert_eq!(values(scan.all().await?), ["20"]);
    let snapshot = db.snapshot();
    assert_eq!(snapshot.scan_prefix("account/").all().await?.len(), 3);
    db.delete(Account(3)).await?;
    assert_eq!(values(snapshot.scan(Account(3), Some("b".into())).all().await?), ["30"]);
    let at_ts = Snapshot::at_ts(&snapshot).unwrap();
    assert!(db.snapshot_at(at_ts).get(Account(3)).await?.is_some());
    assert!(db.stale_snapshot(Duration::from_secs(1)).get(Account(3)).await?.is_none());

    let doubled = db.run(async |tx: &mut Transaction| {
        let scan: TransactionScan<'_> = tx.scan_prefix("account/");
        let rows = scan.for_update().backward().page_rows(1).all().await?;
        for (key, value) in &rows {
            tx.put(key.clone(), value.repeat(2))?;
        }
        Ok::<_, ClientError>(rows.len())
    });
    assert_eq!(doubled.await?, 2);
    assert_eq!(values(db.scan_prefix("account/").all().await?), ["1010", "2020"]);
    assert_eq!(db.delete_span(Account(0), Some("b".into())).await?, 2);
    Ok(administration(&db).await?)
}

async fn administration(client: &Client) -> Result<(), ClientError> {
    let topology: Topology = client.topology().await?;
    let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
    let _: Option<SocketAddr> = topology.client_address(at);
    let map: &RangeMap = &topology.ranges;
    assert_eq!(RangeMap::from_bytes(&map.to_bytes()).unwrap(), *map);
    let mut later = map.clone();
    for chain in map.ranges().iter().filter(|it| it.mode == Mode::Chain && it.members.len() > 2) {
        let (range, epoch, node) = (chain.range, chain.epoch, chain.members[0].node);
        later.apply(&Change::RemoveFromChain { range, epoch, node }).unwrap();
        assert!(later.changed().any(|changed| changed.range == range));
        assert!(later.version() > map.version());
    }
    assert!(later.changed().all(|changed| changed.range != RangeId::CONTROL));
    let range: &RangeDescriptor = map.find(b"key");
    assert!(range.holds(b"key") && map.get(range.range) == Some(range));
    assert_eq!(map.find_before(None).end, None);
    let membership = range.membership();
    assert_eq!((membership.epoch, &membership.members), (range.epoch, &range.members));
    let bytes = RangeDescriptor::to_bytes(map.ranges().iter());
    assert_eq!(RangeDescriptor::from_bytes(&bytes).unwrap(), map.ranges());

    let shard: ShardStatus = client.shard_status(at).await?;
    let control: &RangeStatus = &shard.ranges[0];
    assert_eq!((control.range, control.mode), (RangeId::CONTROL, Mode::Raft));
    assert_ne!(control.role, Role::Head);
    let nodes = client.status().await?.into_iter().map(|NodeStatus { node, shards: _ }| node);
    assert_eq!(nodes.collect::<BTreeSet<_>>().len(), topology.nodes.len());

    let change = Change::RemoveFromChain { range: RangeId(999), epoch: 1, node: at.node };
    let refused = client.change_ranges(&change).await;
    assert_eq!(refused, Err(ClientError::Rejected(Rejection::InvalidChange)));
    Ok(())
}

/// Returns the kind of error with which a database does not open.
pub(crate) fn open_error(address: &str) -> &'static str {
    let options = ClientOptions { timeout: Duration::from_millis(100), ..Default::default() };
    match BlockingDatabase::open_with(address, options).unwrap_err() {
        OpenError::Address { address: _ } => "address",
        OpenError::Name { name: _, source: _ } => "name",
        OpenError::Embedded(_) => "embedded",
        OpenError::Client(_) => "client",
    }
}

/// Uses the names that no call above does.
pub(crate) fn names() {
    #[expect(unused_imports, reason = "only its name is used")]
    use palisade::InProcess;

    fn shared<T: Clone + Debug + Send + Sync + 'static>() {}
    fn error<T: Error + From<ClientError> + Send + Sync + 'static>() {}
    shared::<(Database, BlockingDatabase)>();
    error::<OpenError>();
    let _ = (Client::connect, Client::connect_local, BlockingClient::connect);

    let several = ClientError::SeveralRanges;
    assert!(!several.is_retryable() && !several.is_outcome_unknown());
    let busy = ClientError::Rejected(Rejection::TooManySessions);
    assert!(busy.is_retryable());
    assert!(matches!(busy, ClientError::Rejected(Rejection::TooManySessions)));

    // Limits may rise.
    const { assert!(MAX_KEY_BYTES >= 4 << 10 && MAX_VALUE_BYTES >= 1 << 20) };
    const { assert!(MAX_COMMIT_PARTS >= 1_024 && MAX_COMMIT_BYTES >= 1_028 << 10) };
    const { assert!(MAX_PAGE_ROWS >= 1_024_u32) };
}

//! The calls of programs whose users have rights on the prefix `m/`, or on a table. They run in
//! this order on one cluster.

use std::slice;

use palisade::{Index, Table, table_prefixes};
use palisade_backup::BackupError;
use palisade_client::{Client, ClientError, DataChange, Expected, MAX_COMMIT_PARTS, Prefix};
use palisade_cluster::Cluster;
use palisade_wire::Span;

use super::{PATIENCE, assert_refused, count, puts};
use crate::support::secure::{self, Grants};

/// Returns more keys than fit a commit without chunks, in both ranges of `m/`.
fn many_keys() -> impl Iterator<Item = String> {
    (0..=MAX_COMMIT_PARTS).map(|number| format!("m/{number}"))
}

/// Leaves the rows `m/1` and `m/9`.
pub(super) async fn write_blindly(writer: &Client) {
    writer.commit(puts(many_keys())).await.unwrap();
    writer.clear_span(Prefix("m/")).await.unwrap();
    writer.commit(puts(["m/1", "m/2", "m/9"])).await.unwrap();
    writer.transact(async |tx| tx.delete("m/2")).await.unwrap();
    assert_refused(writer.get("m/1").await);
    assert_refused(writer.insert("m/1", "value").await);
    assert_refused(writer.clear_span("m/"..).await);
}

pub(super) async fn read(reader: &Client) {
    assert_eq!(reader.get_many(["m/1", "m/2", "m/9"]).await.unwrap().iter().flatten().count(), 2);
    assert!(reader.get_linearizable_by_key("m/9").await.unwrap().is_some());
    let past = reader.snapshot_at(reader.session_token());
    for snapshot in [reader.snapshot(), reader.stale_snapshot(PATIENCE), past] {
        let scan = snapshot.scan_prefix("m/");
        for scan in [scan.clone().page_rows(1), scan.clone().backward(), scan] {
            assert_eq!(scan.all().await.unwrap().len(), 2);
        }
    }
    let rows = reader.transact(async |tx| tx.scan_prefix("m/").backward().all().await).await;
    assert_eq!(rows.unwrap().len(), 2);
    assert_refused(reader.scan("m/"..).all().await);
    assert_refused(reader.put("m/1", "other").await);
    assert_refused(reader.transact(async |tx| tx.get_for_update("m/1").await).await);
}

/// Leaves no row.
pub(super) async fn read_and_write(user: &Client) {
    user.commit(puts(["m/2"]).expect("m/8", Expected::Absent)).await.unwrap();
    user.transact(async |tx| tx.add("m/sum", 2)).await.unwrap();
    // The client evaluates the conditions of a large commit itself.
    user.commit(puts(many_keys()).expect("m/new", Expected::Absent)).await.unwrap();
    let deleted = user.transact(async |tx| {
        tx.get_many(many_keys()).await?;
        tx.scan_prefix("m/").skip_locked().limit(2).all().await?;
        tx.delete_span(Prefix("m/")).await
    });
    assert_eq!(deleted.await.unwrap(), many_keys().count() as u64 + 1);
}

pub(super) async fn commit_with_a_forbidden_part(user: &Client, admin: &Client) {
    assert_refused(user.commit(puts(["m/1", "m/9", "z/1"])).await);
    assert_refused(user.commit(puts(["m/1"]).expect("z/1", Expected::Absent)).await);
    assert_refused(user.commit(puts(many_keys()).put("z/1", "value")).await);
    let refused = user.transact(async |tx| {
        tx.scan_prefix("m/").for_update().all().await?;
        ["m/1", "m/9", "z/1"].into_iter().try_for_each(|key| tx.put(key, "value"))
    });
    assert_refused(refused.await);
    // These reads follow the releases on their connections, and would not wait for a lock.
    let locked = user.transact(async |tx| {
        tx.try_get_for_update("m/1").await?;
        tx.try_get_for_update("m/9").await
    });
    locked.await.unwrap();
    assert_eq!((count(admin, "m/").await, count(admin, "z/").await), (0, 0));
}

pub(super) async fn watch(reader: &Client, admin: &Client) {
    assert_refused(reader.watch("m/"..).await);
    reader.watch("m/1".."m/1").await.unwrap();
    let mut watch = reader.watch(Prefix("m/")).await.unwrap();
    admin.commit(puts(["k/secret"]).clear_span("l/secret".."n/secret")).await.unwrap();
    let events = watch.next_changes().await.unwrap();
    let changes: Vec<_> = events.into_iter().map(|event| event.change).collect();
    let deleted = |begin: &'static str, end: &'static str| {
        DataChange::DeleteSpan(Span { begin: begin.into(), end: Some(end.into()) })
    };
    assert_eq!(changes, [deleted("m/", "m/5"), deleted("m/5", "m0")]);
}

pub(super) async fn use_a_table(cluster: &Cluster, admin: &Client) {
    const PRICE: Index<u64, u64, u64> = Index::unique("price", |_, price| *price);
    let prefixes = table_prefixes("stock");
    let read = &prefixes.iter().map(|it| str::from_utf8(it).unwrap()).collect::<Vec<_>>();
    let reads = Grants { read, ..Grants::NONE };
    let reader = secure::user(cluster, admin, "clerk", reads).await;
    let owner = secure::user(cluster, admin, "shop", Grants { write: read, ..reads }).await;

    Table::<u64, u64, _>::open(&owner, "stock").await.unwrap().put(1, &30).await.unwrap();
    let written = Table::open_with(&owner, "stock", &[&PRICE]).await.unwrap();
    written.put(2, &20).await.unwrap();
    let table = Table::open_with(&reader, "stock", &[&PRICE]).await.unwrap();
    assert_eq!(table.rows(..).all().await.unwrap(), [(1, 30), (2, 20)]);
    assert_eq!(table.rows(PRICE.range(..)).all().await.unwrap(), [(2, 20), (1, 30)]);
    assert_eq!(reader.transact(async |tx| table.get_in(tx, 1).await).await, Ok(Some(30)));
    assert_refused(table.put(3, &10).await);
    assert_refused(Table::<u64, u64, _>::open(&owner, "stock\0").await);
    written.drop_table().await.unwrap();
    assert_eq!(count(admin, "stock").await, 0);
}

pub(super) async fn back_up_and_restore(cluster: &Cluster, admin: &Client, user: &Client) {
    let of_client = |error| -> ClientError {
        let BackupError::Client(error) = error else { panic!("{error}") };
        error
    };
    let path = cluster.dir().join("backup");
    assert_refused(palisade_backup::create(user, &[], &path, &[]).await.map_err(of_client));
    assert!(!path.exists());
    let reader = secure::user(cluster, admin, "backup", Grants { read: &[""], ..Grants::NONE });
    let summary = palisade_backup::create(&reader.await, &[], &path, &[]).await.unwrap();
    let writer = secure::user(cluster, admin, "app", Grants::ALL_KEYS).await;
    let restored = palisade_backup::restore(&writer, slice::from_ref(&path), &[], true).await;
    assert_refused(restored.map_err(of_client));
    assert_eq!(count(&writer, "").await as u64, summary.rows);
}

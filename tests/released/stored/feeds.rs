//! The change feeds of `9781076`, and the file of one of them.

use palisade::{
    Client, DataChange, DatabaseBuilder, Expiry,
    backup::{FeedFile, PointInTime, restore_at},
};

use super::{
    Fixture, TIMEOUT,
    backups::{compare_restored, rows},
};

/// Checks that both feeds deliver what follows their positions, and what is written now.
pub(super) async fn resume(client: &Client, fixture: &Fixture) {
    client.put("shop/order/4", "new").await.unwrap();
    orders_resume(client).await;
    archive_is_restored_and_continued(client, fixture).await;
}

/// The put of order 1 was acknowledged.
async fn orders_resume(client: &Client) {
    let (mut feed, mut found) = (client.open_change_feed("orders").await.unwrap(), Vec::new());
    while feed.seen_ts() < feed.opened_ts() {
        found.extend(feed.next_transactions().await.unwrap().into_iter().map(|it| it.changes));
    }
    // The changes of one transaction may have any order.
    found[0].sort_by_key(|change| matches!(change, DataChange::Put { .. }));
    let put = |key: &'static str| DataChange::Put { key: key.into(), value: "new".into() };
    let first = vec![DataChange::Delete { key: "shop/order/1".into() }, put("shop/order/2")];
    assert_eq!(found, [first, vec![put("shop/order/3")], vec![put("shop/order/4")]]);
    feed.acknowledge(feed.seen_ts()).await.unwrap();
    assert_eq!(client.open_change_feed("orders").await.unwrap().seen_ts(), feed.seen_ts());
}

async fn archive_is_restored_and_continued(client: &Client, fixture: &Fixture) {
    let (backups, feed_files) = ([fixture.path("format-3-full")], [fixture.path("archive.jsonl")]);
    let restore = async || {
        let target = DatabaseBuilder::new().timeout(TIMEOUT).open("mem:").await.unwrap();
        let point = PointInTime { backups: &backups, feed_files: &feed_files, at_ts: None };
        let at_ts = restore_at(&target, point, &[], false).await.unwrap().at_ts;
        (target, at_ts)
    };
    let (released, at_ts) = restore().await;
    compare_restored(&released, fixture, at_ts).await;
    assert!(matches!(released.expiry("shop/session").await, Ok(Some(Expiry::After(_)))));
    assert!(matches!(released.expiry("shop/worker").await, Ok(Some(Expiry::Lease(_)))));
    assert_eq!(released.expiry("shop/kept").await, Ok(None));

    let mut file = FeedFile::open(client, "archive", &feed_files[0]).await.unwrap();
    assert_eq!(file.end_ts(), at_ts);
    while !file.has_caught_up() {
        file.append_next().await.unwrap();
    }
    assert!(rows(&restore().await.0).await == rows(client).await);
}

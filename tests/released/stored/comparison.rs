//! Compares an open database with the acknowledged commits, and adds to them.

use std::{collections::BTreeSet, mem};

use palisade::{
    Bytes, Client, Commit, DataChange, Prefix, Row, Snapshot, Table, Timestamp, Versioned,
};

use super::{
    TIMEOUT,
    acknowledged::{Acknowledged, Rows, Write},
};

/// A key of `9781076` whose deadline has passed after the kill.
pub(super) const OVERDUE: Bytes = Bytes::from_static(b"shop/overdue");

/// At earlier timestamps, one of so many keys is also read by itself.
const SAMPLE_STEP: usize = 16;

/// Commits after which a checkpoint must have written tables. Nine fill the 8 MiB that lie between
/// two checkpoints at most.
const MAX_LARGE_COMMITS: u8 = 100;

/// Compares every row and its version: at present, and at each readable timestamp.
///
/// Scans read the blocks of SSTables in order. Reads of single keys also depend on their filters.
pub(super) async fn compare(client: &Client, acknowledged: &Acknowledged) {
    let keys = acknowledged.writes(..).filter_map(|(_, write)| match write {
        Write::Put(key, _) => Some(key),
        _ => None,
    });
    let keys = Vec::from_iter(BTreeSet::from_iter(keys));
    // The keys come first: after a scan, their rows are in memory.
    let (present, rows) = (client.snapshot(), acknowledged.rows_at(Timestamp::MAX));
    compare_keys(&present, &keys, &rows).await;
    compare_scan(&present, &rows).await;
    let sample: Vec<_> = keys.into_iter().step_by(SAMPLE_STEP).collect();
    for at_ts in &acknowledged.readable {
        let (earlier, rows) = (client.snapshot_at(*at_ts), acknowledged.rows_at(*at_ts));
        compare_keys(&earlier, &sample, &rows).await;
        compare_scan(&earlier, &rows).await;
    }
    compare_typed_tables(client).await;
}

async fn compare_keys(snapshot: &Snapshot, keys: &[&Bytes], expected: &Rows) {
    for (key, found) in keys.iter().zip(snapshot.get_many(keys).await.unwrap()) {
        assert_same_row(snapshot, key, found.as_ref(), expected.get(*key));
    }
}

async fn compare_scan(snapshot: &Snapshot, expected: &Rows) {
    let scanned = snapshot.scan(..).all().await.unwrap();
    assert!(scanned.is_sorted_by(|row, next| row.key < next.key));
    let entry = |Row { key, version_ts, value }| (key, Versioned { value, version_ts });
    let found: Rows = scanned.into_iter().map(entry).collect();
    for key in found.keys().chain(expected.keys()) {
        assert_same_row(snapshot, key, found.get(key), expected.get(key));
    }
}

fn assert_same_row(
    snapshot: &Snapshot,
    key: &Bytes,
    found: Option<&Versioned>,
    expected: Option<&Versioned>,
) {
    let brief = |Versioned { value, version_ts }: &Versioned| {
        (*version_ts, value.len(), value.slice(..value.len().min(32)))
    };
    assert!(
        found == expected,
        "{key:?} at {:?} is {:?}, but {:?} was acknowledged",
        snapshot.at_ts(),
        found.map(brief),
        expected.map(brief)
    );
}

/// Reads the typed tables that each fixture has, with every kind of key.
pub(super) async fn compare_typed_tables(client: &Client) {
    let visits: Table<(String, u32), u64> = Table::unchecked(client, "visits");
    let of_ann = [(("ann".to_owned(), 1), 70), (("ann".to_owned(), 256), 45)];
    assert_eq!(visits.rows(Prefix(("ann",))).all().await.unwrap(), of_ann);
    assert_eq!(visits.get(("bob", 1)).await.unwrap(), Some(30));

    type Mixed = (bool, i64, f64, Option<u8>, [u8; 2], Bytes);
    let mixed: Table<Mixed, String> = Table::unchecked(client, "mixed");
    let rows = [
        ((false, -2, -0.5, None, [0, 255], Bytes::from_static(b"a\0b")), "low".to_owned()),
        ((true, 7, 1e9, Some(3), [1, 2], Bytes::new()), "high".to_owned()),
    ];
    assert_eq!(mixed.rows(..).all().await.unwrap(), rows);
    for (key, value) in rows {
        assert_eq!(mixed.get(key).await.unwrap(), Some(value));
    }
}

/// Counts the commit in flight as acknowledged if its first write has taken effect. Either outcome
/// is correct. [`compare`] then finds all of its writes with one version, or none.
pub(super) async fn learn_outcome(client: &Client, acknowledged: &mut Acknowledged) {
    let writes = mem::take(&mut acknowledged.in_flight);
    if let Some(Write::Put(key, _)) = writes.first()
        && let Some(found) = client.get(key).await.unwrap()
    {
        assert!(acknowledged.readable.iter().all(|earlier| *earlier < found.version_ts));
        acknowledged.commits.push((found.version_ts, writes));
    }
}

/// Waits for the delete of [`OVERDUE`], if that key is among the rows, and records it.
pub(super) async fn learn_expiry(client: &Client, acknowledged: &mut Acknowledged) {
    if !acknowledged.rows_at(Timestamp::MAX).contains_key(&OVERDUE) {
        return;
    }
    let mut watch = client.watch_after(OVERDUE..=OVERDUE, acknowledged.last_ts()).unwrap();
    let events = tokio::time::timeout(TIMEOUT, watch.next_changes()).await;
    let event = events.expect("the overdue key expires").unwrap().remove(0);
    assert_eq!(event.change, DataChange::Delete { key: OVERDUE });
    acknowledged.commits.push((event.commit_ts, vec![Write::Delete(OVERDUE)]));
}

/// Compares the first keys of the ranges. Then merges two ranges that the release has split, and
/// splits one that it has merged.
pub(super) async fn compare_and_change_ranges(client: &Client, expected: &[&str]) {
    let map = client.fetch_topology().await.unwrap().ranges;
    let starts = map.ranges()[1..].iter().map(|range| str::from_utf8(&range.start).unwrap());
    assert_eq!(Vec::from_iter(starts), expected);
    client.merge_ranges("large/1").await.unwrap();
    client.split_range("merged").await.unwrap();
}

/// Changes the rows of the release, and writes until a checkpoint has added to its SSTables.
pub(super) async fn write_more(client: &Client, acknowledged: &mut Acknowledged) {
    let key = Bytes::from_static;
    acknowledged.readable.push(acknowledged.last_ts());
    // The last transaction of the release wrote these keys. None of its locks may be left.
    let over_all_ranges = vec![
        Write::Put(key(b"\x01last"), "later".into()),
        Write::Delete(key(b"\x41last")),
        Write::Put(key(b"\x81last"), "later".into()),
        Write::Delete(key(b"\xc1last")),
    ];
    commit(client, over_all_ranges, acknowledged).await;
    commit(client, vec![Write::DeleteSpan(key(b"\x50")..key(b"\x58"))], acknowledged).await;

    let flushed_before = flushed_bytes(client).await;
    for version in 0..MAX_LARGE_COMMITS {
        let large = Write::Put(key(b"\x60large"), vec![version; 1_000_000].into());
        commit(client, vec![large], acknowledged).await;
        if flushed_bytes(client).await > flushed_before {
            return;
        }
    }
    panic!("no checkpoint has written tables");
}

async fn commit(client: &Client, writes: Vec<Write>, acknowledged: &mut Acknowledged) {
    let commit = writes.iter().cloned().fold(Commit::new(), |commit, write| match write {
        Write::Put(key, value) => commit.put(key, value),
        Write::Delete(key) => commit.delete(key),
        Write::DeleteSpan(span) => commit.clear_span(span),
    });
    let commit_ts = client.commit(commit).await.unwrap().commit_ts;
    assert!(commit_ts > acknowledged.last_ts());
    acknowledged.commits.push((commit_ts, writes));
}

async fn flushed_bytes(client: &Client) -> u64 {
    let nodes = client.status().await.unwrap();
    nodes.iter().flat_map(|node| &node.shards).map(|shard| shard.storage.flushed_bytes).sum()
}

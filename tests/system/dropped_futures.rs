//! Calls that are dropped or time out, in an embedded database and on a cluster.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use palisade::{Client, ClientError, Commit, StorageOptions, Transaction};

use crate::support::{PATIENCE, options, pause, run, without_failovers};

/// Two keys in different ranges of each database.
const LOW: [u8; 2] = [0x10, b'k'];
const HIGH: [u8; 2] = [0xe0, b'k'];

/// Less than the 4 s after which a range releases the locks of an idle transaction.
const RELEASE: Duration = Duration::from_secs(3);

/// Runs a future, and drops it when it has to wait more than `waits` times.
async fn drop_after<T>(mut waits: u32, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Pending if waits == 0 => Poll::Ready(None),
        poll => {
            waits = waits.saturating_sub(1);
            poll.map(Some)
        }
    })
    .await
}

fn in_each_database(test: impl AsyncFn(&Client)) {
    run(async move {
        let dir = tempfile::tempdir().unwrap();
        let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
        test(
            &palisade::DatabaseBuilder::new().storage(storage).open_directory(dir.path()).unwrap(),
        )
        .await;
        without_failovers(options(), async |_, client| test(&client).await).await;
    });
}

#[test]
fn dropped_transaction_is_atomic_and_releases_its_locks() {
    in_each_database(async |db| {
        let append_to_both = async |tx: &mut Transaction| {
            let (low, high) = (tx.get_for_update(LOW).await?, tx.get_for_update(HIGH).await?);
            let longer = vec![0; low.as_ref().map_or(0, |low| low.len()) + 1];
            tx.put(LOW, longer.clone())?;
            tx.put(HIGH, longer)?;
            Ok::<_, ClientError>(low == high)
        };
        for waits in 0.. {
            let result = drop_after(waits, db.run(append_to_both)).await;
            assert_eq!(db.with_timeout(RELEASE).run(append_to_both).await, Ok(true), "{waits}");
            if result.is_some() {
                break;
            }
        }
    });
}

/// The read is granted its lock after its future was dropped, so the transaction has no token.
#[test]
fn dropped_read_holds_no_lock_after_its_transaction() {
    in_each_database(async |db| {
        for scans_backward in [false, true] {
            let mut holder = db.begin();
            holder.get_for_update(HIGH).await.unwrap();
            let mut tx = db.begin();
            if scans_backward {
                let scan = tx.scan(LOW..=HIGH).backward().for_update();
                assert_eq!(drop_after(0, scan.all()).await, None);
            } else {
                assert_eq!(drop_after(0, tx.get_for_update(HIGH)).await, None);
                tx.get(LOW).await.unwrap();
            }
            holder.rollback();
            pause(Duration::from_millis(200)).await;
            tx.rollback();
            let written = db.with_timeout(RELEASE).put(HIGH, "free").await;
            assert!(written.is_ok(), "backward: {scans_backward}, {written:?}");
        }
    });
}

/// The commit waits for the shared lock of an older transaction, in the range of its read or in
/// another one.
#[test]
fn commit_that_has_timed_out_holds_no_lock() {
    in_each_database(async |db| {
        for blocked in [[0x10, b'l'], HIGH] {
            let mut older = db.begin();
            older.get(blocked).await.unwrap();
            let mut tx = db.begin();
            tx.get_for_update(LOW).await.unwrap();
            tx.put(blocked, "late").unwrap();
            tx.set_call_timeout(Duration::from_millis(200));
            assert!(matches!(tx.commit().await, Err(ClientError::Deadline { .. })));

            let read_both = async |tx: &mut Transaction| {
                Ok::<_, ClientError>((tx.get(LOW).await?, tx.get(blocked).await?))
            };
            let read = db.with_timeout(RELEASE).run(read_both).await;
            assert_eq!(read, Ok((None, None)), "{blocked:?}");
        }
    });
}

#[test]
fn dropped_page_loses_no_row() {
    in_each_database(async |db| {
        let db = db.with_timeout(PATIENCE);
        let keys = [LOW, [0x10, b'l'], HIGH];
        db.commit(keys.iter().fold(Commit::new(), |all, key| all.put(*key, "job"))).await.unwrap();
        let mut tx = db.begin();
        for waits in 0..12 {
            for skips_locked in [false, true] {
                let mut scan = if skips_locked { tx.scan(..).skip_locked() } else { tx.scan(..) };
                let first = drop_after(waits, scan.next_page()).await;
                let first = first.and_then(Result::unwrap).map_or(0, |rows| rows.len());
                let rows = first + scan.all().await.unwrap().len();
                assert_eq!(rows, keys.len(), "{waits} waits, skips: {skips_locked}");
            }
        }
        let mut rows = db.scan(..).page_rows(1).rows();
        for key in keys {
            let row = match drop_after(0, rows.next()).await {
                Some(row) => row,
                None => rows.next().await,
            };
            assert_eq!(row.unwrap().unwrap().key[..], key);
        }
    });
}

#[test]
fn dropped_watch_call_loses_no_change() {
    in_each_database(async |db| {
        let mut watch = db.watch(..).await.unwrap();
        for waits in 0..10 {
            let written = db.commit(Commit::new().put(LOW, "1").put(HIGH, "1")).await.unwrap();
            let events = match drop_after(waits, watch.next_changes()).await {
                Some(events) => events,
                None => watch.next_changes().await,
            };
            let seen: Vec<_> = events.unwrap().iter().map(|event| event.commit_ts).collect();
            assert_eq!(seen, [written.commit_ts; 2], "{waits}");
        }
    });
}

/// Rows in memory never make a scan wait, so it must yield to the other tasks of its executor.
#[test]
fn scan_in_process_yields_between_pages() {
    run(async {
        let db = palisade::open("mem:").await.unwrap();
        db.commit(Commit::new().put(LOW, "1").put(HIGH, "1")).await.unwrap();
        assert_eq!(drop_after(0, db.scan(..).page_rows(1).all()).await, None);
    });
}

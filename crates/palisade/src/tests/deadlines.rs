//! A key is absent from its deadline on, whether or not the reaper has deleted it.
#![allow(clippy::disallowed_methods, reason = "waits for deadlines")]

use std::{cell::Cell, time::Duration};

use palisade_wire::{RecordKey, RowHeader};

use super::{database, expiry::wait_until, integer};
use crate::{
    Arithmetic, BlockingClient, BlockingTransaction, Bytes, ClientError, Commit, DataChange,
    Expected, Expiry, Index, MAX_VALUE_BYTES, Table, Timestamp,
};

const HOUR: Duration = Duration::from_secs(3_600);

/// Runs `prepare` with longer and longer times to live, until it has ended before the deadline.
fn in_time<T>(mut prepare: impl FnMut(Duration) -> Option<T>) -> (T, Duration) {
    let mut ttls = (0..12).map(|doublings| Duration::from_millis(50 << doublings));
    ttls.find_map(|ttl| Some((prepare(ttl)?, ttl))).expect("the machine is not that slow")
}

/// Waits until the database's time has passed a deadline.
fn pass(db: &BlockingClient, set_ts: Timestamp, ttl: Duration) {
    let deadline_ts = set_ts.saturating_add_us(ttl.as_micros().try_into().unwrap());
    wait_until("the deadline passes", || db.put("clock", "").unwrap().commit_ts >= deadline_ts);
}

/// Writes a key, and lets it expire. The transaction keeps the reaper from deleting it.
fn expired(db: &BlockingClient, key: &'static str) -> (Timestamp, BlockingTransaction) {
    let ((commit_ts, blocker), ttl) = in_time(|ttl| {
        let commit_ts = db.put_expiring(key, integer(7), ttl).unwrap().commit_ts;
        let mut blocker = db.begin();
        let record = blocker.get(RecordKey::Expiry(key.as_bytes()).to_bytes()).unwrap();
        record.map(|_| (commit_ts, blocker))
    });
    pass(db, commit_ts, ttl);
    (commit_ts, blocker)
}

fn time_left(db: &BlockingClient, key: impl AsRef<[u8]>) -> Option<Duration> {
    match db.expiry(key).unwrap()? {
        Expiry::After(left) => Some(left),
        other => panic!("{other:?}"),
    }
}

#[test]
fn expired_key_is_absent_before_its_delete() {
    let (db, _) = database();
    let (commit_ts, _blocker) = expired(&db, "user/42");
    assert_eq!((db.get("user/42"), db.expiry("user/42")), (Ok(None), Ok(None)));
    assert_eq!(db.snapshot().get("user/42"), Ok(None));
    assert_eq!(db.scan_prefix("user/").all().unwrap(), []);
    assert_eq!(db.run(|tx| tx.get("user/42")), Ok(None));
    assert_eq!(db.run(|tx| tx.scan_prefix("user/").all()).unwrap(), []);
    // One commit covers one range, and the other covers two.
    for other in ["user/43", "a"] {
        let commit = Commit::new().expect("user/42", Expected::Version(commit_ts)).put(other, "");
        assert_eq!(db.commit(commit), Err(ClientError::ConditionFailed { condition: 0 }));
    }
    db.add("user/42", 1).unwrap();
    assert_eq!(db.get("user/42").unwrap().unwrap().value, integer(1));
}

#[test]
fn snapshot_has_the_key_until_its_deadline() {
    let (db, _) = database();
    let protected = db.snapshot();
    protected.get("a").unwrap();
    let ttl = Duration::from_millis(20);
    let commit_ts = db.put_expiring("user/42", "ann", ttl).unwrap().commit_ts;
    pass(&db, commit_ts, ttl);
    let deadline_ts = commit_ts.saturating_add_us(20_000);
    for (at_ts, rows) in [(deadline_ts.previous(), 1), (deadline_ts, 0)] {
        let snapshot = db.snapshot_at(at_ts);
        assert_eq!(snapshot.get("user/42").unwrap().iter().count(), rows);
        assert_eq!(snapshot.scan_prefix("user/").all().unwrap().len(), rows);
    }
}

#[test]
fn change_of_the_expiry_revives_no_key_and_deletes_it() {
    let (db, _) = database();
    for ttl in [None, Some(HOUR)] {
        let mut watch = db.watch("user/42"..="user/42").unwrap();
        let (_, mut blocker) = expired(&db, "user/42");
        match ttl {
            Some(ttl) => blocker.expire("user/42", ttl).unwrap(),
            None => blocker.persist("user/42").unwrap(),
        }
        blocker.commit().unwrap();
        assert_eq!(db.get("user/42"), Ok(None));
        let is_delete = |it: &crate::WatchEvent| matches!(it.change, DataChange::Delete { .. });
        while !watch.next_changes().unwrap().iter().any(is_delete) {}
    }
}

#[test]
fn transaction_runs_again_if_its_read_expires() {
    let (db, _) = database();
    for written in [None, Some("user/43"), Some("a")] {
        let (found, _) = in_time(|ttl| {
            let commit_ts = db.put_expiring("user/42", "ann", ttl).unwrap().commit_ts;
            let was_found = Cell::new(false);
            let found = db.run(|tx| {
                let found = tx.get("user/42")?;
                was_found.set(was_found.get() || found.is_some());
                pass(&db, commit_ts, ttl);
                written.map_or(Ok(()), |key| tx.put(key, "")).map(|()| found)
            });
            was_found.get().then_some(found)
        });
        assert_eq!(found, Ok(None), "{written:?}");
    }
}

#[test]
fn change_of_the_expiry_keeps_the_version_and_is_no_change_for_watches() {
    let (db, _) = database();
    let forged = RowHeader { version_ts: Timestamp::ZERO, deadline_ts: Timestamp::ZERO }.join(b"x");
    let values = [Bytes::new(), forged, vec![1; 1 << 20].into(), vec![2; MAX_VALUE_BYTES].into()];
    let mut watch = db.watch("a"..="b").unwrap();
    for (value, has_ttl) in values.iter().flat_map(|value| [(value, false), (value, true)]) {
        let put = if has_ttl { db.put_expiring("a", value, HOUR) } else { db.put("a", value) };
        let commit_ts = put.unwrap().commit_ts;
        db.expire("a", 2 * HOUR).unwrap();
        db.persist("a").unwrap();
        let found = db.get("a").unwrap().unwrap();
        assert!(found.value == *value && found.version_ts == commit_ts);
        db.commit(Commit::new().expect("a", Expected::Version(commit_ts)).put("b", "")).unwrap();
        let mut changes = Vec::new();
        while changes.len() < 2 {
            changes.extend(watch.next_changes().unwrap().into_iter().map(|event| event.change));
        }
        let put = DataChange::Put { key: "a".into(), value: value.clone() };
        assert!(changes == [put, DataChange::Put { key: "b".into(), value: Bytes::new() }]);
    }
}

#[test]
fn removed_and_longer_expiries_outlast_the_first_deadline() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    let keys = ["large/persisted", "leased", "longer", "persisted"];
    let (commit_ts, ttl) = in_time(|ttl| {
        let put = keys.iter().fold(Commit::new(), |it, key| it.put_expiring(*key, "", ttl));
        let commit_ts = db.commit(put).unwrap().commit_ts;
        let large = (0..2_000).fold(Commit::new(), |it, number| it.delete(format!("k{number}")));
        db.commit(large.persist(keys[0])).unwrap();
        let change =
            Commit::new().expire("leased", lease).expire("longer", HOUR).persist("persisted");
        let changed_ts = db.commit(change).unwrap().commit_ts;
        (changed_ts < commit_ts.saturating_add_us(ttl.as_micros() as u64)).then_some(commit_ts)
    });
    pass(&db, commit_ts, ttl);
    // The reaper changes the rows of a large commit.
    wait_until("all keys are present", || keys.iter().all(|key| db.get(key).unwrap().is_some()));
}

#[test]
fn large_commit_gives_its_values_their_deadlines() {
    let (db, _) = database();
    let ttl = Duration::from_millis(1);
    let commit =
        (0..2_000).fold(Commit::new(), |it, number| it.put_expiring(format!("k{number}"), "", ttl));
    let commit = commit.put_expiring("k", vec![1; 2 << 20], ttl).compute("kk", Arithmetic::Add(1));
    let commit_ts = db.commit(commit.expire("kk", ttl)).unwrap().commit_ts;
    let rows =
        |after_us| db.snapshot_at(commit_ts.saturating_add_us(after_us)).scan_prefix("k").all();
    pass(&db, commit_ts, ttl);
    assert_eq!([999, 1_000].map(|after_us| rows(after_us).unwrap().len()), [2_002, 0]);
}

#[test]
fn counter_keeps_the_deadline_of_its_first_write() {
    let (db, _) = database();
    let count = |ttl| {
        Commit::new().compute("requests", Arithmetic::Add(1)).expire_if_unset("requests", ttl)
    };
    db.commit(count(HOUR)).unwrap();
    let first = time_left(&db, "requests").unwrap();
    assert_eq!(db.commit_returning(count(5 * HOUR)).unwrap().get("requests"), Some(2));
    db.commit(Commit::new().put("requests", integer(9)).keep_expiry("requests")).unwrap();
    db.run(|tx| tx.add("requests", 1).and_then(|()| tx.keep_expiry("requests"))).unwrap();
    assert!((HOUR / 2..=first).contains(&time_left(&db, "requests").unwrap()));
    assert_eq!(db.get("requests").unwrap().unwrap().value, integer(10));

    // A stale record is no expiry, and neither is that of an expired value.
    db.put("requests", integer(1)).unwrap();
    db.commit(Commit::new().keep_expiry("requests")).unwrap();
    assert_eq!(time_left(&db, "requests"), None);
    drop(expired(&db, "requests"));
    assert_eq!(db.commit_returning(count(HOUR)).unwrap().get("requests"), Some(1));
    assert!(time_left(&db, "requests").unwrap() > HOUR / 2);
}

#[test]
fn kept_expiry_deletes_the_later_value() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    db.put_expiring("leased", "1", lease).unwrap();
    db.commit(Commit::new().put("leased", "2").keep_expiry("leased")).unwrap();
    db.revoke_lease(lease).unwrap();
    assert_eq!(db.get("leased"), Ok(None));

    in_time(|ttl| {
        db.put_expiring("timed", "1", ttl).unwrap();
        db.run(|tx| {
            tx.get("timed")?.map(|_| tx.put("timed", "2").and(tx.keep_expiry("timed"))).transpose()
        })
        .unwrap()
    });
    wait_until("the key and its record are deleted", || {
        db.get(RecordKey::Expiry(b"timed").to_bytes()).unwrap().is_none()
    });
    assert_eq!(db.get("timed"), Ok(None));
}

#[test]
fn row_of_a_table_expires_with_its_index_entries() {
    const NAME: Index<String, u64, String> = Index::unique("name", |_, name| name.clone());
    let (db, _) = database();
    let earlier = Table::open_with(&db, "users", &[&NAME]).unwrap();
    let is_mismatch = |it: Result<_, _>| matches!(it, Err(ClientError::SchemaMismatch { .. }));
    assert!(is_mismatch(earlier.put_expiring(1, "ann", HOUR).map(drop)));
    let users = Table::open_expiring(&db, "users", &[&NAME]).unwrap();
    assert!(is_mismatch(earlier.put(1, "ann").map(drop)));
    assert!(is_mismatch(Table::open_with(&db, "users", &[&NAME]).map(drop)));

    let (commit_ts, ttl) = in_time(|ttl| {
        let both = |tx: &mut _| {
            users.put_expiring_in(tx, 1, "ann", ttl).and(users.put_expiring_in(tx, 2, "bob", ttl))
        };
        let commit_ts = db.run_committed(both).unwrap().1.unwrap().commit_ts;
        let kept_ts = users.put(2, "bob").unwrap().commit_ts;
        (kept_ts < commit_ts.saturating_add_us(ttl.as_micros() as u64)).then_some(commit_ts)
    });
    pass(&db, commit_ts, ttl);
    assert_eq!(users.rows(NAME.range("a"..)).all().unwrap(), [(2, "bob".to_owned())]);
    // The schema, and one row with its entry.
    assert_eq!(db.scan_prefix("users").all().unwrap().len(), 3);
    users.put(3, "ann").unwrap();

    // The purge of a lease may delete an entry before its row.
    let entries = db.scan_prefix(b"users\0\x03").all().unwrap();
    db.commit(entries.into_iter().fold(Commit::new(), |it, entry| it.delete(entry.key))).unwrap();
    users.put(4, "ann").unwrap();
    assert!(matches!(users.put(3, "ann"), Err(ClientError::DuplicateKey { .. })));
    users.put(3, "cy").unwrap();
    assert!(matches!(users.put(5, "ann"), Err(ClientError::DuplicateKey { .. })));
}

//! Keys with a time to live, and leases. No test depends on how soon something happens.
#![allow(clippy::disallowed_methods, reason = "waits for the reaper")]

use std::time::{Duration, Instant};

use futures_lite::future::block_on;

use super::{database, integer};
use crate::{
    Arithmetic, BlockingClient, Bytes, ClientError, Commit, DataChange, Expected, Expiry, LeaseId,
    MAX_EXPIRING_KEY_BYTES, Prefix, Span, open_blocking,
};

const SHORT: Duration = Duration::from_millis(30);
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

const SYSTEM: &[u8] = b"\xff\xffpalisade/";
const ABOVE: &[u8] = b"\xff\xffzebra";

pub(super) fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "it never happened that {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn keys(db: &BlockingClient) -> Vec<Bytes> {
    db.scan(..).all().unwrap().into_iter().map(|row| row.key).collect()
}

fn records(db: &BlockingClient) -> usize {
    db.scan_prefix(SYSTEM).all().unwrap().len()
}

#[test]
fn watch_sees_the_delete_after_the_deadline() {
    let (db, _) = database();
    let mut watch = db.watch(..).unwrap();
    let put = db.put_expiring("user/42", "ann", SHORT).unwrap();
    let mut events = Vec::new();
    while events.len() < 2 {
        events.extend(watch.next_changes().unwrap());
    }
    let (key, value) = (Bytes::from("user/42"), Bytes::from("ann"));
    let changes: Vec<_> = events.iter().map(|event| event.change.clone()).collect();
    assert_eq!(changes, [DataChange::Put { key: key.clone(), value }, DataChange::Delete { key }]);
    assert!(events[1].commit_ts >= put.commit_ts.saturating_add_us(30_000));
    assert_eq!((keys(&db).len(), records(&db)), (0, 0));
}

#[test]
fn later_write_removes_the_expiry() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    let all = ["added", "deleted", "longer", "moved", "persisted", "put", "stays"];
    db.commit(all.iter().fold(Commit::new(), |it, key| it.put_expiring(*key, integer(1), lease)))
        .unwrap();
    db.add("added", 1).unwrap();
    db.clear_span(Prefix("deleted")).unwrap();
    db.put("deleted", "again").unwrap();
    db.expire("longer", HOUR).unwrap();
    db.expire("moved", db.grant_lease(HOUR).unwrap()).unwrap();
    db.persist("persisted").unwrap();
    db.put("put", "plain").unwrap();
    db.expire("absent", lease).unwrap();
    db.put("absent", "plain").unwrap();
    db.commit(Commit::new().put_expiring("twice", "1", lease).put("twice", "2")).unwrap();
    assert_eq!(db.expiry("put"), Ok(None));
    assert_eq!(db.expiry("stays"), Ok(Some(Expiry::Lease(lease))));
    assert!(matches!(db.expiry("longer"), Ok(Some(Expiry::After(left))) if left > HOUR / 2));
    db.revoke_lease(lease).unwrap();
    let left = ["absent", "added", "deleted", "longer", "moved", "persisted", "put", "twice"];
    assert_eq!(keys(&db), left);
    // The other lease with one attachment, and two expiries.
    assert_eq!(records(&db), 4);
}

#[test]
fn stale_time_to_live_deletes_only_its_record() {
    let (db, _) = database();
    db.expire("user/42", SHORT).unwrap();
    db.put("user/42", "plain").unwrap();
    db.put_expiring("user/43", "for ever", Duration::MAX).unwrap();
    wait_until("the stale record is deleted", || records(&db) == 1);
    assert_eq!(keys(&db), ["user/42", "user/43"]);
}

#[test]
fn ended_lease_keeps_the_numbers_of_conditions() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    db.put("text", "no integer").unwrap();
    let attach = Commit::new().put_expiring("a", "1", lease).expect("b", Expected::Absent);
    let failed = db.commit(attach.clone().expect("text", Expected::Absent));
    assert_eq!(failed, Err(ClientError::ConditionFailed { condition: 1 }));
    let failed = db.commit(attach.clone().add_bounded("count", -1, 0));
    assert_eq!(failed, Err(ClientError::ConditionFailed { condition: 1 }));
    let failed = db.commit(attach.clone().compute("text", Arithmetic::Add(1)));
    assert_eq!(failed, Err(ClientError::NotInteger { write: 1 }));

    db.revoke_lease(lease).unwrap();
    db.revoke_lease(lease).unwrap();
    let large = (0..2_000).fold(attach.clone(), |it, number| it.put(format!("k{number}"), ""));
    let in_transaction = db.run(|tx| tx.put_expiring("a", "1", lease)).map(drop);
    let commits = [db.commit(attach), db.commit(large), db.renew_lease(lease)];
    for result in commits.map(|it| it.map(drop)).into_iter().chain([in_transaction]) {
        assert!(matches!(result, Err(ClientError::LeaseEnded { lease: it, .. }) if it == lease));
    }
    assert_eq!((keys(&db), records(&db)), (vec!["text".into()], 0));
}

#[test]
fn transaction_sets_and_reverts_expiries() {
    let (db, _) = database();
    let (lease, ended) = (db.grant_lease(HOUR).unwrap(), db.grant_lease(HOUR).unwrap());
    db.revoke_lease(ended).unwrap();
    db.put_expiring("kept", "1", lease).unwrap();
    db.run(|tx| {
        tx.expire("counter", lease)?;
        tx.add("counter", 1)?;
        tx.put_expiring("rewritten", "0", ended)?;
        tx.put_expiring("rewritten", "1", lease)?;
        tx.put("rewritten", "2")?;
        tx.persist("kept")?;
        let savepoint = tx.savepoint();
        tx.put_expiring("reverted", "1", ended)?;
        tx.rollback_to(savepoint)?;
        assert_eq!(tx.scan(..).all()?.len(), 3);
        Ok::<_, ClientError>(())
    })
    .unwrap();
    db.revoke_lease(lease).unwrap();
    assert_eq!(keys(&db), ["kept", "rewritten"]);
}

#[test]
fn scans_and_watches_pass_over_system_keys() {
    let (db, _) = database();
    let lease = db.lease(HOUR).unwrap();
    db.commit(Commit::new().put_expiring("a", "1", &lease).put_expiring(ABOVE, "2", HOUR)).unwrap();
    db.put("b", "3").unwrap();
    let visible = [&b"a"[..], b"b", ABOVE];
    for rows in 1..=4 {
        let first = &visible[..rows.min(3)];
        let last: Vec<_> = visible.iter().rev().take(rows).copied().collect();
        let scan = |scan: crate::BlockingScan| scan.map(|row| row.unwrap().key).collect::<Vec<_>>();
        assert_eq!(scan(db.scan(..).limit(rows)), first);
        assert_eq!(scan(db.scan(..).backward().limit(rows)), last);
        let mut tx = db.begin();
        let keys = |rows: Vec<(Bytes, Bytes)>| rows.into_iter().map(|it| it.0).collect::<Vec<_>>();
        assert_eq!(keys(tx.scan(..).limit(rows).all().unwrap()), first);
        assert_eq!(keys(tx.scan(..).backward().limit(rows).all().unwrap()), last);
    }

    let mut tx = db.begin();
    tx.scan(..).for_update().all().unwrap();
    db.renew_lease(lease.id()).expect("the scan has not locked the lease");
    tx.rollback();

    let mut watch = db.watch(..).unwrap();
    db.clear_span("q"..).unwrap();
    let everything = DataChange::DeleteSpan(Span { begin: "q".into(), end: None });
    let changes: Vec<_> = watch.next_changes().unwrap().into_iter().map(|it| it.change).collect();
    assert_eq!(changes, [everything]);
    db.run(|tx| tx.clear_span(..)).unwrap();
    assert_eq!(keys(&db).len(), 0);
    db.renew_lease(lease.id()).expect("the deletes have left the lease");
}

#[test]
fn lease_lasts_while_it_is_renewed() {
    let (db, _) = database();
    let (held, dropped) = (db.lease(SECOND).unwrap(), db.lease(HOUR).unwrap());
    db.put_expiring("held", "", &held).unwrap();
    db.put_expiring("dropped", "", &dropped).unwrap();
    drop(dropped);
    // Two in a row, so that the held lease outlasts its time to live twice.
    for _ in 0..2 {
        let forgotten = db.grant_lease(SECOND).unwrap();
        let _ = db.put_expiring("forgotten", "", forgotten);
        wait_until("the forgotten lease ends", || db.get("forgotten").unwrap().is_none());
    }
    let is_there = db.get("held").unwrap().is_some();
    assert!(is_there || held.valid_until() <= Instant::now(), "it ended while it was valid");
    wait_until("the dropped lease ends", || db.get("dropped").unwrap().is_none());
}

#[test]
fn renewal_waits_for_no_commit_that_attaches_keys() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    // Such a commit holds this lock while its chunks are staged and installed.
    let mut older = db.begin();
    older.get([SYSTEM, b"l/", &lease.to_bytes()].concat()).unwrap();
    db.renew_lease(lease).unwrap();
    older.commit().unwrap();
    db.revoke_lease(lease).unwrap();
    assert_eq!(records(&db), 0);
}

#[test]
fn holder_learns_of_renewals_and_of_a_revocation() {
    let (db, client) = database();
    let lease = block_on(client.lease(3 * SECOND)).unwrap();
    let first = lease.valid_until();
    wait_until("the lease is renewed", || lease.valid_until() != first);
    db.revoke_lease(lease.id().to_string().parse::<LeaseId>().unwrap()).unwrap();
    block_on(lease.ended());
    assert!(lease.valid_until() <= Instant::now());
}

#[test]
fn many_and_long_keys_are_deleted() {
    let (db, _) = database();
    let (db, lease) = (db.with_timeout(HOUR), db.grant_lease(HOUR).unwrap());
    let mut commit = Commit::new();
    for number in 0..450 {
        let width = if number < 80 { MAX_EXPIRING_KEY_BYTES - 1 } else { 3 };
        commit = commit.put_expiring(format!("a{number:0width$}"), "", lease);
        commit = commit.put_expiring(format!("z{number:0width$}"), "", SHORT);
    }
    db.commit(commit).unwrap();
    db.revoke_lease(lease).unwrap();
    assert_eq!(db.scan_prefix("a").all().unwrap(), []);
    wait_until("all keys expire", || records(&db) == 0);
    assert_eq!(keys(&db).len(), 0);
}

#[test]
fn locked_key_and_malformed_records_hold_up_no_others() {
    let (db, _) = database();
    for suffix in ["e/", "e/user/1", "l/short", "a/short", "x"] {
        db.put([SYSTEM, suffix.as_bytes()].concat(), "garbage").unwrap();
    }
    db.put("user/1", "kept").unwrap();
    let commit = Commit::new().put_expiring("user/2", "locked", 10 * SHORT);
    db.commit(commit.put_expiring("user/3", "free", 10 * SHORT)).unwrap();
    let mut holder = db.with_timeout(HOUR).begin();
    holder.get_for_update("user/2").unwrap();
    let is_deleted = |key: &str| db.get([SYSTEM, b"e/", key.as_bytes()].concat()) == Ok(None);
    wait_until("the free key is deleted", || is_deleted("user/3"));
    holder.rollback();
    wait_until("the other key is deleted", || is_deleted("user/2"));
    assert_eq!(keys(&db), ["user/1"]);
}

#[test]
fn stale_attachments_of_a_live_lease_are_swept() {
    let (db, _) = database();
    let lease = db.grant_lease(HOUR).unwrap();
    db.put_expiring("current", "", lease).unwrap();
    // The reaper counts only attachments that its watch reports.
    db.revoke_lease(db.grant_lease(HOUR).unwrap()).unwrap();
    let attach = |commit: Commit, number| commit.expire(format!("gone/{number}"), lease);
    db.commit((0..1_024).fold(Commit::new(), attach)).unwrap();
    wait_until("only the current key has records", || records(&db) == 3);
    assert_eq!(db.expiry("current"), Ok(Some(Expiry::Lease(lease))));
}

#[test]
fn invalid_expiry_names_its_cause() {
    let (db, _) = database();
    let reason = |result: Result<(), ClientError>| match result {
        Err(ClientError::InvalidExpiry(reason)) => reason,
        other => panic!("{other:?}"),
    };
    let long = vec![b'k'; MAX_EXPIRING_KEY_BYTES + 1];
    assert!(reason(db.put_expiring(&long, "", HOUR).map(drop)).contains("has 4065 bytes"));
    assert!(reason(db.begin().expire(&long, HOUR)).contains("may have 4064"));
    assert!(reason(db.persist([SYSTEM, b"x"].concat()).map(drop)).contains("database's own"));
    assert!(reason(db.grant_lease(SHORT).map(drop)).contains("from 1s to 30 days, not 30ms"));
    assert_eq!((db.expiry(&long), records(&db)), (Ok(None), 0));
}

#[test]
fn reopened_directory_expires_its_keys_and_leases() {
    let directory = tempfile::tempdir().unwrap();
    let address = format!("file:{}", directory.path().join("db").display());
    let db = open_blocking(&address).unwrap();
    db.put_expiring("long", "", HOUR).unwrap();
    db.put_expiring("short", "", SECOND).unwrap();
    let _ = db.put_expiring("leased", "", db.grant_lease(SECOND).unwrap());
    // Neither the reaper nor the renewals keep the directory locked.
    drop((db.lease(HOUR).unwrap(), db));
    let db = open_blocking(&address).unwrap();
    wait_until("both keys expire", || keys(&db) == ["long"]);
}

#[test]
fn lease_ends_although_its_directory_is_never_open_for_long() {
    let directory = tempfile::tempdir().unwrap();
    let open =
        || open_blocking(&format!("file:{}", directory.path().join("db").display())).unwrap();
    let db = open();
    let _ = db.put_expiring("leased", "", db.grant_lease(SECOND).unwrap());
    drop(db);
    wait_until("the lease ends", || keys(&open()).is_empty());
}

#[test]
fn idle_directory_writes_nothing_after_its_last_key_has_expired() {
    let directory = tempfile::tempdir().unwrap();
    let db = open_blocking(&format!("file:{}", directory.path().display())).unwrap();
    let manifest = || std::fs::read(directory.path().join("manifest")).unwrap();
    db.put_expiring("session/42", "Ann", SHORT).unwrap();
    wait_until("the manifest rests", || {
        let before = manifest();
        std::thread::sleep(2 * SECOND);
        manifest() == before && db.get("session/42") == Ok(None)
    });
    db.put_expiring("session/42", "Ann", SHORT).unwrap();
    wait_until("the next key expires", || db.get("session/42") == Ok(None));
}

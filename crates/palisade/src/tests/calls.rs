//! The locks, errors and limits of a transaction's calls.

use std::{pin::pin, time::Duration};

use futures_lite::future::{block_on, poll_once};

use super::{database, integer};
use crate::{BlockingClient, ClientError, Commit, MAX_COMMIT_PARTS, MAX_PAGE_ROWS, Rejection};

type Outcome = Result<(), ClientError>;

fn is_locked(db: &BlockingClient, key: &str) -> bool {
    db.begin().try_get_for_update(key) == Err(ClientError::Rejected(Rejection::LockHeld))
}

#[test]
fn first_get_many_locks_later_keys_while_an_earlier_one_waits() -> Outcome {
    let (db, client) = database();
    let mut older = db.begin();
    older.get_for_update("a")?;
    let mut tx = client.begin();
    let mut read = pin!(tx.get_many_for_update(["a", "b", "z"]));
    assert_eq!(block_on(poll_once(&mut read)), None);
    assert!(is_locked(&db, "b") && is_locked(&db, "z"));
    older.put("a", "1")?;
    older.commit()?;
    assert_eq!(block_on(read)?, [Some("1".into()), None, None]);
    Ok(())
}

#[test]
fn get_many_mixed_requests_both_kinds_of_lock_at_once() -> Outcome {
    let (db, client) = database();
    db.put("z", "2")?;
    let mut older = db.begin();
    older.get_for_update("a")?;
    let mut tx = client.begin();
    let mut read = pin!(tx.get_many_mixed(["z", "a", "k"], ["b", "z"]));
    assert_eq!(block_on(poll_once(&mut read)), None);
    assert!(is_locked(&db, "b") && is_locked(&db, "k"));
    older.put("a", "1")?;
    older.commit()?;
    let (one, two) = (Some("1".into()), Some("2".into()));
    assert_eq!(block_on(read)?, [two.clone(), one, None, None, two]);

    assert_eq!(db.begin().get("k")?, None);
    let blocked = db.with_timeout(Duration::from_millis(20)).begin().get("z");
    assert!(matches!(blocked, Err(ClientError::Deadline { .. })), "{blocked:?}");
    Ok(())
}

#[test]
fn transaction_commits_or_rolls_back_after_a_dropped_get_many() -> Outcome {
    for commits in [false, true] {
        let (db, client) = database();
        let mut older = db.begin();
        older.get_for_update("k")?;
        let mut tx = client.begin();
        assert_eq!(block_on(poll_once(tx.get_many_for_update(["a", "k", "z"]))), None);
        older.commit()?;
        tx.put("a", "1")?;
        if commits {
            block_on(tx.commit())?;
        } else {
            tx.rollback();
        }
        // Locks that were left behind would last for 4 seconds.
        let found = db.with_timeout(Duration::from_secs(3)).begin().get_many(["a", "k", "z"])?;
        assert_eq!(found, [commits.then(|| "1".into()), None, None]);
    }
    Ok(())
}

#[test]
fn get_many_and_delete_span_exceed_the_size_of_a_commit() -> Outcome {
    let (db, _) = database();
    let keys: Vec<_> = (0..1100).map(|n| format!("{}{n}", ["a", "k", "z"][n % 3])).collect();
    for keys in keys.chunks(MAX_COMMIT_PARTS) {
        db.commit(keys.iter().fold(Commit::new(), |commit, key| commit.put(key, key)))?;
    }
    let mut tx = db.begin();
    let expected: Vec<_> = keys.iter().map(|key| Some(key.clone().into())).collect();
    assert_eq!(tx.get_many(&keys)?, expected);
    assert_eq!(tx.delete_span(..)?, 1100);
    tx.put("k", "new")?;
    tx.commit()?;
    assert_eq!(db.scan(..).all()?.len(), 1);
    Ok(())
}

#[test]
fn arithmetic_and_reads_of_a_cleared_span_take_no_locks() -> Outcome {
    let (db, _) = database();
    db.put("k", "old")?;
    let mut tx = db.begin();
    (0..2000).try_for_each(|_| tx.add("a", 1))?;
    tx.clear_span("i".."s")?;
    assert_eq!(tx.scan("b"..).all()?, []);
    assert_eq!(tx.scan("b"..).backward().skip_locked().all()?, []);
    assert!(!is_locked(&db, "a") && !is_locked(&db, "k") && is_locked(&db, "z"));
    db.add("a", 5)?;
    tx.commit()?;
    assert_eq!(db.begin().get_many(["a", "k"])?, [Some(integer(2005)), None]);
    Ok(())
}

#[test]
fn invalid_integer_fails_the_commit() -> Outcome {
    let (db, _) = database();
    db.commit(Commit::new().put("a", "text").put("b", integer(i64::MAX)))?;
    for (written, added) in [("c", "a"), ("z", "a"), ("c", "b"), ("z", "b"), ("c", "c")] {
        let mut tx = db.begin();
        tx.put(written, "text")?;
        tx.add(added, 1)?;
        assert_eq!(tx.commit(), Err(ClientError::NotInteger { write: 0 }));
        assert_eq!(db.get(written)?, None);
    }
    Ok(())
}

#[test]
fn pages_of_own_rows_are_bounded() -> Outcome {
    let mut tx = database().0.begin();
    (0..MAX_PAGE_ROWS + 5).try_for_each(|key| tx.put(key.to_be_bytes(), ""))?;
    let mut scan = tx.scan(..).backward();
    assert_eq!(scan.next_page()?.unwrap().len(), MAX_PAGE_ROWS as usize);
    assert_eq!(scan.all()?.len(), 5);
    Ok(())
}

#[test]
fn span_beyond_the_limit_is_refused_and_fails_the_commit() -> Outcome {
    let mut tx = database().0.begin();
    (0..MAX_COMMIT_PARTS).map(usize::to_be_bytes).try_for_each(|key| tx.clear_span(key..=key))?;
    let error = tx.clear_span("z"..).unwrap_err();
    assert!(matches!(error, ClientError::Rejected(Rejection::CommitSize { parts: 1025, .. })));
    assert_eq!(tx.commit(), Err(error));
    Ok(())
}

#[test]
fn savepoint_keeps_locks_and_belongs_to_one_transaction() -> Outcome {
    let (db, _) = database();
    let (mut tx, mut other) = (db.begin(), db.begin());
    let (own, foreign) = (tx.savepoint(), other.savepoint());
    tx.insert("a", "1")?;
    assert_eq!(tx.rollback_to(foreign), Err(ClientError::InvalidSavepoint));
    tx.rollback_to(own)?;
    assert!(is_locked(&db, "a"));
    tx.commit()?;
    assert_eq!(db.get("a")?, None);
    Ok(())
}

#[test]
fn read_beyond_the_call_timeout_fails_the_commit() -> Outcome {
    let (db, _) = database();
    let (mut older, mut tx, timeout) = (db.begin(), db.begin(), Duration::from_millis(20));
    older.get_for_update("k")?;
    tx.set_call_timeout(timeout);
    let error = tx.get_many(["a", "k"]).unwrap_err();
    assert!(matches!(error, ClientError::Deadline { after, .. } if after == timeout), "{error}");
    assert_eq!(tx.commit(), Err(error));
    older.commit().map(drop)
}

#[test]
fn earlier_priority_takes_locks_in_all_ranges() -> Outcome {
    let (db, _) = database();
    let mut first = db.begin();
    first.get_many(["b", "y"])?;
    let priority = first.priority();
    first.rollback();
    let mut younger = db.begin();
    younger.get_many_for_update(["a", "z"])?;
    db.begin_with_priority(priority).get_many_for_update(["a", "z"])?;
    assert_eq!(younger.get_many(["c", "k"]), Err(ClientError::Aborted));
    Ok(())
}

#[test]
#[ignore = "nightly"]
#[allow(clippy::disallowed_methods, reason = "the thread must block")]
fn blocked_thread_keeps_its_locks() -> Outcome {
    let mut tx = database().0.with_timeout(Duration::from_secs(60)).begin();
    tx.get_many_for_update(["a", "z"])?;
    std::thread::sleep(Duration::from_secs(6));
    tx.put("a", "kept")?;
    assert!(tx.commit()?.is_some());
    Ok(())
}

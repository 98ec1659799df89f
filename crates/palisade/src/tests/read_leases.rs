//! Read leases in embedded databases.

use crate::{BlockingClient, ClientError, Commit, Rejection};

/// Commits under a key until the database has a lease on it.
fn lease(db: &BlockingClient) {
    let is_leased = |_| {
        db.commit_leased("format", "1", Commit::new().put("row", "1")).unwrap();
        db.begin().try_get_for_update("format") == Err(ClientError::Rejected(Rejection::LockHeld))
    };
    db.put("format", "1").unwrap();
    assert!((0..1_000_000).any(is_leased));
}

#[test]
fn transaction_is_aborted_if_its_leased_key_has_changed() {
    let directory = tempfile::tempdir().unwrap();
    for address in ["mem:".to_owned(), format!("file:{}", directory.path().display())] {
        let db = crate::open_blocking(&address).unwrap();
        lease(&db);
        // The writer is older, so it also prevails if the reader has fallen back to a lock.
        let (mut writer, mut reader) = (db.begin(), db.begin());
        writer.get("row").unwrap();
        assert_eq!(reader.get_leased("format").unwrap().unwrap(), "1");
        writer.put("format", "2").unwrap();
        writer.commit().unwrap();
        reader.put("row", "stale").unwrap();
        assert_eq!(reader.commit(), Err(ClientError::Aborted));
        let stale = db.commit_leased("format", "1", Commit::new().put("row", "stale"));
        assert_eq!(stale, Err(ClientError::ConditionFailed { condition: 0 }));
        assert_eq!(db.get("row").unwrap().unwrap().value, "1");
    }
}

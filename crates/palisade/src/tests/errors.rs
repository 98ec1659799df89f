//! The kinds of the errors that calls return.

use std::time::Duration;

use crate::{ClientError, DatabaseBuilder, EncryptionKey, Error, ErrorKind, Table, open_blocking};

fn kind<T>(result: Result<T, impl Into<Error>>) -> ErrorKind {
    result.err().expect("it fails").into().kind()
}

#[test]
fn errors_of_calls_have_their_kinds() {
    let db = open_blocking("mem:").unwrap();
    let names: Table<u8, u64, _> = Table::open(&db, "names").unwrap();
    db.put(names.key(1), "no integer").unwrap();
    assert_eq!(kind(names.get(1)), ErrorKind::InvalidData);
    assert_eq!(kind(names.insert(1, &7)), ErrorKind::FailedPrecondition);
    assert_eq!(kind(db.put("", "value")), ErrorKind::InvalidInput);
    assert_eq!(kind(db.open_change_feed("missing")), ErrorKind::FailedPrecondition);

    let (mut older, mut younger) = (db.begin(), db.begin());
    older.get("first").unwrap();
    younger.get_for_update("key").unwrap();
    older.get_for_update("key").unwrap();
    assert_eq!(kind(younger.get("other")), ErrorKind::Aborted);
    assert_eq!(kind(db.begin().try_get_for_update("key")), ErrorKind::FailedPrecondition);
}

#[test]
fn deadline_is_unavailable_only_if_nothing_was_changed() {
    let late = |outcome_unknown| ClientError::Deadline {
        after: Duration::ZERO,
        reason: "",
        outcome_unknown,
    };
    assert_eq!(
        [late(false).kind(), late(true).kind()],
        [ErrorKind::Unavailable, ErrorKind::UnknownOutcome]
    );
}

#[test]
fn errors_of_opening_have_their_kinds() {
    let directory = tempfile::tempdir().unwrap();
    let encrypted = || DatabaseBuilder::new().encryption_keys([EncryptionKey::random().unwrap()]);
    let builder = encrypted();
    let db = builder.open_directory(&directory).unwrap();
    assert_eq!(kind(builder.open_directory(&directory)), ErrorKind::Unavailable);
    db.close().unwrap();
    assert_eq!(kind(encrypted().open_directory(&directory)), ErrorKind::PermissionDenied);
    assert_eq!(kind(builder.shards(2).open_directory(&directory)), ErrorKind::InvalidInput);
}

//! The options, and the values that calls take and return.

use std::time::Duration;

use palisade::{
    AccessKey, Arithmetic, Backend, Bytes, ClientOptions, ClientStats, Commit, CommitProtocol,
    Committed, Compression, Condition, DataChange, EncryptionKey, Expected, InvalidKey, KeySpan,
    MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES, MAX_PAGE_BYTES, MAX_PAGE_ROWS,
    MAX_SNAPSHOT_AGE_US, MAX_VALUE_BYTES, NewValue, Prefix, Rejection, Row, Span, StorageOptions,
    Timestamp, Versioned, WatchEvent, Write, backup::Summary,
};

// Limits may rise.
const _: () = assert!(MAX_KEY_BYTES >= 4_usize << 10 && MAX_VALUE_BYTES >= 1_usize << 20);
const _: () = assert!(MAX_COMMIT_PARTS >= 1_024_usize && MAX_COMMIT_BYTES >= 1_028_usize << 10);
const _: () = assert!(MAX_PAGE_ROWS >= 1_024_u32 && MAX_PAGE_BYTES >= 1_usize << 20);
const _: () = assert!(MAX_SNAPSHOT_AGE_US >= 60_000_000_u64);

/// Returns options with every field set.
pub(crate) fn options() -> (StorageOptions, ClientOptions) {
    let [_, direct] = variants!(Backend: Mapped, Direct);
    let [_, lz4] = variants!(Compression: None, Lz4);
    let [parallel, classic] = variants!(CommitProtocol: Parallel, Classic);
    assert_eq!(ClientOptions::default().commit_protocol, parallel);

    let text = format!("palisade-client-key-{}", "07".repeat(32));
    let access_key: AccessKey = text.parse().unwrap();
    assert_eq!(access_key.expose(), text);
    let _ = (access_key.role(), access_key.id());
    let key = EncryptionKey::from_bytes([7; 32]);
    assert_eq!(key.expose().parse(), Ok(key.clone()));
    assert_eq!("no key".parse::<EncryptionKey>(), Err(InvalidKey));

    let storage = fields! { StorageOptions {
        split_keys: vec![Bytes::from("m")], log_limit_bytes: 1_u64 << 30,
        data_limit_bytes: 1_u64 << 30, memory_limit_bytes: 1_u64 << 28, log_backend: direct,
        compression: lz4, encryption_keys: vec![key, EncryptionKey::random().unwrap()],
        max_snapshot_age_s: 60_u64, retention_s: 60_u64,
    } };
    let client = fields! { ClientOptions {
        cluster_id: Some(1_u64), timeout: Duration::from_secs(60), key: Some(access_key),
        commit_protocol: classic,
    } };
    (storage, client)
}

/// Builds a commit with each kind of part, and inspects it.
pub(crate) fn commits() {
    let [a, b, c] = ["a", "b", "c"].map(Bytes::from);
    let [add, min, max] = variants!(Arithmetic: Add(2_i64), Min(2_i64), Max(2_i64));
    let five = 5_i64.to_be_bytes();
    assert_eq!([add, min, max].map(|change| change.result(Some(&five))), [7, 2, 5].map(Some));
    assert_eq!(add.new_value(None).unwrap()[..], 2_i64.to_be_bytes());
    let [bytes, deleted, computed] = variants!(NewValue: Bytes(a.clone()), Deleted, Computed(add));
    let [absent, value, _] = variants!(Expected: Absent, Value(b.clone()), Version(Timestamp::MAX));

    let mut commit = Commit::new().expect("a", value).put("b", "a").delete("a");
    assert!(commit.writes_values() && commit.depends_on_state() && !commit.is_empty());
    commit.conditions.push(fields! { Condition { key: b.clone(), expected: absent } });
    commit.writes.push(fields! { Write { key: c.clone(), value: computed } });
    assert_eq!(commit.writes.iter().position(Write::is_computed), Some(2));
    commit = commit.compute("c", max).delete_span("x".."y");
    commit.add_deleted_span(fields! { Span { begin: "y".into(), end: None } });

    assert_eq!(commit.deleted_spans(), [Span { begin: "x".into(), end: None }]);
    assert_eq!(commit.keys().collect::<Vec<_>>(), [&a, &b, &b, &a, &c, &c]);
    assert_eq!(commit.keys_read().collect::<Vec<_>>(), [&a, &b, &c, &c]);
    assert_eq!(commit.written_keys(), [&a, &b, &c]);
    assert_eq!(
        [b"b", b"z", b"d"].map(|key| commit.written(key)),
        [Some(bytes.clone()), Some(deleted.clone()), None]
    );
    assert_eq!([bytes.stored(), deleted.stored()], [Some(a), None]);
    assert_eq!((commit.parts(), commit.bytes()), (7, 18));
    assert_eq!(commit.detached(), commit);
    assert_eq!(commit.check(), Ok(()));
    assert_eq!(Commit::default().check(), Err(Rejection::CommitSize { parts: 0, bytes: 0 }));
}

/// Uses spans and timestamps, and builds the results of calls.
pub(crate) fn results() {
    let Prefix(prefix) = Prefix("a");
    let (begin, end) = Prefix(prefix).into_bounds();
    let span = Span { begin, end };
    assert!(span.holds(b"ab") && !span.is_empty() && !span.is_key() && Span::key(b"a").is_key());
    assert_eq!(span.within(b"", None), Some(span.detached()));
    assert_eq!((span.bytes(), span.bounds().0), (11, std::ops::Bound::Included(&b"a"[..])));

    let ts = Timestamp::from_physical_us(5).next();
    assert_eq!((ts.physical_us(), ts.logical(), ts.previous().logical()), (5, 1, 0));
    assert_eq!(Timestamp::from_bits(ts.to_bits()), ts);
    assert_eq!(ts.saturating_add_us(2).saturating_sub_us(3).physical_us(), 4);
    assert!(Timestamp::ZERO < ts && Timestamp::MAX_COMMIT < Timestamp::MAX);

    let bytes = Bytes::new;
    let [change, ..] = variants! {
        DataChange: Put { key: bytes(), value: bytes() }, Delete { key: bytes() }, DeleteSpan(span),
    };
    fields! { WatchEvent { change: change, commit_ts: ts } };
    fields! { Row { key: bytes(), version_ts: ts, value: bytes() } };
    fields! { Versioned { value: bytes(), version_ts: ts } };
    fields! { Committed { commit_ts: ts, waited: Duration::ZERO } };
    fields! { ClientStats { retries: 0_u64 } };
    fields! { Summary { at_ts: ts, rows: 0_u64, changes: 0_u64 } };
}

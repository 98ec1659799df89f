//! The rights to system keys. No grant of a prefix covers them, except the empty one.
//!
//! The records of a key's expiry belong to the users who may write that key, for reading too: a
//! record may hold a lease id. A lease belongs to the writers who know its id.

use bytes::Bytes;
use palisade_wire::{
    KeySpan, LEASE_LIVE, NewValue, Prefix, RecordKey, SQL_PREFIX, Span, Write, system_span,
};

use super::key_set::KeySet;

/// Returns true if a system key is a record for a user who may write some keys.
pub(super) fn owns_record(writable: &KeySet, key: &[u8]) -> bool {
    match RecordKey::parse(key) {
        Some(RecordKey::Attachment(_, key) | RecordKey::Expiry(key)) => writable.holds(key),
        Some(RecordKey::Lease(_) | RecordKey::Renewal(_)) => !writable.is_empty(),
        None => false,
    }
}

/// Returns true for a write of a lease that neither grants nor renews it.
pub(super) fn ends_lease(Write { key, value }: &Write) -> bool {
    matches!(RecordKey::parse(key), Some(RecordKey::Lease(_) | RecordKey::Renewal(_)))
        && !matches!(value, NewValue::Bytes(value) if value == LEASE_LIVE)
}

/// Returns spans that hold all such records. They hold no expiry of another key.
pub(super) fn records_of(writable: &KeySet) -> KeySet {
    let (expiries, end_of_expiries) = Prefix(RecordKey::EXPIRIES).into_bounds();
    let record = |key: &Bytes| Bytes::from([&expiries[..], key].concat());
    let records = writable.spans().iter().map(|Span { begin, end }| Span {
        begin: record(begin),
        end: end.as_ref().map(record).or_else(|| end_of_expiries.clone()),
    });
    let of_leases = [RecordKey::ATTACHMENTS, RecordKey::LEASES];
    let of_leases = KeySet::of_prefixes(of_leases.iter().filter(|_| !writable.is_empty()));
    KeySet::of_spans(records).union(&of_leases)
}

/// Returns true if a grant covers a span. One that reaches system keys needs the grant of all keys,
/// or a grant within the keys of SQL.
pub(super) fn covers(granted: &KeySet, begin: &[u8], end: Option<&[u8]>) -> bool {
    let is_of_sql =
        || granted.holds_sql_key(begin) && end.is_some_and(|it| it.starts_with(SQL_PREFIX));
    granted.is_all()
        || granted.covers(begin, end) && (system_span().within(begin, end).is_none() || is_of_sql())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use palisade_wire::{Commit, LEASE_ENDED, LeaseId};

    use super::*;
    use crate::Rights;

    #[test]
    fn user_who_sees_all_leases_ends_them_only_with_all_keys() {
        let lease = LeaseId::new([7; 12], Duration::from_secs(1)).unwrap();
        let key = RecordKey::Lease(lease).to_bytes();
        let put = |value| Commit::new().put(&key, Bytes::from_static(value));
        let commits = [put(LEASE_LIVE), put(LEASE_ENDED), Commit::new().delete(&key)];
        let permits = |read: &str, write: &str| {
            let [read, write] = [read, write].map(|prefix| KeySet::of_prefixes([prefix]));
            let rights = Rights { read, write, administers: false };
            commits.each_ref().map(|commit| rights.check_commit(commit).is_ok())
        };
        assert_eq!(permits("", "reports/"), [true, false, false]);
        assert_eq!([permits("", ""), permits("reports/", "reports/")], [[true; 3]; 2]);
    }

    #[test]
    fn keys_of_sql_need_a_grant_among_them() {
        let key = |rest: &str| Bytes::from([SQL_PREFIX, rest.as_bytes()].concat());
        let permits = |prefix: &[u8]| {
            let rights = Rights { read: KeySet::of_prefixes([prefix]), ..Rights::default() };
            let scans = |end| covers(&rights.read, &key("a"), Some(&key(end)));
            let reads = |rest| rights.check_read(&key(rest)).is_ok();
            assert!(rights.check_write(&key("a1")).is_err());
            [reads("a1"), scans("b"), reads("b1"), scans("b1")]
        };
        assert_eq!(permits(&key("a")), [true, true, false, false]);
        assert_eq!([permits(b""), permits(SQL_PREFIX)], [[true; 4]; 2]);
        assert_eq!([permits(b"\xff"), permits(b"\xff\xffpalisade/s")], [[false; 4]; 2]);
    }

    #[test]
    fn records_need_the_right_to_write_their_key() {
        let lease = LeaseId::new([7; 12], Duration::from_secs(1)).unwrap();
        let grants = |read: &[u8], write: &[&[u8]]| Rights {
            read: KeySet::of_prefixes([read]),
            write: KeySet::of_prefixes(write),
            administers: false,
        };
        let records = |key| {
            [RecordKey::Expiry(key), RecordKey::Attachment(lease, key), RecordKey::Lease(lease)]
        };
        let permits = |rights: &Rights, key| {
            records(key).map(RecordKey::to_bytes).map(|record| {
                let is_written = rights.check_write(&record).is_ok();
                assert!(!is_written || rights.routed_keys().holds(&record));
                (rights.check_read(&record).is_ok(), is_written)
            })
        };
        let (both, none) = ((true, true), (false, false));
        assert_eq!(permits(&grants(b"x", &[b"user/"]), b"user/42"), [both; 3]);
        assert_eq!(permits(&grants(b"order/", &[b"user/"]), b"order/1"), [none, none, both]);
        assert_eq!(permits(&grants(b"user/", &[]), b"user/42"), [none; 3]);
        assert_eq!(permits(&grants(b"", &[]), b"user/42"), [(true, false); 3]);

        // This prefix lies around all system keys.
        let around = grants(b"\xff", &[b"\xff"]);
        assert_eq!(permits(&around, b"user/42"), [none, none, both]);
        assert_eq!(permits(&around, b"\xff\xffz"), [both; 3]);
        assert!(!covers(&around.read, b"\xff", None) && covers(&around.read, b"\xff\xffq", None));
        let foreign = RecordKey::Expiry(b"order/1").to_bytes();
        assert!(!grants(b"user/", &[b"user/"]).routed_keys().holds(&foreign));
    }
}

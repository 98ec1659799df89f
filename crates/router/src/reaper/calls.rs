//! The calls that the parts of the reaper make, and their answers.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Commit, CommitProtocol, Expected, NewValue, Outcome, Page, RecordKey, Write};

use crate::{
    RouterError,
    calls::{Call, ReadMode, ScanSpan},
};

/// Keys of one commit, at most. Each takes up to five of its conditions and writes.
pub(super) const BATCH_KEYS: usize = 200;

/// A batch ends once its keys have so many bytes. Its commit then fits into one entry.
pub(super) const BATCH_BYTES: usize = 128 << 10;

pub(super) type Answer = Result<Outcome, RouterError>;

/// The calls that a job requests, each with a number that returns with its answer.
pub(super) type Calls = Vec<(usize, Call)>;

pub(super) fn get(key: Bytes) -> Call {
    Call::Get { key, mode: ReadMode::Latest }
}

pub(super) fn scan(span: ScanSpan) -> Call {
    Call::Scan { span, mode: ReadMode::Latest }
}

pub(super) fn commit(mut commit: Commit) -> Call {
    let migrates = |it: &Write| matches!(it.value, NewValue::Unchanged(it) if it.is_migration());
    commit.makes_room |= !commit.writes.iter().any(migrates);
    Call::Commit { commit, locks: None, protocol: CommitProtocol::default() }
}

/// Returns the key to which a record of an expiry or of an attachment belongs.
pub(super) fn key_of(record: &Bytes) -> Option<Bytes> {
    match RecordKey::parse(record)? {
        RecordKey::Attachment(_, key) | RecordKey::Expiry(key) => Some(record.slice_ref(key)),
        RecordKey::Lease(_) | RecordKey::Renewal(_) => None,
    }
}

/// Adds the delete of a key that must still have a version.
pub(super) fn delete_version(commit: Commit, key: &Bytes, version_ts: Timestamp) -> Commit {
    commit.expect(key, Expected::Version(version_ts)).delete(key)
}

/// The call has failed, or its answer is of another kind.
pub(super) struct Failed;

/// Returns the version and the value that a get has found, if the key has a value.
pub(super) fn value_of(answer: Answer) -> Result<Option<(Timestamp, Bytes)>, Failed> {
    match answer {
        Ok(Outcome::Value { version_ts, value, .. }) => Ok(value.map(|value| (version_ts, value))),
        _ => Err(Failed),
    }
}

pub(super) fn page_of(answer: Answer) -> Result<Page, Failed> {
    match answer {
        Ok(Outcome::Page { page, .. }) => Ok(*page),
        _ => Err(Failed),
    }
}

//! Describes requests that are not permitted.

use std::fmt;

use bytes::Bytes;
use palisade_wire::{KeySpan, Operation, Prefix, ReadKind, Span};

/// The first right that a request lacks. It has only keys of the request, and no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// Reading this key.
    Read(Bytes),
    /// Reading all keys of this span.
    ReadSpan(Span),
    /// Writing this key.
    Write(Bytes),
    /// Writing all keys of this span.
    WriteSpan(Span),
    /// Reading at least one key.
    ReadAny,
    /// Writing at least one key.
    WriteAny,
    /// Administration.
    Administer,
}

/// A longer key is shortened in a sentence, in bytes.
const MAX_SHOWN_BYTES: usize = 128;

/// Prints the words after "may not", such as `write the prefix "user/"`.
impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(key) => write!(f, "read the key {}", quoted(key)),
            Self::Write(key) => write!(f, "write the key {}", quoted(key)),
            Self::ReadSpan(span) => write!(f, "read {}", keys_of(span)),
            Self::WriteSpan(span) => write!(f, "write {}", keys_of(span)),
            Self::ReadAny => f.write_str("read any key"),
            Self::WriteAny => f.write_str("write any key"),
            Self::Administer => f.write_str("administer the cluster"),
        }
    }
}

fn quoted(key: &[u8]) -> String {
    let (shown, rest) = key.split_at(key.len().min(MAX_SHOWN_BYTES));
    format!("\"{}{}\"", shown.escape_ascii(), if rest.is_empty() { "" } else { "…" })
}

fn keys_of(Span { begin, end }: &Span) -> String {
    match end {
        None if begin.is_empty() => "all keys".to_owned(),
        _ if Prefix(begin.clone()).into_bounds().1 == *end => {
            format!("the prefix {}", quoted(begin))
        }
        None => format!("the keys from {} on", quoted(begin)),
        Some(end) => format!("the keys from {} to {}", quoted(begin), quoted(end)),
    }
}

/// Returns the name of a kind of request in the audit log.
pub fn request_kind(operation: &Operation) -> &'static str {
    match operation {
        _ if matches!(operation.read_kind(), Some(ReadKind::Locking(_))) => "lock",
        Operation::Get { .. } | Operation::ReadMany { .. } => "get",
        Operation::Scan { scan, .. } if scan.after_ts.is_some() => "watch",
        Operation::Scan { .. } | Operation::RunProgram { .. } => "scan",
        Operation::Commit { .. } | Operation::CommitDistributed { .. } => "commit",
        Operation::Prepare { .. } => "prepare",
        Operation::Stage { .. } => "stage",
        Operation::Discard { .. } => "discard",
        Operation::Rollback { .. } => "rollback",
        Operation::KeepLocks { .. } => "keep_locks",
        Operation::ChangeLocks { .. } => "change_locks",
        Operation::LockWaits => "lock_waits",
        Operation::SqlSessions(_) => "sql_sessions",
        Operation::KeepVersions { .. } | Operation::Protect(_) => "keep_versions",
        Operation::FindOutcome { .. } => "find_outcome",
        Operation::RangeMap | Operation::MapPart(_) => "range_map",
        Operation::Status | Operation::Versions => "status",
        Operation::Control(_) => "change_cluster",
        Operation::ChangeFeed { .. } => "change_feed",
        Operation::Transfer { .. } => "transfer",
        Operation::MarkRestore { .. } => "restore",
        Operation::Policy(_) => "users",
        Operation::Identity => "whoami",
        Operation::Finalize => "finalize",
        Operation::Recover(_) => "recover",
        Operation::Compact { .. } => "compact",
    }
}

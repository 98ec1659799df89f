//! Describes requests that are not permitted.

use bytes::Bytes;
use palisade_wire::{Operation, ReadKind, Span};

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

/// Returns the name of a kind of request in the audit log.
pub fn request_kind(operation: &Operation) -> &'static str {
    match operation {
        Operation::Get { kind: ReadKind::Locking(_), .. }
        | Operation::Scan { kind: ReadKind::Locking(_), .. } => "lock",
        Operation::Get { .. } => "get",
        Operation::Scan { scan, .. } if scan.after_ts.is_some() => "watch",
        Operation::Scan { .. } => "scan",
        Operation::Commit { .. } | Operation::CommitDistributed { .. } => "commit",
        Operation::Prepare { .. } => "prepare",
        Operation::Stage { .. } => "stage",
        Operation::Discard { .. } => "discard",
        Operation::Rollback { .. } => "rollback",
        Operation::KeepLocks { .. } => "keep_locks",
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

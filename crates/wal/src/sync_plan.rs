//! What the log asks its driver to sync.

use std::{ops::Range, path::Path, sync::Arc};

use crate::Position;

/// The next sync, which makes the log durable up to a position. Another plan may follow: a sealed
/// segment is synced by itself, before its successor. So is an amended header, which leaves the
/// durable position as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncPlan {
    /// The file to sync.
    pub path: Arc<Path>,
    /// The part of the file to make durable, in bytes: whole pages of 4 KiB. See
    /// [`Log::mapped_pages`](crate::Log::mapped_pages).
    pub pages: Range<u64>,
    /// True if the segment is sealed: this is the segment's last sync.
    pub seals: bool,
    /// The durable position afterwards.
    pub up_to: Position,
    /// Number of records appended since the log was opened that are durable afterwards.
    pub appends: u64,
}

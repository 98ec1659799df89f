//! The progress of a repair: see `damage`.

/// The repair of a replica that can't read all of its rows.
#[derive(Debug, Default)]
pub(super) struct Repair {
    /// The slot of the damaged table that was found first. `None` if an entry can't be decoded.
    pub(super) slot: Option<u32>,
    /// True once another state is installed. The entries that have waited follow.
    pub(super) catches_up: bool,
    /// Index of an entry that needs a row which can't be read, or that can't be decoded.
    pub(super) blocked_index: Option<u64>,
    /// True if that entry can't be decoded. Only a state that includes it is of use then.
    pub(super) is_unreadable: bool,
    /// Number of snapshots that were requested.
    pub(super) requests: usize,
    pub(super) request_due_us: u64,
}

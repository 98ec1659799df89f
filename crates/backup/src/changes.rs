//! The changes that make one set of rows out of another. Both are read in the order of their keys.

use bytes::Bytes;
use palisade_wire::INVITATION_PREFIX;

use crate::{
    BackupError, change::Change, database::DatabaseRows, expiries::CurrentRows, state::State,
};

/// Where rows are read.
pub(crate) enum Source<'a> {
    Database(Box<DatabaseRows>),
    Snapshot(Box<CurrentRows>),
    Backup(&'a mut State),
}

impl Source<'_> {
    /// Skips invitations: restoring one would undo its revocation.
    async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, BackupError> {
        loop {
            let row = match self {
                Self::Database(rows) => rows.next().await?,
                Self::Snapshot(rows) => rows.next().await?,
                Self::Backup(state) => state.next().await?,
            };
            if row.as_ref().is_none_or(|(key, _)| !key.starts_with(INVITATION_PREFIX)) {
                return Ok(row);
            }
        }
    }
}

/// Compares two sets of rows.
pub(crate) struct Changes<'a> {
    from: Source<'a>,
    to: Source<'a>,
    /// The next row of each.
    next_from: Option<(Bytes, Bytes)>,
    next_to: Option<(Bytes, Bytes)>,
    /// Number of rows of `to` so far.
    pub(crate) rows: u64,
    /// True if `from` has the key of the last change.
    pub(crate) has_replaced: bool,
}

impl<'a> Changes<'a> {
    pub(crate) async fn new(mut from: Source<'a>, mut to: Source<'a>) -> Result<Self, BackupError> {
        let (next_from, next_to) = (from.next().await?, to.next().await?);
        let rows = u64::from(next_to.is_some());
        Ok(Self { from, to, next_from, next_to, rows, has_replaced: false })
    }

    /// Returns the next change that makes `to` out of `from`, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<Change>, BackupError> {
        loop {
            let (from, to) = (self.next_from.take(), self.next_to.take());
            self.has_replaced = true;
            match (from, to) {
                (None, None) => return Ok(None),
                (Some((key, _)), to) if to.as_ref().is_none_or(|(other, _)| key < *other) => {
                    self.next_to = to;
                    self.next_from = self.from.next().await?;
                    return Ok(Some(Change::Delete { key }));
                }
                (from, Some((key, value))) => {
                    self.next_to = self.to.next().await?;
                    self.rows += u64::from(self.next_to.is_some());
                    match from {
                        Some((other, before)) if other == key => {
                            self.next_from = self.from.next().await?;
                            if before == value {
                                continue;
                            }
                        }
                        from => (self.next_from, self.has_replaced) = (from, false),
                    }
                    return Ok(Some(Change::Put { key, value }));
                }
                (Some(_), None) => unreachable!("it was deleted above"),
            }
        }
    }
}

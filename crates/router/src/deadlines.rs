//! Gives the rows of a commit the deadlines that its records of expiry state.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;
use palisade_wire::{Commit, Deadline, DeadlineChange, ExpiryRecord, NewValue};

/// What sets the deadline of a row whose value a commit does not carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredRows {
    /// The commit, which must then be small enough for one step.
    ChangedByCommit,
    /// The reaper, shortly after the commit.
    LeftToReaper,
}

/// Returns true if a commit sets or removes an expiry.
#[inline]
pub fn has_expiries(commit: &Commit) -> bool {
    ExpiryRecord::are_written_by(commit)
        && commit.writes.iter().any(|write| ExpiryRecord::of_write(write).is_some())
}

/// Adds the deadlines to a commit for cluster version 21. Its writes keep their numbers.
pub fn add_deadlines(commit: &mut Commit, stored_rows: StoredRows) {
    let positions = commit.writes.iter().enumerate().map(|(at, write)| (write.key.clone(), at));
    let last_writes: BTreeMap<Bytes, usize> = positions.collect();
    commit.knows_deadlines = true;
    for &at in last_writes.values() {
        let write = &commit.writes[at];
        let Some((key, record)) = ExpiryRecord::of_write(write) else { continue };
        let (key, mut record) = (write.key.slice_ref(key), record.map(ExpiryRecord::in_row));
        let deadline = record.map_or(Deadline::NEVER, ExpiryRecord::deadline);
        let is_deleted = commit.deletes(&key);
        match last_writes.get(&key).map(|&at| &mut commit.writes[at].value) {
            Some(written @ NewValue::Bytes(_)) if deadline != Deadline::NEVER => {
                let value = written.bytes_mut().map(mem::take).unwrap_or_default();
                *written = NewValue::Expiring(Box::new((value, deadline)));
            }
            None if is_deleted => {}
            Some(NewValue::Computed(_) | NewValue::Incremented(_))
                if deadline == Deadline::NEVER => {}
            None | Some(NewValue::Computed(_) | NewValue::Incremented(_)) => match stored_rows {
                StoredRows::ChangedByCommit => {
                    *commit = mem::take(commit).change_deadline(key, DeadlineChange::to(deadline));
                }
                StoredRows::LeftToReaper => record = Some(ExpiryRecord::outside_row(record)),
            },
            Some(_) => {}
        }
        commit.writes[at].value =
            record.map_or(NewValue::Deleted, |it| NewValue::Bytes(it.to_bytes()));
    }
}

//! A key with a time to live is present below its deadline and absent from there on, for every kind
//! of read and for the commits that rely on one.
//!
//! The model derives the deadlines from the records that a watch reports, not from the rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{DataChange, WatchEvent};
use palisade_wire::{Deadline, ExpiryRecord, RecordKey, RowHeader};

use super::expiry::{Broken, NOT_EARLY};

/// The keys that only writers of cluster version 21 change. They lie among the other expiring keys.
pub(crate) const EXACT_KEYS: [&str; 2] = ["user/3x", "user/7x"];

const EXACT: &str = "a key is absent exactly from its deadline on";
const COMMITS_BEFORE: &str = "a transaction commits before its reads expire";

/// What a client has seen of a key: its version, or `None` for no value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    pub(crate) key: &'static str,
    pub(crate) version_ts: Option<Timestamp>,
    /// When that must have been true.
    pub(crate) at_ts: Timestamp,
    /// True if a transaction has relied on it, and has committed at `at_ts`.
    pub(crate) is_commit: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    /// The row that each commit has left in a key.
    rows: BTreeMap<(Bytes, Timestamp), Option<RowHeader>>,
    /// The sightings that the watch has not reached.
    pub(crate) unchecked: Vec<Sighting>,
}

impl Deadlines {
    /// Applies the changes of one transaction. Those of keys come before those of their records.
    pub(crate) fn apply(&mut self, events: &[WatchEvent]) -> Result<(), Broken> {
        let mut deleted = Vec::new();
        for &WatchEvent { ref change, commit_ts } in events {
            let (key, value) = match change {
                DataChange::Put { key, value } => (key, Some(value)),
                DataChange::Delete { key } => (key, None),
                DataChange::DeleteSpan(_) => continue,
            };
            match (RecordKey::parse(key), value) {
                (Some(RecordKey::Expiry(key)), _) if is_exact(key) => {
                    let record = value.and_then(|value| ExpiryRecord::from_bytes(value));
                    let deadline = record.map_or(Deadline::NEVER, ExpiryRecord::deadline);
                    // The reaper deletes the record together with its key.
                    if let Some(row) = self.row(key, commit_ts, commit_ts)
                        && (record.is_some() || !deleted.iter().any(|it| *it == key))
                    {
                        let row = RowHeader { deadline_ts: deadline.ts(commit_ts), ..row };
                        self.rows.insert((Bytes::copy_from_slice(key), commit_ts), Some(row));
                    }
                }
                (_, Some(_)) if is_exact(key) => {
                    self.rows.insert((key.clone(), commit_ts), Some(RowHeader::lasting(commit_ts)));
                }
                (_, None) if is_exact(key) => deleted.push(key),
                _ => {}
            }
        }
        for key in deleted {
            let commit_ts = events[0].commit_ts;
            if let Some(row) = self.row(key, commit_ts, commit_ts) {
                let detail = format!("{key:?} is deleted at {commit_ts:?}, with {row:?}");
                return Err((NOT_EARLY, detail));
            }
            self.rows.insert((key.clone(), commit_ts), None);
        }
        Ok(())
    }

    /// Checks the sightings up to a timestamp. All changes up to it must be applied.
    pub(crate) fn check(&mut self, seen_ts: Timestamp) -> Result<(), Broken> {
        let due: Vec<_> = self.unchecked.extract_if(.., |it| it.at_ts <= seen_ts).collect();
        for sighting @ Sighting { key, version_ts, at_ts, is_commit } in due {
            let written_ts = if is_commit { at_ts.previous() } else { at_ts };
            let row = self.row(key.as_bytes(), written_ts, at_ts);
            if row.map(|row| row.version_ts) != version_ts {
                let invariant = if is_commit { COMMITS_BEFORE } else { EXACT };
                return Err((invariant, format!("{sighting:?}, not {row:?}")));
            }
        }
        Ok(())
    }

    /// Returns the row that was written up to `written_ts`, unless it has expired at `at_ts`.
    fn row(&self, key: &[u8], written_ts: Timestamp, at_ts: Timestamp) -> Option<RowHeader> {
        let key = Bytes::copy_from_slice(key);
        let (_, row) =
            self.rows.range((key.clone(), Timestamp::ZERO)..=(key, written_ts)).next_back()?;
        row.filter(|row| at_ts < row.deadline_ts)
    }
}

fn is_exact(key: &[u8]) -> bool {
    EXACT_KEYS.iter().any(|exact| exact.as_bytes() == key)
}

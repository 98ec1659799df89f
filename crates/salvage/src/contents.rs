//! The rows of a stopped database.

use std::path::PathBuf;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_encryption::EncryptionKey;
use palisade_map::{RangeDescriptor, RangeMap};
use palisade_shard::{Loss, StoppedRange, decide_transactions};
use palisade_wire::{ExpiryRecord, RecordKey, RowHeader};

use crate::{choice::complete_replicas, directory::Directory, error::SalvageError, single_copy};

/// All ranges of a stopped database, without undecided transactions. The directories stay locked.
pub struct Contents {
    /// Range 0, and then all others in the order of their keys.
    pub(crate) ranges: Vec<StoppedRange>,
    pub(crate) directories: Vec<Directory>,
}

impl Contents {
    /// Reads an embedded directory, or those of a cluster's nodes, and verifies that they have
    /// every acknowledged commit. Holds the entries since the last checkpoints in memory.
    ///
    /// # Errors
    ///
    /// [`SalvageError::Incomplete`] if they can't prove that, [`SalvageError::Mismatch`],
    /// [`SalvageError::NoShape`], and those of [`Directory::read`] and [`Directory::range`].
    ///
    /// # Panics
    ///
    /// If `paths` is empty.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// let contents = palisade_salvage::Contents::read(&["n0".into(), "n2".into()], &[])?;
    /// println!("{} rows at {}", contents.rows().count(), contents.last_ts());
    /// # Ok::<(), palisade_salvage::SalvageError>(())
    /// ```
    pub fn read(paths: &[PathBuf], keys: &[EncryptionKey]) -> Result<Self, SalvageError> {
        let (mut directories, mut first) = (Vec::<Directory>::new(), None);
        for path in paths {
            let directory = Directory::read(path, keys)?;
            let (own, map) = (directory.owner, directory.first_map()?);
            let differs = map.is_some() && first.is_some() && map != first;
            for Directory { owner, path: other, .. } in &directories {
                let what = if differs || owner.cluster_id != own.cluster_id {
                    "are of different clusters"
                } else if owner.node == own.node {
                    "are of the same node"
                } else {
                    continue;
                };
                let (other, path) = (other.display(), path.display());
                return Err(SalvageError::Mismatch(format!("{other} and {path} {what}")));
            }
            first = first.or(map);
            directories.push(directory);
        }
        let first = first.ok_or_else(|| SalvageError::NoShape(paths[0].clone()))?;
        let (contents, advice) = match &directories[..] {
            [only] if is_only_copy(only, &first)? => (
                Self::of_only_copy(directories.remove(0), &first)?,
                "`palisade storage repair` keeps the rest",
            ),
            _ => (Self::of_cluster(directories, &first)?, "give the directories of other nodes"),
        };
        if contents.ranges.iter().any(StoppedRange::is_restoring) {
            return Err(SalvageError::Incomplete("a restore has begun and not ended".to_owned()));
        }
        let loss = contents.rows().find_map(Result::err);
        loss.map_or(Ok(contents), |loss| Err(SalvageError::Incomplete(format!("{loss}; {advice}"))))
    }

    /// Reads a directory that [has the only copy](is_only_copy), also if data is lost.
    pub(crate) fn of_only_copy(only: Directory, first: &RangeMap) -> Result<Self, SalvageError> {
        let control = only.range(&first.ranges()[0], first)?;
        let map = control.map().expect("it is range 0");
        // A first map that comes from a configuration may be ahead of that of range 0.
        let ranges = if first.layout().number() > 0 || single_copy::has_layout(&only, map) {
            single_copy::read_ranges(&only, map, first)
        } else {
            map.ranges().iter().map(|descriptor| only.range(descriptor, first)).collect()
        };
        Ok(Self::decided(ranges?, vec![only]))
    }

    fn of_cluster(directories: Vec<Directory>, first: &RangeMap) -> Result<Self, SalvageError> {
        let read = |descriptor: &RangeDescriptor| {
            let replicas = complete_replicas(&directories, descriptor, first)?;
            let (last, others) = replicas.split_last().expect("there is one at least");
            for directory in others {
                let range = directory.range(descriptor, first)?;
                if range.rows().all(|row| row.is_ok()) {
                    return Ok(range);
                }
            }
            last.range(descriptor, first)
        };
        let control = read(&first.ranges()[0])?;
        let map = control.map().expect("it is range 0");
        directories.iter().try_for_each(|directory| directory.check_not_ahead_of(map))?;
        let ranges = map.ranges().iter().map(read).collect::<Result<_, _>>()?;
        Ok(Self::decided(ranges, directories))
    }

    /// Decides the transactions in all ranges of a database.
    fn decided(mut ranges: Vec<StoppedRange>, directories: Vec<Directory>) -> Self {
        decide_transactions(&mut ranges);
        Self { ranges, directories }
    }

    /// Returns the timestamp of the last commit.
    pub fn last_ts(&self) -> Timestamp {
        self.ranges.iter().map(StoppedRange::last_ts).max().unwrap_or_default()
    }

    /// Returns the keys and values in order, and the losses. Each call reads all tables, and twice
    /// if there are expiries. Stale ones are left out: without versions, they would apply again.
    pub fn rows(&self) -> impl Iterator<Item = Result<(Bytes, Bytes), Loss>> {
        let last_ts = self.last_ts();
        let visible = move |(key, ts, mut value): (Bytes, Timestamp, Bytes)| {
            let header = RowHeader::take(&mut value).unwrap_or(RowHeader::lasting(ts));
            (last_ts < header.deadline_ts).then_some((key, header.version_ts, value))
        };
        let rows = || {
            let stored = self.ranges.iter().flat_map(StoppedRange::rows);
            stored.filter_map(move |row| row.map(visible).transpose())
        };
        // Expiries have the order of their keys, so a second pass finds all of those.
        let mut keys = rows().flatten().peekable();
        let mut is_stale = move |record: &[u8], record_ts| {
            let Some(RecordKey::Expiry(key)) = RecordKey::parse(record) else { return false };
            while keys.next_if(|(other, ..)| other[..] < *key).is_some() {}
            let key_ts = keys.peek().filter(|(other, ..)| other == key).map(|(_, ts, _)| *ts);
            !ExpiryRecord::is_current(record_ts, key_ts)
        };
        let current =
            rows().filter(move |row| !row.as_ref().is_ok_and(|(key, ts, _)| is_stale(key, *ts)));
        current.map(|row| row.map(|(key, _, value)| (key, value)))
    }
}

/// Returns true if a directory is that of an embedded database, or of the only node of a cluster.
pub(crate) fn is_only_copy(directory: &Directory, first: &RangeMap) -> Result<bool, SalvageError> {
    let (control, me) = (directory.range(&first.ranges()[0], first)?, directory.owner.node);
    let map = control.map().expect("it is range 0");
    let is_removed = |node| map.node(node).is_some_and(|known| known.is_removed);
    let mut peers = directory.records().flat_map(|record| record.peers.keys());
    Ok(map.nodes().iter().all(|known| known.is_removed != (known.node.0 == me))
        && peers.all(|peer| is_removed(peer.node))
        && !directory.records().any(|record| record.has_added_nodes))
}

//! A locked data directory, with what is left of its logs.

use std::{
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use palisade_encryption::EncryptionKey;
use palisade_map::{RangeDescriptor, RangeMap};
use palisade_shard::{ReadTable, ShardRecord, StoppedLog, StoppedRange, TABLE_BYTES};
use palisade_wal::{DataDir, DataDirError, Owner, SlotLayout, TableFile, check_log_in, salvage};
use palisade_wire::Generation;

use crate::error::SalvageError;

/// A data directory that no other process can use meanwhile.
pub struct Directory {
    /// Its path.
    pub path: PathBuf,
    /// Its node.
    pub owner: Owner,
    /// Its shards, in order.
    pub shards: Vec<StoppedShard>,
    /// Its lock.
    pub lock: DataDir,
}

/// The files of a shard.
pub struct StoppedShard {
    /// What is left of the log.
    pub log: StoppedLog,
    /// Why the log is not whole, or a start would refuse it. `None` if it is intact.
    pub flaw: Option<String>,
    /// Reads the file of the tables.
    pub tables: ReadTable,
    /// Number of whole slots in that file.
    pub(crate) slots: u32,
    /// True if that file lacks the table that the manifest names.
    pub(crate) is_outdated: bool,
    pub(crate) segment_bytes: Option<u64>,
}

impl Directory {
    /// Locks a directory and reads its logs. The `keys` are ignored unless it is encrypted.
    ///
    /// # Errors
    ///
    /// [`SalvageError::DataDir`], [`SalvageError::Wal`] and [`SalvageError::Record`]. Damage of a
    /// log is no error: see [`StoppedShard::flaw`].
    pub fn read(path: &Path, keys: &[EncryptionKey]) -> Result<Self, SalvageError> {
        let (mut lock, owner) = match DataDir::existing(path, keys) {
            Err(DataDirError::NotEncrypted { .. }) => DataDir::existing(path, &[])?,
            opened => opened?,
        };
        let lost_manifest = match lock.read_manifest() {
            Err(error @ DataDirError::Damaged { .. }) => Some(error.to_string()),
            read => read.map(|()| None)?,
        };
        let read = |shard| StoppedShard::read((&lock, owner), shard, lost_manifest.as_deref());
        let shards = (0..owner.shards).map(read);
        Ok(Self { path: path.to_owned(), owner, shards: shards.collect::<Result<_, _>>()?, lock })
    }

    /// Returns the first range map, or `None` if no log of a node records it.
    ///
    /// # Errors
    ///
    /// [`SalvageError::SplitKeys`].
    pub fn first_map(&self) -> Result<Option<RangeMap>, SalvageError> {
        let recorded = || Some(self.records().find_map(|it| it.shape.as_ref())?.range_map());
        Ok(palisade_embedded::stored_range_map(&self.path, self.owner)?.or_else(recorded))
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &ShardRecord> {
        self.shards.iter().filter_map(|shard| shard.log.record.as_ref())
    }

    /// Returns the number of the latest layout in which a replica has retired here.
    pub(crate) fn layout_floor(&self) -> u64 {
        self.records().map(|record| record.layout_floor).max().unwrap_or(0)
    }

    /// Checks that a map has all splits and merges that have taken effect here.
    pub(crate) fn check_not_ahead_of(&self, map: &RangeMap) -> Result<(), SalvageError> {
        let has_later_range = |StoppedShard { log, .. }: &StoppedShard| {
            let ranges = log.children().map(|(range, _)| range);
            let later = ranges.filter(|it| map.get(*it).is_none() && !map.is_retired(*it));
            let mut terms = later.filter_map(|range| Some(log.group(range)?.last_entry().0));
            terms.any(|term| Generation::of(term) > Generation::default())
        };
        if self.layout_floor() > map.layout().number() || self.shards.iter().any(has_later_range) {
            let path = self.path.display();
            let why = format!("{path} has splits or merges that the range map lacks");
            return Err(SalvageError::Mismatch(why));
        }
        Ok(())
    }

    /// Returns the shard of a range. The node must have that number.
    pub(crate) fn shard_of(&self, descriptor: &RangeDescriptor) -> &StoppedShard {
        &self.shards[usize::from(descriptor.members[0].shard.0)]
    }

    /// Applies all entries of this directory's replica of a range. `first` is the first range map.
    ///
    /// # Errors
    ///
    /// [`SalvageError::Range`].
    pub fn range(
        &self,
        descriptor: &RangeDescriptor,
        first: &RangeMap,
    ) -> Result<StoppedRange, SalvageError> {
        let (StoppedShard { log, tables, .. }, range) =
            (self.shard_of(descriptor), descriptor.range);
        let group = log.group(range).cloned().unwrap_or_default();
        Ok(StoppedRange::new((descriptor, first), group, log.cut(range), tables.clone())?)
    }
}

impl StoppedShard {
    /// Reads the files of a shard. Only this function judges whether its log is complete.
    fn read(
        (dir, owner): (&DataDir, Owner),
        shard: u16,
        lost_manifest: Option<&str>,
    ) -> Result<Self, SalvageError> {
        let mut segment_bytes = None;
        let log = StoppedLog::read(|visit| {
            segment_bytes = salvage((dir, owner), shard, visit)?;
            Ok::<_, SalvageError>(())
        })?;
        let path = dir.tables_path(shard);
        // A missing permission must not be taken for damage.
        if let Err(error) = File::open(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(SalvageError::io("open", &path)(error));
        }
        let layout = SlotLayout::new(TABLE_BYTES, shard, dir.cipher());
        let mut file = match lost_manifest {
            Some(_) => TableFile::<()>::open(path, layout, u64::MAX, || {})?,
            None => TableFile::open_in(dir, shard, layout, u64::MAX, || {})?,
        };
        let flaw = match lost_manifest {
            Some(cause) => Some(cause.to_owned()),
            None => log.flaw().or_else(|| Some(check_log_in(dir, shard).err()?.to_string())),
        };
        let ((_, slots, _), reader) = (file.progress()?, file.blocking_reader());
        let tables: ReadTable = Arc::new(move |slot, part| reader.read(slot, part).ok());
        Ok(Self { log, flaw, tables, slots, is_outdated: file.is_outdated(), segment_bytes })
    }
}

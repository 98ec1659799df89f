//! Writes the log and the tables of a repaired shard.

use std::{io::ErrorKind, path::Path, thread, time::Duration};

use palisade_map::RangeMap;
use palisade_shard::{Compression, Rewriter, TABLE_BYTES, TableFormat, TableWrite, record_of};
use palisade_wal::{
    Backend, BlockingSync, Log, LogOptions, Owner, SlotLayout, TableFile, WalError,
};
use palisade_wire::ShardId;

use crate::{contents::Contents, error::SalvageError};

/// Time between two looks at the work of a file's thread.
const POLL: Duration = Duration::from_millis(1);

/// Tables that wait in memory for the disk, at most.
const PENDING_TABLES: u64 = 32;

/// Durably writes a shard of a single copy into the directory `staged`, with the same key.
/// `first` is the first range map.
pub(crate) fn write_shard(
    (contents, first): (&Contents, &RangeMap),
    (staged, shard): (&Path, u16),
    segment_bytes: u64,
) -> Result<(), SalvageError> {
    let source = &contents.directories[0];
    let (cipher, Owner { cluster_id, node, .. }) = (source.lock.cipher(), source.owner);
    let moved = |path: &Path| staged.join(path.strip_prefix(&source.path).expect("it lies there"));
    let options = LogOptions {
        cluster_id,
        node,
        shard,
        segment_bytes,
        limit_bytes: u64::MAX,
        ahead_bytes: 0,
        waits_for_ahead: false,
        backend: Backend::Direct,
    };
    let log_dir = moved(&source.lock.log_dir(shard));
    let mut log = Log::open_with_cipher(&log_dir, options, cipher, &|_| {}, |_| {})?;
    let (path, layout) =
        (moved(&source.lock.tables_path(shard)), SlotLayout::new(TABLE_BYTES, shard, cipher));
    let file = TableFile::open(path.clone(), layout, u64::MAX, || {})?;
    let mut tables = Tables { file, path: &path, writes: 0 };
    let mut rewriter = Rewriter::new(TableFormat::new(Compression::None, cipher.is_some()));
    // Without peers, the records of all shards say the same, apart from their retired ranges.
    let own = source.shards[usize::from(shard)].log.record.as_ref();
    let map = contents.ranges[0].map().expect("it is range 0");
    let record = own.or(source.records().next()).map(|it| it.to_append(ShardId(shard), map, first));
    let mut appends = Vec::from_iter(record);
    for range in &contents.ranges {
        if range.descriptor().members[0].shard.0 == shard {
            let written = rewriter.rewrite(range, range.rows().flatten(), |it| tables.write(it))?;
            appends.extend(written.into_iter().map(|append| (range.descriptor().range, append)));
        }
    }
    tables.sync()?;
    for (range, append) in &appends {
        while let Err(error) = log.append(&record_of(*range, append)) {
            let WalError::NotReady = error else { return Err(error.into()) };
            log.prepare()?;
            thread::sleep(POLL);
        }
    }
    Ok(BlockingSync::default().sync_all(&mut log)?)
}

/// A file of tables whose calls wait for the disk.
struct Tables<'a> {
    file: TableFile<()>,
    path: &'a Path,
    writes: u64,
}

impl Tables<'_> {
    fn write(&mut self, TableWrite { slot, table }: TableWrite) -> Result<(), SalvageError> {
        self.file.reserve(slot + 1);
        loop {
            let (_, slots, max_slots) = self.file.progress()?;
            if slots > slot {
                break;
            } else if max_slots <= slot {
                return Err(SalvageError::io("grow", self.path)(ErrorKind::StorageFull.into()));
            }
            thread::sleep(POLL);
        }
        self.file.write(slot, table);
        self.writes += 1;
        if self.writes.is_multiple_of(PENDING_TABLES) { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), SalvageError> {
        self.file.sync();
        while self.file.progress()?.0 < self.writes {
            thread::sleep(POLL);
        }
        Ok(())
    }
}

//! Produces the parts of the clone for one child.

use std::{collections::VecDeque, sync::Arc};

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{
    key_sample::KeySample,
    memtable_reader::{Cut, MemtableReader},
    part::{ClonePart, Head, LAST, WRITES},
};
use crate::{
    config::EngineConfig,
    disk::{Disk, TableReadId, Ticket},
    fault::StorageFault,
    format::SharedItem,
    history::{History, HistoryFlush},
    manifest::Manifest,
    memtable::Memtable,
    record::Export,
    sst::{Damaged, SsTable},
};

/// A part without an SSTable costs about as much as copying this part of one.
const TABLE_PART: usize = 4;

/// SSTables that are being read or wait to be taken, at most.
const TABLES_AHEAD: usize = 2;

/// A child of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloneTarget {
    /// Its keys. They must overlap those of the parent.
    pub bounds: Span,
    /// True if it has the same [`Disk`]. Otherwise its SSTables are copied.
    pub shares_tables: bool,
}

/// A parent at the end of the flush that began at its cut.
pub(crate) struct CloneSource<'a> {
    pub(crate) config: &'a EngineConfig,
    pub(crate) bounds: &'a Span,
    pub(crate) last_ts: Timestamp,
    pub(crate) memtable: &'a Memtable,
    pub(crate) readable: &'a Manifest,
    pub(crate) history: Option<(&'a History, &'a HistoryFlush)>,
    pub(crate) sample: KeySample,
}

/// The rest of a clone, in the order of the fields. The memtable comes early, because garbage
/// collection waits for it.
#[derive(Debug)]
pub(crate) struct OutgoingClone {
    ready: VecDeque<Bytes>,
    memtable: Option<MemtableReader>,
    copied: Export,
    items: VecDeque<SharedItem>,
    has_ended: bool,
    shared: Vec<Arc<SsTable>>,
    part_bytes: usize,
}

impl OutgoingClone {
    pub(crate) fn new(
        source: &CloneSource<'_>,
        target: &CloneTarget,
        ticket: Ticket,
        disk: &mut Disk,
    ) -> Self {
        let CloneSource { config, last_ts, memtable, readable, .. } = *source;
        let bounds = source.bounds.within(&target.bounds.begin, target.bounds.end.as_deref());
        let bounds = bounds.expect("a child overlaps its parent");
        let manifest = match config.planted.is(StorageFault::KeepForeignRows) {
            true => readable.clone(),
            false => readable.clipped(&bounds),
        };
        let live = source.sample.part_within(&bounds, memtable.live());
        let mut items = VecDeque::from(manifest.to_record(live));
        let mut tables: Vec<_> = manifest.tables().cloned().collect();
        if let Some((history, flush)) = source.history {
            let history = history.within(&bounds, flush);
            items.extend(history.to_all_items().into_iter().map(SharedItem::from));
            tables.extend_from_slice(history.tables());
        }
        let (shares_tables, watermark_ts) = (target.shares_tables, memtable.watermark_ts());
        let (shared, copied) = if shares_tables { (tables, vec![]) } else { (vec![], tables) };
        shared.iter().for_each(|table| table.share(disk));
        let pinned_ts = source.history.and_then(|(history, _)| Some(*history.pinned()?.end()));
        let head = Head { bounds, shares_tables, watermark_ts, last_ts, live, pinned_ts };
        Self {
            ready: VecDeque::from([head.to_part()]),
            memtable: Some(MemtableReader::new(memtable, head.bounds)),
            copied: Export::new(ticket, copied.iter()),
            items,
            has_ended: false,
            shared,
            part_bytes: config.format.table_bytes / TABLE_PART,
        }
    }

    /// Returns the SSTables that must stay alive until the child has taken all parts.
    pub(super) fn shared(&self) -> &[Arc<SsTable>] {
        &self.shared
    }

    pub(super) fn reads_memtable(&self) -> bool {
        self.memtable.is_some()
    }

    pub(super) fn next_part(
        &mut self,
        memtable: &Memtable,
        cut: &Cut,
        disk: &mut Disk,
    ) -> ClonePart {
        let ready = self.ready.pop_front().or_else(|| self.next_writes(memtable, cut));
        while !self.reads_memtable()
            && self.ready.len() + self.copied.pending_reads() < TABLES_AHEAD
            && self.copied.read_next(disk)
        {}
        match ready {
            Some(part) => ClonePart::Part(part),
            None if self.copied.pending_reads() > 0 => ClonePart::Wait,
            None if !self.items.is_empty() => ClonePart::Part(self.next_items()),
            None if self.has_ended => ClonePart::End,
            None => {
                self.has_ended = true;
                ClonePart::Part(Bytes::from_static(&[LAST]))
            }
        }
    }

    fn next_writes(&mut self, memtable: &Memtable, cut: &Cut) -> Option<Bytes> {
        let (reader, mut out) = (self.memtable.as_mut()?, BytesMut::from(&[WRITES][..]));
        if reader.read(memtable, cut, self.part_bytes, &mut out) {
            self.memtable = None;
        }
        Some(out.freeze())
    }

    fn next_items(&mut self) -> Bytes {
        let mut out = BytesMut::new();
        while let Some(item) = self.items.pop_front_if(|_| out.len() < self.part_bytes) {
            item.put(&mut out);
        }
        out.freeze()
    }

    pub(super) fn has_requested(&self, id: TableReadId) -> bool {
        self.copied.has_requested(id)
    }

    /// Takes in an SSTable that was read, or `None` if the disk can't read it.
    pub(super) fn read(&mut self, id: TableReadId, read: Option<Bytes>) -> Result<(), Damaged> {
        self.ready.push_back(self.copied.complete_read(id, read)?);
        Ok(())
    }
}

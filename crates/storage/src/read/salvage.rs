//! Reads all rows of a range's SSTables in order, and goes on behind damage.
//!
//! Each step covers a span in which every run has one block, or none. The runs are merged, the
//! latest first, up to a damaged one: it may hide the rows of earlier runs, which are left out.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_wire::Span;

use super::fetch::LatestRow;
use crate::{
    manifest::{Manifest, Run},
    memtable::{KeyBounds, TableRow},
    sst::{Damaged, SsTable, SsTableIndex, UNREADABLE},
};

/// Returns a part of a slot, given in bytes, or `None` if the disk can't read it.
pub type ReadTable = Arc<dyn Fn(u32, Range<u32>) -> Option<Bytes>>;

/// The rows of a span that are certainly the latest ones.
pub struct SalvagedSpan {
    /// The keys.
    pub span: Span,
    /// In the order of their keys.
    pub rows: Vec<TableRow>,
    /// Set if other rows may be lost.
    pub damage: Option<Damaged>,
    /// With damage, the range tombstones since the last flush. No row is lost within them.
    pub deleted: Vec<KeyBounds>,
}

/// Iterates over consecutive spans, which cover all keys.
pub(crate) struct SalvagedSpans<'a> {
    tables: &'a Manifest,
    read: &'a ReadTable,
    next: Option<Bytes>,
    /// One for each run, the latest first.
    readers: Vec<RunReader>,
}

#[derive(Default)]
struct RunReader {
    /// The slot of the last SSTable, its index, and its blocks unless some can't be read.
    table: Option<(u32, SsTableIndex, Option<Bytes>)>,
    rows: VecDeque<LatestRow>,
    damage: Option<Damaged>,
    /// The key below which `rows` and `damage` apply. The empty one at first, `None` for all keys.
    end: Option<Bytes>,
}

impl<'a> SalvagedSpans<'a> {
    pub(crate) fn new(tables: &'a Manifest, read: &'a ReadTable) -> Self {
        let reader = |_| RunReader { end: Some(Bytes::new()), ..RunReader::default() };
        let readers = tables.runs().iter().map(reader).collect();
        Self { tables, read, next: Some(Bytes::new()), readers }
    }
}

impl Iterator for SalvagedSpans<'_> {
    type Item = SalvagedSpan;

    fn next(&mut self) -> Option<SalvagedSpan> {
        let (begin, tables) = (self.next.take()?, self.tables);
        // Between two of these keys, a run is obsolete for all keys or for none.
        let cursors = tables.runs().iter().map(|run| &run.written).chain([tables.cursor()]);
        let deleted =
            tables.runs().iter().filter_map(|run| run.range_tombstones.border_above(&begin));
        let borders = cursors.map(|cursor| &cursor.key).filter(|key| **key > begin).chain(deleted);
        let (mut end, mut damage, mut used) = (borders.min().cloned(), None, 0);
        for (run, reader) in tables.runs_with(&begin, Planted::default()).zip(&mut self.readers) {
            reader.advance(run, &begin, self.read);
            end = end.into_iter().chain(reader.end.clone()).min();
            (damage, used) = (reader.damage, used + 1);
            if damage.is_some() {
                break;
            }
        }
        let (span, mut latest) = (Span { begin, end }, BTreeMap::new());
        for reader in &mut self.readers[..used] {
            while let Some((key, row)) = reader.rows.pop_front_if(|(key, _)| span.holds(key)) {
                latest.entry(key).or_insert(row);
            }
        }
        let rows = latest.into_iter().filter_map(|(key, row)| row.map(|(ts, it)| (key, ts, it)));
        self.next.clone_from(&span.end);
        Some(SalvagedSpan { span, rows: rows.collect(), damage, deleted: Vec::new() })
    }
}

impl RunReader {
    /// Moves on to the block that may hold a key.
    fn advance(&mut self, run: &Run, key: &Bytes, read: &ReadTable) {
        if self.end.as_ref().is_some_and(|end| end <= key) {
            self.rows.clear();
            self.damage = None;
            match run.tables.get(run.tables.first_from(key)) {
                Some(table) if table.first_key <= *key => {
                    self.damage = self.read_block(table, key, read).err();
                }
                next => self.end = next.map(|table| table.first_key.clone()),
            }
        }
        while self.rows.pop_front_if(|(first, _)| *first < *key).is_some() {}
    }

    fn read_block(
        &mut self,
        table: &SsTable,
        key: &Bytes,
        read: &ReadTable,
    ) -> Result<(), Damaged> {
        self.end = Span::key(&table.last_key).end;
        let slot = table.slot.number();
        if self.table.as_ref().is_none_or(|(known, ..)| *known != slot) {
            let index = table.decode_index(table.index_part(0).read_now(&**read))?;
            let blocks = table.blocks_part(0, &index, &(0..index.blocks())).read_now(&**read);
            self.table = Some((slot, index, blocks));
        }
        let (_, index, blocks) = self.table.as_ref().expect("it was read");
        let block = index.block_of(key);
        if block + 1 < index.blocks() {
            self.end = Some(index.separator(block + 1));
        }
        let (first, content) = match blocks {
            Some(blocks) => (0, Some(blocks.clone())),
            None => (block, table.blocks_part(0, index, &(block..block + 1)).read_now(&**read)),
        };
        let content = content.ok_or(table.damaged(UNREADABLE))?;
        let block = table.block(index, (block, first), &content, Planted::default())?;
        let rows = table.rows(&block).map(|row| {
            let (key, row) = row?;
            Ok((block.slice_ref(key), row.map(|(ts, value)| (ts, block.slice_ref(value)))))
        });
        self.rows = rows.collect::<Result<_, _>>()?;
        Ok(())
    }
}

//! Estimates the garbage in SSTables from a sample of their rows.
//!
//! Counters can't: a delete or an overwrite does not read the row that it hides, compression
//! changes its size, and a restart forgets it. So the SSTables are divided into 64 equal parts, and
//! the row at a random byte of each part is looked up. If 48 of these rows are hidden, about three
//! quarters of the bytes are garbage. The standard error is at most 1/16 of all bytes.

use std::sync::Arc;

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;

use crate::{
    format::EncodedRow,
    manifest::Manifest,
    memtable::Memtable,
    read::{Fetch, Fetched, Step, Wanted},
    sst::{Damaged, SsTable, SsTableIndex, UNREADABLE},
};

const SAMPLED_ROWS: u64 = 64;

/// A sample in progress. It reads one row after the other.
#[derive(Debug)]
pub(crate) struct GarbageSample {
    manifest: Arc<Manifest>,
    /// The SSTables with the rows that are left, each with an offset. The present one is last.
    places: Vec<(Arc<SsTable>, u32)>,
    awaited: Awaited,
    /// The bytes of the SSTables that one row stands for.
    part_bytes: u64,
    garbage_bytes: u64,
}

/// What is being read for the present row.
#[derive(Debug)]
enum Awaited {
    Index,
    Block(Arc<SsTableIndex>, usize),
    /// The newest version of its key, to be compared with its timestamp.
    Lookup(Box<Fetch>, Timestamp),
}

impl GarbageSample {
    /// Begins a sample of durable SSTables. The same SSTables give the same rows.
    pub(crate) fn new(manifest: Manifest) -> Self {
        let part_bytes = (manifest.bytes() / SAMPLED_ROWS).max(1);
        let mut random = fastrand::Rng::with_seed(part_bytes);
        let positions = (0..SAMPLED_ROWS).map(|part| part * part_bytes + random.u64(..part_bytes));
        let (mut positions, mut places, mut end) = (positions.peekable(), Vec::new(), 0);
        for table in manifest.tables() {
            let (start, bytes) = (end, table.extent.bytes());
            end += bytes;
            while let Some(position) = positions.next_if(|position| *position < end) {
                let offset = (position - start) * u64::from(table.extent.data_bytes) / bytes;
                places.push((table.clone(), offset as u32));
            }
        }
        let (manifest, awaited) = (Arc::new(manifest), Awaited::Index);
        Self { manifest, places, awaited, part_bytes, garbage_bytes: 0 }
    }

    /// Begins to read the next row. After the last one, returns the bytes of garbage.
    pub(crate) fn next_row(&mut self) -> Step<u64> {
        let Some((table, _)) = self.places.last() else { return Step::Done(self.garbage_bytes) };
        self.awaited = Awaited::Index;
        match table.index.get() {
            Some(index) => self.read_block(index),
            None => Step::Read(vec![table.index_part(0)]),
        }
    }

    /// Takes in a part that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(crate) fn read(
        &mut self,
        number: u32,
        read: Option<Bytes>,
        memtable: &Memtable,
    ) -> Result<Step<u64>, Damaged> {
        let (table, offset) = self.places.last().expect("a row is being read");
        match &mut self.awaited {
            Awaited::Index => return Ok(self.read_block(Arc::new(table.decode_index(read)?))),
            Awaited::Block(index, block) => {
                let read = read.ok_or(table.damaged(UNREADABLE))?;
                let rows = table.block(index, (*block, *block), &read, Planted::default())?;
                let rows: Vec<_> = table.rows(&rows).collect::<Result<_, _>>()?;
                let Some((key, Some((ts, _)))) = choose(&rows, *offset) else {
                    return Ok(self.end_row(0));
                };
                let fetch = Fetch::new(self.manifest.clone(), Wanted::key(key), Planted::default());
                self.awaited = Awaited::Lookup(Box::new(fetch), ts);
            }
            Awaited::Lookup(fetch, _) => {
                if !fetch.read(number, read)? {
                    return Ok(Step::Read(Vec::new()));
                }
            }
        }
        self.look_up(memtable)
    }

    fn read_block(&mut self, index: Arc<SsTableIndex>) -> Step<u64> {
        let (table, offset) = self.places.last().expect("a row is being read");
        let is_before = |block: &usize| index.extent(&(*block..block + 1)).start <= *offset;
        let block = (1..index.blocks()).take_while(is_before).count();
        let part = table.blocks_part(0, &index, &(block..block + 1));
        self.awaited = Awaited::Block(index, block);
        Step::Read(vec![part])
    }

    fn look_up(&mut self, memtable: &Memtable) -> Result<Step<u64>, Damaged> {
        let Awaited::Lookup(fetch, row_ts) = &mut self.awaited else {
            unreachable!("the row was read")
        };
        let live_bytes = match fetch.advance()? {
            Step::Read(parts) => return Ok(Step::Read(parts)),
            Step::Done(Fetched::Key { key, row: Some((ts, value)) }) if ts == *row_ts => {
                // A version in the memtable will take the place of the row.
                let newest = memtable.newest(&key).map_or(Some(&value), |newest| newest.value);
                let kept_bytes = newest.map_or(0, |it| key.len() + it.len().min(value.len()));
                self.part_bytes * kept_bytes as u64 / (key.len() + value.len()) as u64
            }
            Step::Done(_) => 0,
        };
        Ok(self.end_row(live_bytes))
    }

    fn end_row(&mut self, live_bytes: u64) -> Step<u64> {
        self.garbage_bytes += self.part_bytes - live_bytes;
        self.places.pop();
        self.next_row()
    }
}

/// Returns a random row. Its chance is in proportion to its size.
fn choose<'a>(rows: &[EncodedRow<'a>], seed: u32) -> Option<EncodedRow<'a>> {
    let bytes = |(key, row): &EncodedRow<'_>| (key.len() + row.map_or(0, |it| it.1.len())) as u64;
    let last = rows.iter().map(bytes).sum::<u64>().checked_sub(1)?;
    let (position, mut end) = (fastrand::Rng::with_seed(seed.into()).u64(..=last), 0);
    rows.iter().copied().find(|row| {
        end += bytes(row);
        position < end
    })
}

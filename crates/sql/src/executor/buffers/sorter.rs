//! A stable merge sort, in memory and in a file, whose steps are short.
//!
//! ```text
//! rows ── buffer ── sort ── runs in memory ── merge ── runs in the file ── merge ── batches
//!      4,096 rows             └── until they exceed the memory
//! ```
//!
//! A row becomes a record of bytes, with the key that it would have in an index. So a comparison
//! knows no type, and a spill converts nothing. The runs stay in the order of their arrival, which
//! keeps equal rows in theirs.

use std::mem;

use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_BYTES},
    expr::{Slot, SortKey},
};
use palisade_sql_values::{
    error::Result,
    vectors::{RowCodec, Vector},
};

use super::{
    block_file::BlockFile,
    memory::Memory,
    runs::{HEADER_BYTES, Merge, Record, Run},
};
use crate::{
    slices::{VALUE_WORK, spend},
    spill::BLOCK_BYTES,
};

/// The rows that are sorted in one step, at most.
const BUFFER_ROWS: usize = 4096;

/// The memory for the present blocks of the runs of one merge. Two runs may take more.
const MERGE_BYTES: usize = 16 << 20;

/// The work of sorting or merging one record.
const RECORD_WORK: usize = 100;

pub(crate) struct Sorter {
    keys: Vec<SortKey>,
    slots: Vec<Slot>,
    /// Only so many of the first rows are wanted.
    limit: usize,
    /// Once so many rows are known, no row from this key on is wanted.
    cutoff: Option<Vec<u8>>,
    codec: RowCodec,
    /// The records that are not sorted yet.
    buffer: Vec<u8>,
    entries: Vec<Entry>,
    buffer_memory: Memory,
    /// All rows of these have arrived before those of `in_memory`.
    in_file: Vec<Run>,
    in_memory: Vec<Run>,
    memory: Memory,
    file: BlockFile,
}

/// A record in the buffer.
#[derive(Clone, Copy)]
struct Entry {
    abbreviation: u128,
    offset: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Memory,
    File,
}

/// The rows of a sorter, in order.
pub(crate) struct Sorted {
    merge: Merge,
    slots: Vec<Slot>,
    codec: RowCodec,
    _memory: Memory,
}

impl Sorter {
    /// Returns a sorter for the values of some slots, which ascend. They need not include the keys.
    pub(crate) fn new(
        keys: Vec<SortKey>,
        slots: Vec<Slot>,
        memory: Memory,
        file: BlockFile,
    ) -> Self {
        let (cutoff, codec, buffer, entries, in_file, in_memory) = Default::default();
        let limit = usize::MAX;
        Self {
            keys,
            slots,
            limit,
            cutoff,
            codec,
            buffer,
            entries,
            buffer_memory: memory.new_share(),
            in_file,
            in_memory,
            memory,
            file,
        }
    }

    /// Lets it drop the rows behind the first `limit`.
    pub(crate) fn limited(self, limit: usize) -> Self {
        Self { limit: limit.max(1), ..self }
    }

    /// Adds a batch that has at least its keys and its slots.
    pub(crate) async fn push(&mut self, batch: &Batch) -> Result<()> {
        let max_bytes = self.memory.limit_bytes().min(MAX_BATCH_BYTES);
        let mut row = 0;
        while row < batch.len() {
            row = self.fill_buffer(batch, row, max_bytes);
            self.buffer_memory
                .grow_to(self.buffer.len().min(max_bytes) + size_of_val(&self.entries[..]))?;
            if self.entries.len() == BUFFER_ROWS || self.buffer.len() >= max_bytes {
                Box::pin(self.end_run()).await?;
            }
        }
        spend(batch.len() * (self.keys.len() + self.slots.len()) * VALUE_WORK).await;
        Ok(())
    }

    /// Adds rows from `first` on, until the buffer is full. Returns the next row.
    fn fill_buffer(&mut self, batch: &Batch, first: usize, max_bytes: usize) -> usize {
        let keys = batch.columns_of(self.keys.iter().map(|key| key.slot));
        let (columns, buffer) = (batch.columns_of(self.slots.iter().copied()), &mut self.buffer);
        for row in first..batch.len() {
            let offset = buffer.len();
            buffer.extend([0; HEADER_BYTES]);
            for (column, key) in keys.iter().zip(&self.keys) {
                column.write_key(row, key.direction, buffer);
            }
            let (key_start, key_end) = (offset + HEADER_BYTES, buffer.len());
            if self.cutoff.as_ref().is_some_and(|cutoff| buffer[key_start..] >= cutoff[..]) {
                buffer.truncate(offset);
                continue;
            }
            columns.iter().for_each(|column| self.codec.write(column, row, buffer));
            let header = Record::header(key_end - key_start, buffer.len() - key_end);
            buffer[offset..key_start].copy_from_slice(&header);
            let abbreviation = Record::first_of(&buffer[offset..]).abbreviation();
            self.entries.push(Entry { abbreviation, offset });
            if self.entries.len() == BUFFER_ROWS || buffer.len() >= max_bytes {
                return row + 1;
            }
        }
        batch.len()
    }

    /// Turns the buffer into a run in memory.
    fn sort_buffer(&mut self) {
        if self.entries.is_empty() {
            return;
        }
        let record = |entry: &Entry| Record::first_of(&self.buffer[entry.offset..]);
        self.entries.sort_unstable_by(|a, b| {
            let by_keys = || record(a).key().cmp(record(b).key()).then(a.offset.cmp(&b.offset));
            a.abbreviation.cmp(&b.abbreviation).then_with(by_keys)
        });
        let mut block = Vec::with_capacity(self.buffer.len());
        self.entries.iter().for_each(|entry| block.extend_from_slice(record(entry).bytes));
        let run = self.in_memory.push_mut(Run::default());
        run.rows = self.entries.len();
        run.push(block);
        self.entries.clear();
        self.buffer.clear();
        self.buffer.shrink_to(2 * MAX_BATCH_BYTES);
    }

    async fn end_run(&mut self) -> Result<()> {
        let work = self.entries.len() * RECORD_WORK + self.buffer.len();
        self.sort_buffer();
        spend(work).await;
        if self.in_memory.iter().map(|run| run.rows).sum::<usize>() / 2 >= self.limit {
            let runs = mem::take(&mut self.in_memory);
            self.in_memory = vec![self.merge(runs, Destination::Memory).await?];
        }
        if !self.memory.try_resize(self.in_memory.iter().map(|run| run.memory_bytes).sum()) {
            let runs = mem::take(&mut self.in_memory);
            let run = self.merge(runs, Destination::File).await?;
            self.in_file.push(run);
            self.memory.try_resize(0);
        }
        Ok(())
    }

    /// Merges adjacent runs into one, without the rows beyond the limit.
    async fn merge(&mut self, runs: Vec<Run>, destination: Destination) -> Result<Run> {
        let (mut merge, mut run) = (Merge::new(runs, self.file.clone()).await?, Run::default());
        while !merge.has_ended() && run.rows < self.limit {
            let (mut block, rows_before) = (Vec::new(), run.rows);
            let take = |record: Record<'_>| {
                block.extend_from_slice(record.bytes);
                run.rows += 1;
                if run.rows == self.limit {
                    self.cutoff = Some(record.key().to_vec());
                }
                run.rows < self.limit && block.len() < BLOCK_BYTES
            };
            merge.drain(take).await?;
            spend((run.rows - rows_before) * RECORD_WORK + block.len()).await;
            match destination {
                Destination::Memory => run.push(block),
                Destination::File => run.push_to_file(block, &self.file).await?,
            }
        }
        Ok(run)
    }

    /// Merges runs in the file until one merge has room for all of them.
    async fn reduce_runs(&mut self) -> Result<()> {
        let reader_bytes = |runs: &[Run]| runs.iter().map(|run| run.reader_bytes).sum::<usize>();
        while self.in_file.len() > 2 && reader_bytes(&self.in_file) > MERGE_BYTES {
            let mut runs = mem::take(&mut self.in_file).into_iter().peekable();
            while runs.peek().is_some() {
                let mut merged = Vec::from_iter(runs.by_ref().take(2));
                let mut bytes = reader_bytes(&merged);
                while let Some(run) = runs.next_if(|run| bytes + run.reader_bytes <= MERGE_BYTES) {
                    bytes += merged.push_mut(run).reader_bytes;
                }
                let run = self.merge(merged, Destination::File).await?;
                self.in_file.push(run);
            }
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Sorted> {
        self.sort_buffer();
        if !self.in_file.is_empty() {
            Box::pin(self.reduce_runs()).await?;
        }
        let Self { slots, codec, mut in_file, in_memory, memory, file, .. } = self;
        in_file.extend(in_memory);
        Ok(Sorted { merge: Merge::new(in_file, file).await?, slots, codec, _memory: memory })
    }
}

impl Sorted {
    /// Returns the next rows, at most so many.
    pub(crate) async fn next(&mut self, max_rows: usize) -> Result<Option<Batch>> {
        if self.merge.has_ended() {
            return Ok(None);
        }
        let (mut vectors, mut rows, mut bytes) = (vec![Vector::default(); self.slots.len()], 0, 0);
        let take = |record: Record<'_>| {
            self.codec.read_row(&mut record.row(), &mut vectors);
            (rows, bytes) = (rows + 1, bytes + record.bytes.len());
            rows < max_rows && bytes < MAX_BATCH_BYTES
        };
        self.merge.drain(take).await?;
        spend(rows * RECORD_WORK + bytes).await;
        Ok(Some(Batch::of_vectors(rows, &self.slots, vectors)))
    }
}

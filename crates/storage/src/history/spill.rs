//! Moves the versions that only old readers need from the memtable to the history.
//!
//! A reader holds back the GC watermark, so every later write stays in memory. Once these writes
//! exceed a budget, the GC watermark passes the reader, and the history serves it. An engine
//! without a history first creates one that reaches back to the GC watermark:
//!
//! ```text
//!          last readable flush      GC watermark              last write
//! time  ───────────┼─────────────────────┼─────────────────────────┼──────────▶
//!                 base     1. each changed key,     2. all writes      3. writes as
//!                             at the watermark         in their order     they come
//! ```
//!
//! Invariants, until step 2 ends:
//! - Neither the GC watermark nor the readable manifest changes.
//! - Each write above the GC watermark reaches the history once. The outcome of a prepared
//!   transaction may lie below the position of step 2, and is then added as it comes.

use std::{collections::VecDeque, mem};

use palisade_clock::Timestamp;

use super::write_log::WriteLog;
use crate::{
    config::EngineConfig,
    fault::StorageFault,
    memtable::{Memtable, WriteRef, cursor::WriteCursor},
};

/// Memory that a write holds beside its key and value, about.
const HELD_WRITE_BYTES: u64 = 200;

/// The held memory is known to within this part of its budget.
const SAMPLE_PART: u64 = 16;

/// Passing over a key takes about as long as copying this many bytes. Copying a write takes as long
/// as this, and its own bytes.
const PASSED_KEY_BYTES: usize = 16;
const COPIED_WRITE_BYTES: usize = 128;

/// A spill copies this many bytes for each byte that is written meanwhile, so that it catches up.
const CATCH_UP_FACTOR: usize = 4;

/// Time after an import within which all readers have renewed their protection, in microseconds.
const RENEWAL_US: u64 = 5_000_000;

/// Whether imported data may have unknown readers: clients need a moment to find a new node.
#[derive(Debug, Default)]
enum Renewals {
    #[default]
    Complete,
    /// The wait begins with the next tick.
    Awaited,
    AwaitedUntil(Timestamp),
}

/// The old readers of an engine, and the memory that they hold.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// No reader is below this, as of the last tick.
    oldest_ts: Timestamp,
    /// The GC watermark may rise to this, although readers are below it.
    released_ts: Timestamp,
    /// The memory of all writes so far, and of those that no reader holds, in bytes.
    written_bytes: u64,
    free_bytes: u64,
    /// [`Memtable::replaced_bytes`] at the last update, and `written_bytes` after it.
    updated_bytes: (u64, u64),
    /// Values of `written_bytes`, each with the last timestamp at that time.
    samples: VecDeque<(Timestamp, u64)>,
    renewals: Renewals,
}

impl Readers {
    #[inline]
    pub(crate) fn count(&mut self, write: WriteRef<'_>) {
        self.written_bytes += write.bytes() as u64 + HELD_WRITE_BYTES;
    }

    pub(crate) fn oldest_ts(&self) -> Timestamp {
        self.oldest_ts
    }

    pub(crate) fn released_ts(&self) -> Timestamp {
        self.released_ts
    }

    /// Takes in the oldest reader, and the writes since the last update.
    pub(crate) fn update(&mut self, oldest_ts: Timestamp, memtable: &Memtable, budget_bytes: u64) {
        self.oldest_ts = oldest_ts;
        // A delete holds the value that it replaces, however small it is itself.
        let replaced_bytes = memtable.replaced_bytes().saturating_sub(self.updated_bytes.0);
        self.written_bytes = self.written_bytes.max(self.updated_bytes.1 + replaced_bytes);
        self.updated_bytes = (memtable.replaced_bytes(), self.written_bytes);
        let sampled_bytes = self.samples.back().map_or(self.free_bytes, |(_, bytes)| *bytes);
        if self.written_bytes - sampled_bytes > budget_bytes / SAMPLE_PART {
            self.samples.push_back((memtable.last_ts(), self.written_bytes));
        }
        let free_ts = oldest_ts.max(self.released_ts);
        while let Some((_, bytes)) = self.samples.pop_front_if(|(ts, _)| *ts <= free_ts) {
            self.free_bytes = bytes;
        }
    }

    /// Returns the memory that readers hold. Writes above `recent_ts` stay in memory anyway.
    pub(crate) fn held_bytes(&self, recent_ts: Timestamp) -> u64 {
        let held = self.samples.partition_point(|(ts, _)| *ts <= recent_ts);
        held.checked_sub(1).map_or(0, |last| self.samples[last].1 - self.free_bytes)
    }

    /// Begins to wait for the readers of imported data.
    pub(crate) fn await_renewals(&mut self) {
        self.renewals = Renewals::Awaited;
    }

    /// Returns false until `recent_ts` has risen by [`RENEWAL_US`] since an import.
    pub(crate) fn are_known(&mut self, recent_ts: Timestamp) -> bool {
        let until_ts = match self.renewals {
            Renewals::Complete => return true,
            Renewals::Awaited => recent_ts.saturating_add_us(RENEWAL_US),
            Renewals::AwaitedUntil(until_ts) => until_ts,
        };
        let are_known = until_ts <= recent_ts;
        self.renewals =
            if are_known { Renewals::Complete } else { Renewals::AwaitedUntil(until_ts) };
        are_known
    }

    /// Returns true from an import until [`Readers::are_known`] has returned true.
    pub(crate) fn are_awaited(&self) -> bool {
        !matches!(self.renewals, Renewals::Complete)
    }

    /// Returns true if the GC watermark may have passed a reader.
    pub(crate) fn are_passed(&self) -> bool {
        self.oldest_ts < self.released_ts
    }

    /// Lets the GC watermark rise to a timestamp.
    pub(crate) fn release(&mut self, ts: Timestamp) {
        self.released_ts = self.released_ts.max(ts);
    }
}

/// The progress of a history that is being filled from the memtable.
#[derive(Debug)]
pub(crate) struct Spill {
    /// The number of the next key of step 1. `None` in step 2.
    next_key: Option<u64>,
    /// The position of step 2.
    cursor: WriteCursor,
    /// Work that is due because of later writes, in bytes that are copied.
    due_bytes: usize,
}

impl Spill {
    /// Begins to fill `log` from the GC watermark on.
    pub(super) fn begin(memtable: &Memtable, log: &mut WriteLog, config: &EngineConfig) -> Self {
        if !config.planted.is(StorageFault::SpillWithoutSpans) {
            memtable.spans_at_watermark().for_each(|(ts, it)| log.add(WriteRef::span(ts, it)));
        }
        log.end_transaction(config);
        let next_key = (!config.planted.is(StorageFault::SpillWithoutChanges)).then_some(0);
        Self { next_key, cursor: WriteCursor::at_watermark(memtable), due_bytes: 0 }
    }

    /// Returns true if the spill is going to copy a new write.
    pub(super) fn takes_over(&mut self, write: WriteRef<'_>) -> bool {
        self.due_bytes += CATCH_UP_FACTOR * (write.bytes() + COPIED_WRITE_BYTES);
        !self.cursor.has_passed(write)
    }

    /// Does the work that is due, and about as much as copying `bytes` more. Returns true at the
    /// end.
    pub(super) fn advance(
        &mut self,
        memtable: &Memtable,
        log: &mut WriteLog,
        bytes: usize,
        config: &EngineConfig,
    ) -> bool {
        let (max_bytes, mut cost) = (bytes + mem::take(&mut self.due_bytes), 0);
        let mut copy = |write: WriteRef<'_>| {
            log.add(write);
            log.end_transaction(config);
            write.bytes() + COPIED_WRITE_BYTES
        };
        while let Some(number) = self.next_key {
            if cost >= max_bytes {
                return false;
            }
            // A read from a later base skips the segment with the range tombstones.
            cost += match memtable.visible_change_at_watermark(number) {
                Some((key, version)) => copy(WriteRef::key(version.ts, key, version.value)),
                None => PASSED_KEY_BYTES,
            };
            self.next_key = Some(number + 1).filter(|next| *next < memtable.key_numbers());
        }
        self.cursor.advance(memtable, Timestamp::MAX, max_bytes.saturating_sub(cost), copy)
    }
}

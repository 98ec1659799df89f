//! The tables of a shard and its memory for rows.

use std::fmt;

use palisade_wire::{self as wire, Durations, RangeId};
use serde::{Deserialize, Serialize};

/// The storage of one shard. Counters start at zero when the shard starts.
///
/// # Examples
///
/// ```
/// use palisade_client::StorageStatus;
///
/// let status = StorageStatus { flushed_bytes: 10, table_written_bytes: 31, ..Default::default() };
/// assert_eq!((status.write_amplification(), status.hit_ratio()), (Some(3.1), None));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageStatus {
    /// Bytes of all keys and their newest values, with what a row takes beside them.
    pub data_bytes: u64,
    /// Number of tables, obsolete ones included.
    pub tables: u64,
    /// Bytes of the file that hold them.
    pub table_bytes: u64,
    /// Bytes that the file can have: by its limit, or fewer if the disk is full.
    pub table_limit_bytes: u64,
    /// The most sorted runs that may have the row of a key. A read looks at a filter of each.
    pub runs: u64,
    /// Bytes that checkpoints and merges will write to tables for the changes so far, about.
    pub debt_bytes: u64,
    /// Bytes of changed rows that have gone to tables, those of received snapshots included.
    pub flushed_bytes: u64,
    /// Bytes written to tables.
    pub table_written_bytes: u64,
    /// Parts of tables that were read.
    pub table_reads: u64,
    /// Reads that a replica has answered or begun, in a turn.
    pub reads: u64,
    /// Those of them that waited for tables.
    pub cold_reads: u64,
    /// Memory that rows, entries, indexes and cached blocks take, in bytes, about.
    pub memory_bytes: u64,
    /// The part of it that indexes take, with their filters.
    pub index_bytes: u64,
    /// The part of it that cached blocks take.
    pub block_cache_bytes: u64,
    /// Blocks that reads of keys have found in that cache.
    pub block_cache_hits: u64,
    /// Above this much memory, rows and indexes are evicted.
    pub memory_limit_bytes: u64,
    /// How long the turns took that wrote to tables or a checkpoint, with their other work.
    pub turns: Durations,
    /// The longest of them, in microseconds.
    pub longest_turn_us: u64,
    /// Bytes of the file that the history of earlier versions needs. The present rows may need some
    /// of them too.
    pub history_bytes: u64,
    /// How far the histories of all replicas reach back, in microseconds: at most the retention.
    pub history_us: u64,
    /// Times that a history lost versions within the retention: the file was almost full, or a
    /// snapshot arrived without one.
    pub shortened_histories: u64,
    /// Tables that were compared with their checksums.
    pub scrubbed_tables: u64,
    /// Damaged tables that were found.
    pub damaged_tables: u64,
    /// Ranges some of whose rows can't be read here. The data of another replica replaces them.
    pub damaged_ranges: Vec<RangeId>,
    /// True if the log and the tables are encrypted.
    pub is_encrypted: bool,
}

impl StorageStatus {
    /// Returns the bytes written to tables for each byte of changed rows, or `None` before the
    /// first flush. The log is not counted.
    pub fn write_amplification(&self) -> Option<f64> {
        ratio(self.table_written_bytes, self.flushed_bytes)
    }

    /// Returns the share of reads that found their rows in memory, or `None` before the first read.
    pub fn hit_ratio(&self) -> Option<f64> {
        ratio(self.reads.saturating_sub(self.cold_reads), self.reads)
    }

    pub(super) fn of(status: wire::StorageStatus) -> Self {
        let wire::StorageStatus {
            data_bytes,
            tables,
            table_bytes,
            table_limit_bytes,
            runs,
            debt_bytes,
            flushed_bytes,
            table_written_bytes,
            table_reads,
            reads,
            cold_reads,
            memory_bytes,
            index_bytes,
            block_cache_bytes,
            block_cache_hits,
            memory_limit_bytes,
            turns,
            longest_turn_us,
            history_bytes,
            history_us,
            shortened_histories,
            scrubbed_tables,
            damaged_tables,
            damaged_ranges,
            is_encrypted,
        } = status;
        Self {
            data_bytes,
            tables,
            table_bytes,
            table_limit_bytes,
            runs,
            debt_bytes,
            flushed_bytes,
            table_written_bytes,
            table_reads,
            reads,
            cold_reads,
            memory_bytes,
            index_bytes,
            block_cache_bytes,
            block_cache_hits,
            memory_limit_bytes,
            turns,
            longest_turn_us,
            history_bytes,
            history_us,
            shortened_histories,
            scrubbed_tables,
            damaged_tables,
            damaged_ranges,
            is_encrypted,
        }
    }
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

impl fmt::Display for StorageStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tables, runs, .. } = self;
        let [data, used, limit, debt] =
            [self.data_bytes, self.table_bytes, self.table_limit_bytes, self.debt_bytes].map(mib);
        write!(f, "{data} MiB of data; {tables} tables take {used} of {limit} MiB")?;
        if self.is_encrypted {
            write!(f, ", encrypted")?;
        }
        write!(f, "; up to {runs} runs; {debt} MiB of debt")?;
        if self.history_us > 0 {
            let (seconds, used) = (self.history_us / 1_000_000, mib(self.history_bytes));
            write!(f, "; {seconds} s of history in {used} MiB")?;
        }
        if let Some(amplification) = self.write_amplification() {
            write!(f, "; write amplification {amplification:.1}")?;
        }
        write!(
            f,
            "; {} of {} MiB of memory",
            mib(self.memory_bytes),
            mib(self.memory_limit_bytes)
        )?;
        if let Some(ratio) = self.hit_ratio() {
            write!(f, "; {:.1}% of reads from memory", 100.0 * ratio)?;
        }
        if let Some(median_us) = self.turns.quantile_us(500) {
            let longest_us = self.longest_turn_us;
            write!(f, "; turns that write: half below {median_us} µs, longest {longest_us} µs")?;
        }
        Ok(())
    }
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}

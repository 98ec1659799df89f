//! Reads that need no turn, for drivers whose callers share the shard.

use palisade_clock::{Now, Timestamp};
use palisade_replication::Context;
use palisade_storage::{ColdSpan, FetchedRows};
use palisade_wire::{Operation, RangeId, ScanRequest};

use super::Shard;
use crate::{
    cold_read::{ColdRow, ReadNow},
    replica::Replica,
};

impl Shard {
    /// Reads the latest value of a key, or its value at a timestamp, without a turn. Returns `None`
    /// if the read may have to wait, or may fail: it must then be a request. The answer is as
    /// consistent as that to a request. If the row must be read from an SSTable, the caller does
    /// that.
    pub fn get_now(
        &self,
        range: RangeId,
        key: &[u8],
        at_ts: Option<Timestamp>,
        now: Now,
    ) -> Option<ReadNow<ColdRow>> {
        let (replica, cx) = self.serving_now(range, at_ts, now)?;
        replica.get_now(key, at_ts, cx, now)
    }

    /// Reads a page of a scan at a timestamp, under the same conditions. After the caller has read
    /// rows from SSTables, it tries again with these `rows`, until there is a page.
    pub fn page_now(
        &self,
        scan: &ScanRequest,
        at_ts: Timestamp,
        rows: &FetchedRows,
        now: Now,
    ) -> Option<ReadNow<ColdSpan>> {
        let (replica, cx) = self.serving_now(scan.range, Some(at_ts), now)?;
        replica.page_now(scan, at_ts, rows, cx, now)
    }

    /// Prepares the leader of a range for reads without a turn, as its first write would. Returns
    /// false if the range is not led here yet.
    pub fn prepare_reads_now(&mut self, range: RangeId, now: Now) -> bool {
        self.is_leased(range, now)
            && self.with_replica(range, now, Replica::prepare_reads_now) == Some(true)
    }

    /// Counts so many `reads` without a turn as load. `drawn` is a random one of them.
    pub fn count_reads_now(&mut self, drawn: &Operation, reads: u64) {
        self.meter.count_reads(drawn, reads);
    }

    /// Returns true if there is memory for more rows.
    pub fn has_memory_left(&self) -> bool {
        self.maintenance.memory_left_bytes() > 0
    }

    /// Keeps rows of a range in memory that were read from SSTables without a turn.
    pub fn keep(&mut self, range: RangeId, rows: &FetchedRows) {
        self.maintenance.keep(range, rows, &mut self.replicas, &self.disk);
    }

    fn serving_now(
        &self,
        range: RangeId,
        at_ts: Option<Timestamp>,
        now: Now,
    ) -> Option<(&Replica, Context<'_>)> {
        if !self.cluster.is_admitted() || self.requests.drain().rejects() || self.is_fenced(now) {
            return None;
        }
        if at_ts.is_some_and(|at_ts| !self.requests.is_covered(at_ts)) {
            return None;
        }
        let cx = Context { now_us: now.monotonic_us, peers: self.cluster.peers() };
        Some((self.replicas.get(range)?, cx))
    }
}

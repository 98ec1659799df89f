//! A log in memory with a limit.

use palisade_shard::{LogSpace, Replayed, ShardLog};
use palisade_wal::{FileSize, LengthRule, MemoryLog, Position, Record, Retained, WalError};

pub(crate) struct BoundedLog {
    log: MemoryLog,
    segment_bytes: u64,
    limit_bytes: u64,
    appends: u64,
    /// The size of its files: the most that it has needed since it has shrunk.
    file_bytes: u64,
    pub(crate) reserved_bytes: u64,
    /// What the log can have: its limit, or what it had when the disk became full.
    pub(crate) capacity_bytes: u64,
    /// Where its files end, while the next one takes long to create.
    pub(crate) files_end: Option<Position>,
}

impl BoundedLog {
    pub(crate) fn new(segment_bytes: u64, limit_bytes: u64) -> Self {
        Self {
            log: MemoryLog::new(1, segment_bytes),
            segment_bytes,
            limit_bytes,
            appends: 0,
            file_bytes: 0,
            reserved_bytes: 0,
            capacity_bytes: limit_bytes,
            files_end: None,
        }
    }

    /// Returns the log as a restart finds it.
    pub(crate) fn restarted(&self, replayed: &mut Replayed) -> Self {
        let (remains, visit) =
            (self.log.remains().clone(), &mut |record: Record<'_>| replayed.visit(record));
        let log = MemoryLog::recover(1, self.segment_bytes, remains, false, visit).unwrap();
        Self { log, appends: 0, reserved_bytes: 0, files_end: None, ..*self }
    }

    /// Sets the limit. As in a real log, one segment of it is never filled.
    pub(crate) fn set_limit(&mut self, limit_bytes: u64) {
        (self.limit_bytes, self.capacity_bytes) = (limit_bytes, limit_bytes - self.segment_bytes);
    }
}

impl ShardLog for BoundedLog {
    type Plan = (Position, u64);

    fn append(&mut self, record: &Record<'_>) -> Result<(), WalError> {
        if self.space().left_bytes < record.payload.len() as u64 + 64 {
            return Err(WalError::Full { limit_bytes: self.limit_bytes });
        }
        self.log.append(record);
        self.appends += 1;
        Ok(())
    }

    fn space(&self) -> LogSpace {
        let (first, end) = (self.log.first(), self.log.end());
        let left_bytes = self.capacity_bytes.saturating_sub(end - first);
        let Self { limit_bytes, segment_bytes, .. } = *self;
        LogSpace { first, active: self.log.base(), end, left_bytes, limit_bytes, segment_bytes }
    }

    fn allocated_bytes(&self) -> Option<u64> {
        Some(self.files_end?.saturating_sub(self.log.end()))
    }

    fn sync_plan(&self) -> Option<(Position, u64)> {
        (self.log.end() > self.log.durable()).then_some((self.log.end(), self.appends))
    }

    fn synced(&mut self, plan: &(Position, u64)) -> u64 {
        self.log.synced(plan.0);
        plan.1
    }

    fn prepare(&mut self) -> Result<(), WalError> {
        let live_bytes = self.log.live_segments() as u64 * self.segment_bytes;
        let spare_bytes = self.reserved_bytes.next_multiple_of(self.segment_bytes);
        self.file_bytes = self.file_bytes.max(live_bytes + spare_bytes);
        Ok(())
    }

    fn reserve(&mut self, bytes: u64) {
        self.reserved_bytes = bytes;
    }

    fn shrink(&mut self, kept_bytes: u64) {
        self.file_bytes = self.file_bytes.min(kept_bytes.next_multiple_of(self.segment_bytes));
        self.prepare().unwrap();
    }

    fn size(&self) -> FileSize {
        FileSize { bytes: self.file_bytes, is_shrinking: false }
    }

    fn raise_limit(&mut self, bytes: u64) {
        if bytes > self.limit_bytes {
            self.limit_bytes = bytes.next_multiple_of(self.segment_bytes);
            self.capacity_bytes = self.capacity_bytes.max(self.limit_bytes - self.segment_bytes);
        }
    }

    fn allow_appends(&mut self, bytes: u64) {
        let is_disk_full = self.capacity_bytes + self.segment_bytes < self.limit_bytes;
        if !is_disk_full {
            self.capacity_bytes =
                self.capacity_bytes.max(self.log.end() - self.log.first() + bytes);
        }
    }

    fn is_long(&self, state_bytes: u64) -> bool {
        let capacity_segments = self.capacity_bytes / self.segment_bytes;
        let rule = LengthRule { segment_bytes: self.segment_bytes, capacity_segments };
        rule.is_long(self.log.live_segments(), state_bytes)
    }

    fn retained(&self, applied: impl Fn(u32) -> u64) -> impl Iterator<Item = Retained> {
        self.log.retained(applied)
    }
}

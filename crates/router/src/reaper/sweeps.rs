//! Paces the search for stale attachments, which a lease collects while its keys come and go.
//!
//! A pass over all attachments begins after a number of new ones, or after some minutes. It goes on
//! at once after a batch that was mostly stale, and otherwise reads one batch a second.

use palisade_clock::Timestamp;
use palisade_wire::{Prefix, RecordKey};

use super::calls::BATCH_KEYS;
use crate::calls::ScanSpan;

/// New attachments after which a pass begins.
const PASS_ATTACHMENTS: usize = 1_024;

/// Time after which a pass begins, and between two batches, in microseconds.
const PASS_US: u64 = 600_000_000;
const BATCH_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct Sweeps {
    /// The attachments that the present pass has not reached.
    rest: Option<ScanSpan>,
    is_running: bool,
    /// When the next batch or pass is due. `None` before the first call of `next_batch`.
    due_ts: Option<Timestamp>,
    /// Attachments since the last pass began.
    attachments: usize,
}

impl Sweeps {
    pub(super) fn count_attachment(&mut self) {
        self.attachments = self.attachments.saturating_add(1);
    }

    /// Returns the span at whose beginning a batch is to be swept now.
    pub(super) fn next_batch(&mut self, now_ts: Timestamp) -> Option<ScanSpan> {
        let is_due = *self.due_ts.get_or_insert(now_ts.saturating_add_us(PASS_US)) <= now_ts;
        let has_many = self.rest.is_none() && self.attachments >= PASS_ATTACHMENTS;
        if self.is_running || !(is_due || has_many) {
            return None;
        }
        self.is_running = true;
        Some(self.rest.take().unwrap_or_else(|| {
            self.attachments = 0;
            ScanSpan::over(Prefix(RecordKey::ATTACHMENTS))
        }))
    }

    /// Records the end of a batch, which has deleted some attachments.
    pub(super) fn swept(&mut self, rest: Option<ScanSpan>, deleted: usize, now_ts: Timestamp) {
        let pause_us = match rest {
            None => PASS_US,
            Some(_) if deleted >= BATCH_KEYS / 2 => 0,
            Some(_) => BATCH_US,
        };
        (self.rest, self.is_running) = (rest, false);
        self.due_ts = Some(now_ts.saturating_add_us(pause_us));
    }
}

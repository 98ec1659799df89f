//! Logs the problems of a shard once, or at a bounded rate.

use std::cell::Cell;

use palisade_shard::{RefusalCause, SLOW_US, Shard, SlowRequest, WrongSize};
use palisade_wal::WalError;
use palisade_wire::PeerAddress;

/// Time between two warnings of a disk that stays full, in microseconds.
const REPEAT_FAILURE_US: u64 = 60_000_000;

/// What a shard has logged.
pub(crate) struct Warnings {
    at: PeerAddress,
    reported_refusal: Cell<bool>,
    reported_removal: Cell<bool>,
    reported_other_shape: Cell<bool>,
    reported_size: Cell<Option<WrongSize>>,
    /// When a failure to prepare a segment is logged again, on the monotonic clock.
    report_failure_us: Cell<u64>,
    /// When a slow request was last reported, and how many were not since.
    reported_slow: Cell<(u64, u64)>,
}

impl Warnings {
    pub(crate) fn new(at: PeerAddress) -> Self {
        Self {
            at,
            reported_refusal: Cell::new(false),
            reported_removal: Cell::new(false),
            reported_other_shape: Cell::new(false),
            reported_size: Cell::new(None),
            report_failure_us: Cell::new(0),
            reported_slow: Cell::new((0, 0)),
        }
    }

    /// Logs why the shard is refused. Returns true the first time.
    pub(crate) fn refusal(&self, cause: RefusalCause) -> bool {
        let is_new = !self.reported_refusal.replace(true);
        if is_new {
            tracing::error!("{}: {cause}", self.at);
        }
        is_new
    }

    /// Logs the removal of the node. Returns true the first time.
    pub(crate) fn removal(&self) -> bool {
        let is_new = !self.reported_removal.replace(true);
        if is_new {
            tracing::warn!("{}: this node was removed from the cluster, shutting down", self.at);
        }
        is_new
    }

    /// Logs that the node does not fit its descriptor or a peer.
    pub(crate) fn check_shape(&self, shard: &Shard) {
        if self.at.shard.0 == 0
            && self.reported_size.replace(shard.wrong_size()) != shard.wrong_size()
            && let Some(error) = shard.wrong_size()
        {
            tracing::error!("{}: {error}", self.at);
        }
        if let Some(peer) = shard.peer_of_other_shape()
            && !self.reported_other_shape.replace(true)
        {
            tracing::error!(
                "{}: {peer} was started with other node numbers, shards, first ranges, replicas or \
                 mode than this node, or one of both has created a cluster of its own with a newer \
                 program: the two ignore each other. Compare their configurations. Empty the data \
                 directory of a node that has never taken part, and start it while the others run",
                self.at
            );
        }
    }

    /// Logs why no segment of the log was prepared.
    pub(crate) fn failed_preparation(&self, error: &WalError, now_us: u64) {
        if now_us >= self.report_failure_us.get() {
            self.report_failure_us.set(now_us + REPEAT_FAILURE_US);
            tracing::warn!("{}: {error}; writes are refused before the log is full", self.at);
        }
    }

    /// Logs requests that took long, at most one a second.
    pub(crate) fn slow_requests(&self, slow: &[SlowRequest], now_us: impl FnOnce() -> u64) {
        let Some(request) = slow.first() else { return };
        let (reported_us, others) = self.reported_slow.get();
        let now_us = now_us();
        if now_us < reported_us + SLOW_US {
            return self.reported_slow.set((reported_us, others + slow.len() as u64));
        }
        self.reported_slow.set((now_us, 0));
        let others = others + slow.len() as u64 - 1;
        let what = match *request {
            SlowRequest::Commit { range, ordered_after_us, done_after_us } => format!(
                "a commit in {range} took {} ms: {} ms in the queue, for locks and for room in the log, \
                 {} ms to replicate",
                done_after_us / 1_000,
                ordered_after_us / 1_000,
                done_after_us.saturating_sub(ordered_after_us) / 1_000
            ),
            SlowRequest::Read { range, done_after_us } => {
                format!("a read in {range} took {} ms", done_after_us / 1_000)
            }
            SlowRequest::Rejected { rejection, done_after_us } => {
                format!("a request was rejected after {} ms: {rejection}", done_after_us / 1_000)
            }
        };
        let at = self.at;
        tracing::warn!("{at}: {what}; {others} more slow requests since the last report");
    }
}

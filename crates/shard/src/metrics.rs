//! What a shard counts for its operators: how long each stage of a request takes, and what it
//! rejects.
//!
//! ```text
//! request ── queue ── lock wait ── replicate ── commit wait ── reply     a commit
//!         ── queue ── read ────────────────────────────────── reply     a read
//! ```

use std::collections::BTreeMap;

use palisade_wire::{
    Durations, ExecutorStatus, Lapse, Outcome, RangeId, Rejection, Response, Stage,
};

use crate::protocol::messages::PeerBody;

const STAGES: [Stage; 6] = [
    Stage::Queue,
    Stage::LockWait,
    Stage::LogSync,
    Stage::Replicate,
    Stage::Read,
    Stage::CommitWait,
];

/// The shortest time between two reports of messages that no correct peer sends, in microseconds.
const INVALID_US: u64 = 1_000_000;

/// A request that takes this long is logged, in microseconds. At most one is logged in this time.
pub const SLOW_US: u64 = 1_000_000;

/// Slow requests that are reported for one turn, at most.
const MAX_SLOW: usize = 8;

/// The time for which rejections are counted before a storm is reported, in microseconds.
const STORM_US: u64 = 10_000_000;

/// Rejections in that time that are a storm.
const STORM_REJECTIONS: u64 = 10_000;

/// A request that took long, and where its time went. Times are in microseconds from the first turn
/// that found the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowRequest {
    /// A commit that was applied.
    Commit {
        /// The range.
        range: RangeId,
        /// Until it was proposed: the queue, locks, and room in the log.
        ordered_after_us: u64,
        /// Until it was applied.
        done_after_us: u64,
    },
    /// A read that was answered.
    Read {
        /// The range.
        range: RangeId,
        /// Until it was answered.
        done_after_us: u64,
    },
    /// A request that was rejected.
    Rejected {
        /// The reason.
        rejection: Rejection,
        /// Until it was rejected.
        done_after_us: u64,
    },
}

impl SlowRequest {
    fn done_after_us(&self) -> u64 {
        match self {
            Self::Commit { done_after_us, .. }
            | Self::Read { done_after_us, .. }
            | Self::Rejected { done_after_us, .. } => *done_after_us,
        }
    }
}

/// Many rejections in a short time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectionStorm {
    /// How many there were.
    pub rejections: u64,
    /// In which time, in microseconds.
    pub during_us: u64,
    /// The most frequent reason among them.
    pub reason: &'static str,
}

/// The counters of a shard since its start.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    /// By the number of the [`Stage`].
    stages: [Durations; STAGES.len()],
    /// Requests of clients.
    pub(crate) requests: u64,
    pub(crate) executor: ExecutorStatus,
    pub(crate) node_lapses: Vec<Lapse>,
    /// Why the log could not grow.
    pub(crate) log_failure: Option<String>,
    /// Commands applied.
    pub(crate) applied: u64,
    /// The units of work that applying them has taken.
    pub(crate) applied_work: u64,
    /// The units of work for the snapshots and the catch-up streams that replicas have sent.
    pub(crate) copy_work: u64,
    /// Keys and values of the chunks that were installed, in bytes.
    pub(crate) installed_bytes: u64,
    /// Reads that replicas have accepted, and those of them that waited for tables.
    pub(crate) reads: u64,
    pub(crate) cold_reads: u64,
    /// Turns that wrote to tables or a checkpoint.
    pub(crate) storage_turns: Durations,
    pub(crate) longest_storage_turn_us: u64,
    /// States of ranges that were read to compare them with those of other replicas.
    pub(crate) compared_states: u64,
    /// Tables that were found damaged.
    pub(crate) damaged_tables: u64,
    /// Transactions over several ranges that were coordinated here and committed.
    pub(crate) transactions_committed: u64,
    /// Those that were aborted.
    pub(crate) transactions_aborted: u64,
    /// Messages that were ignored because no correct peer sends them.
    pub(crate) invalid_messages: u64,
    /// Messages sent to other nodes, without heartbeats.
    pub(crate) messages_sent: u64,
    /// When the last invalid message was reported, on the monotonic clock.
    invalid_reported_us: Option<u64>,
    rejections: Rejections,
    /// Slow requests that no driver has taken yet.
    slow: Vec<SlowRequest>,
}

/// Counts rejected requests, and finds storms of them.
#[derive(Debug, Default)]
struct Rejections {
    /// Rejected requests, by the name of the reason.
    total: BTreeMap<&'static str, u64>,
    /// The same since `recent_us` on the monotonic clock.
    recent: BTreeMap<&'static str, u64>,
    recent_us: u64,
}

impl Rejections {
    fn count(&mut self, rejection: Rejection) {
        *self.total.entry(rejection.name()).or_default() += 1;
        *self.recent.entry(rejection.name()).or_default() += 1;
    }

    fn take_storm(&mut self, now_us: u64) -> Option<RejectionStorm> {
        let during_us = now_us.saturating_sub(self.recent_us);
        if during_us < STORM_US {
            return None;
        }
        self.recent_us = now_us;
        let recent = std::mem::take(&mut self.recent);
        let rejections = recent.values().sum();
        let (reason, _) = recent.into_iter().max_by_key(|(_, count)| *count)?;
        (rejections >= STORM_REJECTIONS).then_some(RejectionStorm { rejections, during_us, reason })
    }
}

impl Metrics {
    /// Counts the messages of a turn, without heartbeats.
    pub(crate) fn count_sent<'a>(&mut self, bodies: impl Iterator<Item = &'a PeerBody>) {
        self.messages_sent +=
            bodies.filter(|body| !matches!(body, PeerBody::Hello(_))).count() as u64;
    }

    /// Counts a turn that wrote to SSTables or a checkpoint.
    pub(crate) fn record_storage_turn(&mut self, duration_us: u64) {
        self.storage_turns.record(duration_us);
        self.longest_storage_turn_us = self.longest_storage_turn_us.max(duration_us);
    }

    /// Counts the rejections among replies. Returns a storm at its end, or every ten seconds of it.
    pub(crate) fn count_rejections<'a>(
        &mut self,
        replies: impl Iterator<Item = &'a Response>,
        now_us: u64,
    ) -> Option<RejectionStorm> {
        replies.for_each(|response| self.count_rejection(response));
        self.rejections.take_storm(now_us)
    }

    /// Counts a response if it is a rejection.
    pub(crate) fn count_rejection(&mut self, response: &Response) {
        if let Outcome::Rejected(rejection) = response.outcome {
            self.rejections.count(rejection);
        }
    }

    /// Counts a message that no correct peer sends. Returns true if it is to be reported.
    pub(crate) fn count_invalid(&mut self, now_us: u64) -> bool {
        self.invalid_messages += 1;
        let is_due = self.invalid_reported_us.is_none_or(|us| us + INVALID_US <= now_us);
        if is_due {
            self.invalid_reported_us = Some(now_us);
        }
        is_due
    }

    /// Returns how long each stage took.
    pub(crate) fn stages(&self) -> BTreeMap<Stage, Durations> {
        STAGES.into_iter().map(|stage| (stage, self.stages[stage as usize].clone())).collect()
    }

    /// Returns the durations of a stage, to add one.
    #[inline]
    pub(crate) fn stage(&mut self, stage: Stage) -> &mut Durations {
        &mut self.stages[stage as usize]
    }

    /// Returns the number of rejected requests, by the name of the reason.
    pub(crate) fn rejections(&self) -> BTreeMap<String, u64> {
        self.rejections.total.iter().map(|(reason, count)| ((*reason).to_owned(), *count)).collect()
    }

    /// Records a request that is done, if it was slow.
    pub(crate) fn done(&mut self, request: SlowRequest) {
        if request.done_after_us() >= SLOW_US && self.slow.len() < MAX_SLOW {
            self.slow.push(request);
        }
    }

    /// Takes the slow requests that are not reported yet, if there are any.
    pub(crate) fn take_slow(&mut self) -> Option<Vec<SlowRequest>> {
        (!self.slow.is_empty()).then(|| std::mem::take(&mut self.slow))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_rejections_are_a_storm() {
        let mut metrics = Metrics::default();
        let rejected =
            Response { request_id: 1, outcome: Outcome::Rejected(Rejection::Overloaded) };
        let mut storms = Vec::new();
        // 1,000 rejections each second for 20 seconds, then one each second.
        for second in 1..=40 {
            let count = if second <= 20 { 1_000 } else { 1 };
            let replies = std::iter::repeat_n(&rejected, count);
            storms.extend(metrics.count_rejections(replies, second * 1_000_000));
        }
        let storm =
            RejectionStorm { rejections: 10_000, during_us: STORM_US, reason: "overloaded" };
        assert_eq!(storms, [storm, storm]);
        assert_eq!(metrics.rejections()["overloaded"], 20_020);
        let locked = Response { request_id: 1, outcome: Outcome::Rejected(Rejection::Locked) };
        let later = metrics.count_rejections(std::iter::repeat_n(&locked, 10_000), 50_000_000);
        assert_eq!(later, Some(RejectionStorm { reason: "locked", ..storm }));
    }
}

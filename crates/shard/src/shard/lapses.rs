//! The duties that a shard does not keep up, for its status.

use palisade_wal::WalError;
use palisade_wire::{Duty, Lapse, Outcome, Rejection};

use super::Shard;
use crate::room::log_room::Growth;

/// A range that has applied nothing for this long has stalled, in microseconds. That is the default
/// time limit of a call.
const STALL_US: u64 = 10_000_000;

/// A transaction that has been prepared for this long is stuck, in microseconds.
const IN_DOUBT_US: u64 = 30_000_000;

/// A move that has waited for a change feed for this long needs an operator, in microseconds. The
/// position of a running reader reaches each range within a minute.
const DELAYED_MOVE_US: u64 = 90_000_000;

impl Shard {
    /// Sets the lapses of the node that [`Shard::status`] reports. It has no other effect.
    pub fn set_node_lapses(&mut self, lapses: Vec<Lapse>) {
        self.metrics.node_lapses = lapses;
    }

    /// Records the result of preparing the log. A failure is kept until values have room again.
    pub(crate) fn record_log_failure(&mut self, failure: Option<&WalError>) {
        if failure.is_some() || self.throttle.intake().growth == Growth::Accepted {
            self.metrics.log_failure = failure.map(ToString::to_string);
            self.throttle.set_lacks_resources(failure.is_some_and(WalError::is_out_of_resources));
        }
    }

    /// Replaces the refusals for a full log, if it only lacks a resource of the process.
    #[inline]
    pub(super) fn name_lacking_resources(&mut self) {
        if self.throttle.lacks_resources() {
            let outcomes =
                self.effects.replies.iter_mut().map(|(_, response)| &mut response.outcome);
            let refusals = outcomes.filter(|it| **it == Outcome::Rejected(Rejection::LogFull));
            refusals.for_each(|it| *it = Outcome::Rejected(Rejection::OutOfResources));
        }
    }

    /// Returns the lapses of this shard, and those that its driver has set.
    pub(super) fn lapses(&self, oldest_prepared_us: u64, now_us: u64) -> Vec<Lapse> {
        let stalls =
            self.replicas.iter().filter_map(|(range, it)| Some((it.stalled_since_us()?, range)));
        let stall = stalls.min().map(|(since_us, range)| (now_us.saturating_sub(since_us), range));
        let stall = stall.filter(|(stall_us, _)| *stall_us >= STALL_US).map(|(stall_us, range)| {
            Duty::Commits
                .lapse(format!("{range} has committed nothing for {} s", stall_us / 1_000_000))
        });
        let in_doubt = (oldest_prepared_us >= IN_DOUBT_US).then(|| {
            let age_s = oldest_prepared_us / 1_000_000;
            Duty::Transactions.lapse(format!("a transaction has been undecided for {age_s} s"))
        });
        let refusal = match (self.throttle.intake().growth, &self.metrics.log_failure) {
            (Growth::Accepted, _) => None,
            (Growth::Refused, _) => Some("its data has reached its limit, or fills the disk"),
            (Growth::Later | Growth::OutOfResources, failure) => {
                Some(failure.as_deref().unwrap_or("its log is full"))
            }
        };
        let refusal = refusal.map(|cause| Duty::Writes.lapse(format!("takes no values: {cause}")));
        let delayed = self.replicas.iter().find(|(_, replica)| {
            replica.move_delayed_since_us().is_some_and(|us| us + DELAYED_MOVE_US <= now_us)
        });
        let delayed = delayed.map(|(range, _)| {
            Duty::ChangeFeeds.lapse(format!(
                "the move of {range} waits, because its new replicas lack changes that a feed has \
                 not read: let its reader catch up, or delete the feed"
            ))
        });
        let own = [stall, in_doubt, refusal, delayed].into_iter().flatten();
        own.chain(self.metrics.node_lapses.iter().cloned()).collect()
    }
}

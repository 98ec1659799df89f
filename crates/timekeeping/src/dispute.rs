//! A node whose estimate contradicts the timekeeper's finds out which of both clocks is wrong.
//!
//! Meanwhile it serves nothing, keeps its estimate, and accuses the timekeeper in its reports.
//!
//! | event | the wrong clock |
//! | --- | --- |
//! | the timekeeper withdraws its time, because most nodes accuse it | the timekeeper's |
//! | a third node contradicts the estimate too | this node's |
//! | neither happens in time | this node's, by assumption |

use palisade_wire::NodeId;

use crate::{estimate::Estimate, limits::MILLISECOND_NS};

/// The time in which all nodes poll the timekeeper, and it counts their accusations. Four round
/// trips are added to it.
const DECISION_NS: u64 = 500 * MILLISECOND_NS;

/// A contradiction up to this bound is kept within the estimate, in microseconds. Steering removes
/// it in 10 s.
const MAX_KEPT_BOUND_US: u64 = 5_000;

/// A contradiction between this node and the timekeeper that is not decided yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dispute {
    pub(crate) keeper: NodeId,
    /// The timekeeper's latest answer.
    pub(crate) claimed: Estimate,
    until_ns: u64,
}

impl Dispute {
    pub(crate) fn new(keeper: NodeId, claimed: Estimate, now_ns: u64, round_trip_us: u64) -> Self {
        Self { keeper, claimed, until_ns: now_ns + DECISION_NS + 4 * round_trip_us * 1_000 }
    }

    pub(crate) fn has_timed_out(&self, now_ns: u64) -> bool {
        now_ns >= self.until_ns
    }

    /// Returns the estimate with which a node continues after the timekeeper has withdrawn. One
    /// that drifts has pulled each node along until that noticed, so their estimates may lie apart.
    /// All of them reach its last answer.
    pub(crate) fn settle(&self, own: Estimate, now_ns: u64, max_offset_us: u64) -> Estimate {
        let both = own.widened_to(&self.claimed);
        let is_near =
            both.at(now_ns).interval().bound_us() <= MAX_KEPT_BOUND_US.min(max_offset_us / 2);
        if is_near { both } else { own }
    }
}

//! A node whose estimate contradicts the timekeeper's finds out which of both clocks is wrong.
//!
//! Meanwhile it serves nothing, keeps its estimate, and accuses the timekeeper in its reports.
//!
//! | event | the wrong clock |
//! | --- | --- |
//! | the timekeeper withdraws its time, because most nodes accuse it | the timekeeper's |
//! | it withdraws for another contradiction, and a third node contradicts it | the timekeeper's |
//! | another node takes its role, and a third node contradicts it | the timekeeper's |
//! | it answers with a new estimate, which agrees with this node's | the timekeeper's |
//! | a third node contradicts the estimate too | this node's |
//! | none of these happens in time | this node's, by assumption |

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
    claimed: Estimate,
    /// True once the timekeeper has withdrawn its time because of a single peer's. It does so
    /// without a lease, as after a long step of its oscillator.
    has_withdrawn: bool,
    /// True once another node is the timekeeper. The accused one then counts no accusations.
    is_deposed: bool,
    /// True once a third node has contradicted the timekeeper.
    is_seconded: bool,
    /// True once the timekeeper has replaced the disputed time by that of this node.
    is_corrected: bool,
    until_ns: u64,
}

impl Dispute {
    pub(crate) fn new(keeper: NodeId, claimed: Estimate, now_ns: u64, round_trip_us: u64) -> Self {
        let until_ns = now_ns + DECISION_NS + 4 * round_trip_us * 1_000;
        let [has_withdrawn, is_deposed, is_seconded, is_corrected] = [false; 4];
        Self { keeper, claimed, has_withdrawn, is_deposed, is_seconded, is_corrected, until_ns }
    }

    /// Takes in another answer of the timekeeper, and whether it overlaps the estimate.
    pub(crate) fn hear_keeper(&mut self, answered: Estimate, agrees: bool) {
        self.is_corrected = agrees && self.claimed.narrowed_by(&answered).is_none();
        self.claimed = answered;
    }

    /// Takes in that a peer offers no time, because that of `accused` has contradicted it.
    pub(crate) fn hear_accusation(&mut self, from: NodeId, accused: NodeId) {
        self.has_withdrawn |= from == self.keeper;
        self.is_seconded |= accused == self.keeper;
    }

    /// Takes in which node is the timekeeper of the latest term.
    pub(crate) fn hear_of_lease(&mut self, holder: NodeId) {
        self.is_deposed = holder != self.keeper;
    }

    /// Takes in a third node's answer that overlaps the estimate. A wide one overlaps both sides.
    pub(crate) fn hear_agreement(&mut self, answered: &Estimate) {
        self.is_seconded |= self.claimed.narrowed_by(answered).is_none();
    }

    pub(crate) fn is_keeper_wrong(&self) -> bool {
        (self.has_withdrawn || self.is_deposed) && self.is_seconded || self.is_corrected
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

#[cfg(test)]
mod tests {
    use palisade_replication::Planted;

    use super::*;
    use crate::estimate::Bounds;

    #[test]
    fn only_a_third_node_decides_against_a_timekeeper_that_accuses_a_peer() {
        let between = |earliest_ns, latest_ns| {
            Estimate::new(0, Bounds { earliest_ns, latest_ns }, Planted::default())
        };
        let mut dispute = Dispute::new(NodeId(0), between(10_000, 20_000), 0, 0);
        dispute.hear_accusation(NodeId(0), NodeId(2));
        dispute.hear_accusation(NodeId(2), NodeId(1));
        dispute.hear_agreement(&between(15_000, 90_000));
        assert!(!dispute.is_keeper_wrong());
        dispute.hear_agreement(&between(80_000, 90_000));
        assert!(dispute.is_keeper_wrong());
    }

    /// The next timekeeper may be this node, and have the broken clock.
    #[test]
    fn only_a_third_node_decides_against_a_deposed_timekeeper() {
        let claimed = Estimate::new(0, Bounds::exactly(10_000), Planted::default());
        let mut dispute = Dispute::new(NodeId(0), claimed, 0, 0);
        dispute.hear_of_lease(NodeId(1));
        assert!(!dispute.is_keeper_wrong());
        dispute.hear_accusation(NodeId(2), NodeId(0));
        assert!(dispute.is_keeper_wrong());
    }
}

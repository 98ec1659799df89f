//! A node whose clock has contradicted another one serves only after it has agreed for a while.

use palisade_wire::NodeId;

use crate::limits::SECOND_NS;

/// How long a clock must agree after a contradiction.
const AGREEMENT_NS: u64 = 2 * SECOND_NS;

/// A probation beyond this length shows a broken clock, and no single accident.
const LASTING_NS: u64 = 5 * SECOND_NS;

/// The time in which a node follows the cluster's time, and neither serves nor offers it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probation {
    since_ns: u64,
    until_ns: u64,
    /// The peer with the contradicting answer, or this timekeeper if most peers contradict it.
    pub(crate) accused: NodeId,
    /// True if several nodes have contradicted this one, so that they can serve without it.
    is_outvoted: bool,
}

impl Probation {
    /// Returns the probation after an answer of `peer`, which may extend an `earlier` one.
    pub(crate) fn after_answer(earlier: Option<Self>, peer: NodeId, now_ns: u64) -> Self {
        let (since_ns, until_ns) = earlier.map_or((now_ns, 0), |it| (it.since_ns, it.until_ns));
        let until_ns = until_ns.max(now_ns + AGREEMENT_NS);
        let is_outvoted = earlier.is_some_and(|it| it.is_outvoted);
        Self { since_ns, until_ns, accused: peer, is_outvoted }
    }

    /// Returns the probation of a node that the timekeeper and a third node contradict, or of a
    /// timekeeper that most peers contradict. It is shorter than a confirmation, because range 0
    /// may have no majority without that node.
    pub(crate) fn of_outvoted(keeper: NodeId, now_ns: u64) -> Self {
        Self { is_outvoted: true, ..Self::after_answer(None, keeper, now_ns) }
    }

    pub(crate) fn has_ended(&self, now_ns: u64) -> bool {
        now_ns >= self.until_ns
    }

    /// Returns true if the node should leave its ranges to others.
    pub(crate) fn leaves_ranges(&self) -> bool {
        self.is_outvoted || self.until_ns - self.since_ns > LASTING_NS
    }
}

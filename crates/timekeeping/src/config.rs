//! The settings of a node's clock.

use palisade_replication::Planted;
use palisade_wire::NodeId;

use crate::{era::TimeKind, limits::CEILING_LEAD_US};

/// The settings of a node's clock.
#[derive(Clone, Copy, Debug)]
pub struct TimeConfig {
    /// This node.
    pub node: NodeId,
    /// A random number that differs at each start.
    pub nonce: u64,
    /// The kind of the configured source. The cluster changes its kind once all nodes agree.
    pub wanted: TimeKind,
    /// True if this node is a founder of a cluster that began at version 19, and so on UTC.
    pub began_on_utc: bool,
    /// The largest error bound with which a node serves. It must be the same on all nodes.
    pub max_offset_us: u64,
    /// The round trip between the two most distant nodes.
    pub round_trip_us: u64,
    /// A rule that is broken on purpose.
    pub planted: Planted<TimeFault>,
}

impl TimeConfig {
    /// Returns how far a ceiling is set ahead. A peer must record it before it counts.
    pub(crate) fn ceiling_lead_us(&self) -> u64 {
        CEILING_LEAD_US + self.round_trip_us
    }
}

/// A rule that a test breaks, to prove that its checks can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeFault {
    /// Estimates widen for the timekeeper's steering, and not for the drift of oscillators.
    IgnoreDrift,
    /// A new timekeeper jumps to the upper side of its estimate.
    JumpAtTakeover,
    /// An answer counts as if it had taken no time.
    IgnoreRoundTrip,
    /// An era begins without regard to the recorded ceilings.
    IgnoreCeilings,
    /// A ceiling counts once a single node has recorded it.
    SingleCeiling,
    /// A ceiling counts once any two nodes have recorded it.
    IgnoreVoters,
    /// An estimate is kept after its confirmation has ended.
    KeepUnconfirmed,
    /// Any peer's answer confirms an estimate for the whole time.
    ConfirmByPeers,
    /// An estimate is kept over a suspension of the machine.
    IgnoreSuspension,
    /// An era begins while a missing node may still have a witness.
    IgnoreWitnesses,
    /// An era begins while several missing nodes may still serve.
    IgnoreHorizon,
    /// The cluster leaves UTC while a node is missing.
    LeaveUtcEarly,
}

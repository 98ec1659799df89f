//! The inputs and the effects that pass between a clock and its driver.

use palisade_clock::{Interval, Oscillator, Timestamp};
use palisade_wire::{ControlLease, NodeId, NodeVersions};

use crate::{era::TimeRecord, message::TimeMessage};

/// The clocks of a machine.
#[derive(Clone, Copy, Debug)]
pub struct MachineTime {
    /// Measures all durations.
    pub oscillator: Oscillator,
    /// The wall clock, with the bound of the node's source of UTC. The cluster's own time is safe
    /// however wrong both are.
    pub wall: Interval,
}

/// The standing of a node in its cluster, as its first shard knows it.
#[derive(Clone, Debug)]
pub struct Standing {
    /// When this held.
    pub at: Oscillator,
    /// True if the peers accept the node's directory. A lost or older one has forgotten its era.
    pub is_admitted: bool,
    /// The versions of the node. With a directory of version 19, peers may not know this protocol.
    pub versions: NodeVersions,
    /// The voters of range 0 by the range map, and those to which it moves. Either may elect a
    /// timekeeper.
    pub voters: [Vec<NodeId>; 2],
    /// The lease of range 0, if this node holds it.
    pub lease: Option<ControlLease>,
}

/// An input of a [`NodeClock`](crate::NodeClock).
#[derive(Clone, Debug)]
pub enum TimeInput {
    /// The time of [`next_tick_us`](crate::NodeClock::next_tick_us) has passed.
    Tick,
    /// The standing of the node. A timekeeper's bound grows by 1 µs for each millisecond without.
    Standing(Standing),
    /// A message of a peer.
    Message(NodeId, TimeMessage),
    /// A shard is about to hand out this timestamp, which is near the ceiling.
    Wanted(Timestamp),
    /// The last [`TimeEffects::write`] is durable.
    Written,
}

/// The receivers of a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// One peer.
    Node(NodeId),
    /// All peers.
    All,
}

impl Audience {
    /// Returns true if a peer receives the question.
    pub fn includes(self, peer: NodeId) -> bool {
        self == Self::All || self == Self::Node(peer)
    }
}

/// The effects of an input. The driver publishes the clock's view before it carries them out.
#[derive(Debug, Default)]
pub struct TimeEffects {
    /// The answer to the message that was the input.
    pub answer: Option<TimeMessage>,
    /// A question to send.
    pub question: Option<(Audience, TimeMessage)>,
    /// A record to make durable. No other follows before [`TimeInput::Written`].
    pub write: Option<TimeRecord>,
}

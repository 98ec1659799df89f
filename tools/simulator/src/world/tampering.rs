//! Messages between nodes that a script alters, or delivers again.

use palisade_shard::{PeerBody, PeerMessage};
use palisade_wire::NodeId;

use super::{Event, World};

impl World {
    /// Makes the next command that a node receives for a Raft group one that no build decodes. From
    /// then on, only what would stop a node is a violation.
    pub fn garble_next_entry(&mut self, node: u16) {
        self.lies.garble_next_entry(NodeId(node));
    }

    /// Alters the messages of a node to its peers from now on, such that they can still be decoded.
    /// From then on, only what would stop a node is a violation.
    pub fn lie(&mut self, node: u16) {
        self.lies.liar = Some(NodeId(node));
    }

    /// Records the messages from one node to another from now on. They are delivered as well.
    pub fn record_messages(&mut self, from: u16, to: u16) {
        self.network.recorded = Some((NodeId(from), NodeId(to)));
    }

    /// Delivers the recorded messages once more, at once, and stops recording.
    pub fn replay_messages(&mut self) {
        for (from, to, message) in std::mem::take(&mut self.script.recorded) {
            let message = Box::new(message);
            self.schedule(self.now_us + 1, Event::Peer { from, to, message });
        }
        self.network.recorded = None;
    }

    /// Delivers this content at once, with the session and the time of the last recorded message.
    ///
    /// # Panics
    /// If no message is recorded.
    pub fn deliver_as_recorded(&mut self, body: PeerBody) {
        let (from, to, last) = self.script.recorded.last().cloned().expect("a message is recorded");
        let message = Box::new(PeerMessage { body, ..last });
        self.schedule(self.now_us + 1, Event::Peer { from, to, message });
    }
}

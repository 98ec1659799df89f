//! Checks which shards are refused, and does what the driver of a node does about a refusal.

use palisade_shard::Shard;

use super::World;
use crate::invariants::{Admission, named};

impl World {
    /// Notifies the shards of a node if one of them has checked its log.
    pub(super) fn share_check(&mut self, node: usize, slot: usize) {
        let shards = &mut self.nodes[node].shards;
        if shards[slot].shard().is_some_and(Shard::is_log_checked) {
            let checked = shards[slot].at.shard;
            for runtime in shards.iter_mut().filter_map(|sibling| sibling.runtime.as_mut()) {
                runtime.shard_mut().sibling_checked(checked);
            }
        }
    }

    /// Checks a shard whose turn has begun. If it is refused, closes the connections of clients and
    /// stops the other shards of its node.
    pub(super) fn follow_refusal(&mut self, node: usize, slot: usize) {
        let of_node = &mut self.nodes[node];
        let place = &of_node.shards[slot];
        let (at, Some(shard), Some(effects)) = (place.at, place.shard(), &place.turn) else {
            return;
        };
        if self.violation.is_none() && !self.lies.are_told() {
            if of_node.is_surpassed {
                let checked = Admission::check_copy(at, &effects.sends);
                self.violation = named(Admission::COPY, checked).err();
            } else if !of_node.lost && !of_node.damaged {
                self.violation = named(Admission::HONEST, Admission::check_honest(at, shard)).err();
            }
        }
        let Some(cause) = shard.refusal().filter(|_| !place.has_closed_clients) else { return };
        of_node.shards[slot].has_closed_clients = true;
        let siblings = of_node.shards.iter_mut().filter(|sibling| sibling.at != at);
        for runtime in siblings.filter_map(|sibling| sibling.runtime.as_mut()) {
            runtime.shard_mut().follow_refusal(at.shard);
        }
        self.record.line(self.now_us, || format!("{at}: {cause}"));
        for connection in self.clients.connections_to(at.node) {
            self.break_later(connection);
        }
    }
}

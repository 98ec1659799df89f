//! The node that sends most requests of a range, as far as that lasts.

use palisade_wire::NodeId;

use super::{report::RangeLoad, thresholds::Thresholds};

/// What the reports of one range have shown of its clients.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clients {
    /// The node of the latest report, and since when each report has named it.
    latest: Option<(NodeId, u64)>,
    /// The node that has lasted, and when a report has last named it.
    lasting: Option<(NodeId, u64)>,
    /// The proposed moves to that node, of which none has succeeded.
    tries: u32,
    rests_until_us: u64,
}

impl Clients {
    /// Takes in a report of the leader. A node needs several in a row, and outlasts a short pause.
    pub(super) fn report(
        &mut self,
        leader: NodeId,
        load: &RangeLoad,
        thresholds: &Thresholds,
        now_us: u64,
    ) {
        // The leaders of idle ranges spread by counts, which would undo the move.
        let named = load.client_node.filter(|_| load.work_per_s >= thresholds.active_work_per_s());
        let unchanged = self.latest.filter(|(node, _)| Some(*node) == named);
        self.latest = unchanged.or(named.map(|node| (node, now_us)));
        let has_lasted = |us| us + thresholds.patience_us() <= now_us;
        self.lasting = match self.latest {
            Some((node, since_us)) if has_lasted(since_us) || Some(node) == self.node() => {
                Some((node, now_us))
            }
            _ => self.lasting.filter(|(_, named_us)| !has_lasted(*named_us)),
        };
        if self.node() == Some(leader) {
            (self.tries, self.rests_until_us) = (0, 0);
        }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        Some(self.lasting?.0)
    }

    /// Returns the node if the latest report has named it too, with the number of failed moves
    /// there. `None` during the rest after a move.
    pub(super) fn target(&self, now_us: u64) -> Option<(NodeId, u32)> {
        let (node, _) = self.latest?;
        (Some(node) == self.node() && self.rests_until_us <= now_us).then_some((node, self.tries))
    }

    /// Counts a proposed move. Its rest delays only the next one, and not the relief of a shard.
    pub(super) fn count_try(&mut self, thresholds: &Thresholds, now_us: u64) {
        self.tries += 1;
        self.rests_until_us = now_us + thresholds.rest_us(self.tries);
    }
}

//! Brings the leadership of a range to the node to which its leader's replica has moved.
//!
//! The members choose any successor when a leader leaves them, but the move was judged with the
//! leader's load on the new node.

use std::collections::BTreeMap;

use palisade_map::RangeMap;
use palisade_wire::{Mode, PeerAddress, RangeId};

use super::{
    action::{Action, Proposal, Step},
    records::Records,
    thresholds::Thresholds,
};
use crate::Reason;

/// The leaders that are to follow moves in progress.
#[derive(Debug, Default)]
pub(super) struct Handovers(BTreeMap<RangeId, Handover>);

#[derive(Debug)]
struct Handover {
    to: PeerAddress,
    reason: Reason,
    proposed_us: u64,
}

impl Handovers {
    /// Remembers the next leader of an action that is proposed now.
    pub(super) fn begin(&mut self, action: &Action, now_us: u64) {
        if let (Some(to), &Proposal::Change(_, reason)) = (action.next_leader, &action.proposal) {
            self.0.insert(action.range, Handover { to, reason, proposed_us: now_us });
        }
    }

    /// Returns the handovers of the moves that have ended, once each. Forgets those that were lost,
    /// or replaced by another change, or whose next leader should receive nothing.
    pub(super) fn next_actions(
        &mut self,
        map: &RangeMap,
        records: &Records,
        thresholds: &Thresholds,
        now_us: u64,
    ) -> Vec<Action> {
        let has_ended = |range: &RangeId, handover: &mut Handover| {
            map.get(*range).is_none_or(|known| {
                let is_late = handover.proposed_us + thresholds.report_us < now_us;
                map.is_at_rest(known) && (known.members.contains(&handover.to) || is_late)
            })
        };
        let ended = self.0.extract_if(.., has_ended);
        let actions = ended.filter_map(|(range, Handover { to, reason, .. })| {
            let known = map.get(range).filter(|known| known.members.contains(&to))?;
            records.shards.get(&to).filter(|shard| shard.accepts(0))?;
            // The map does not show a Raft leader. If that is `to`, it ignores the transfer.
            let step = Step { range, from: to, to, tries: 0 };
            let is_head = known.mode == Mode::Chain && known.members[0] == to;
            (!is_head).then(|| Action::lead(known, step, reason).shifting(Vec::new()))
        });
        actions.collect()
    }
}

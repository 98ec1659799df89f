//! Passes messages of peers to the replicas that they are for.

use palisade_clock::{Interval, Now};
use palisade_control::{MapUpdate, RangeDescriptor};
use palisade_replication::raft;
use palisade_wire::{Generation, Mode, NodeVersions, PeerAddress, RangeId};

use super::Shard;
use crate::messages::{PeerBody, PeerMessage};

/// Bytes of entries that a group takes from a message although there is no room, beyond the first
/// entry.
const FEW_ENTRIES_BYTES: usize = 4 * 1024;

impl Shard {
    pub(super) fn receive(&mut self, from: PeerAddress, message: PeerMessage, now: Now) {
        let PeerMessage { session, sent_ts, versions, mut body } = message;
        let versions = versions.unwrap_or(NodeVersions::OLDEST);
        if matches!(body, PeerBody::Hello(_)) && self.is_removed(from.node) {
            return;
        }
        let is_possible = self.hlc.is_possible(body.proposed_ts(), now.wall);
        // A commit far in the future would delay all later ones of its range until then.
        if !is_possible || self.hlc.observe(sent_ts, now.wall).is_err() {
            self.clock.rejections += 1;
            return;
        }
        if let PeerBody::Hello(hello) = &body
            && hello.shape_checksum != self.admission.shape_checksum()
        {
            self.other_shape = Some(from);
            return;
        }
        let restarted = match &body {
            PeerBody::Hello(hello) => {
                self.update_range_map_of(from, hello);
                let is_valid = self.meet(from, hello, versions, now);
                is_valid.then(|| self.peers.observe(from, session)).flatten()
            }
            // The session of a sender that is not linked may be that of a copy.
            PeerBody::Ranges(_) => self.peers.knows(from).then_some(false),
            _ if self.admission.is_linked(from) => self.peers.observe(from, session),
            _ => None,
        };
        let Some(restarted) = restarted else { return };
        if restarted {
            self.active.extend(self.replicas.keys());
        }
        let fits = !body.is_to_be_written() || self.has_room_for(&mut body);
        match body {
            PeerBody::Hello(hello) => {
                self.upgrade.receive(from.node, versions);
                self.receive_hello(from, &hello, now);
            }
            // The sender repeats them after each heartbeat.
            PeerBody::Ranges(_) if self.joins_too_early(versions) => {}
            PeerBody::Ranges(updates) => {
                // For every shard of this node, including this one.
                let Ok(mut updates) = MapUpdate::from_bytes(&updates) else {
                    return self.report_invalid(from, "invalid changes of the range map", now);
                };
                updates.retain(|update| self.ranges.lacks(update));
                self.effects.installs.append(&mut updates);
            }
            PeerBody::Request { to_session, request } => {
                self.receive_request((from, session), to_session, request, now);
            }
            PeerBody::Response(response) => self.receive_response(from, response, now),
            PeerBody::Envelope(envelope) if envelope.to != self.config.at => self.post(*envelope),
            _ if !self.admission.is_admitted() => {}
            PeerBody::Envelope(envelope) => self.receive_envelope(*envelope, now),
            PeerBody::Raft { range, mut message } if !fits && self.is_new_leader(range, from) => {
                // The replica must know its leader, even if it can't hold the entries.
                message.body.keep_entries(None);
                self.with_replica(range, now, |replica, turn| {
                    replica.group.receive_raft(from, message, turn.context());
                });
            }
            // Drop it like a lost message. The peer sends it again, and there may be room then.
            _ if !fits => {}
            PeerBody::Raft { range, message } => {
                self.add_replica_if_asked(range, &message.body, now);
                self.with_replica(range, now, |replica, turn| {
                    replica.group.receive_raft(from, message, turn.context());
                });
            }
            PeerBody::Chain { range, message } => {
                self.with_replica(range, now, |replica, turn| {
                    replica.group.receive_chain(from, message, turn.context());
                });
            }
            PeerBody::Snapshot { range, message } => {
                self.with_replica(range, now, |replica, turn| {
                    replica.receive_snapshot(from, message, turn);
                });
            }
            PeerBody::StateSum { range, sum } => {
                self.with_replica(range, now, |replica, turn| {
                    replica.receive_state_sum(from, sum, turn);
                });
            }
            // A safe time is checked against the clock.
            PeerBody::SafeTime { .. } if now.wall == Interval::UNKNOWN => {}
            PeerBody::SafeTime { range, message } => {
                self.with_replica(range, now, |replica, turn| {
                    replica.receive_safe_time(from, message, turn);
                });
            }
        }
    }

    /// Returns true if there is room for what a peer's message writes, in the log and in memory.
    fn has_room_for(&self, body: &mut PeerBody) -> bool {
        let (room, reserve) = (self.log.room, self.log_reserve);
        if room.accepts_peers(reserve) {
            let is_snapshot = matches!(body, PeerBody::Snapshot { .. });
            let changes_rows = !is_snapshot && body.range() != Some(RangeId::CONTROL);
            return !(changes_rows && self.lags_behind_leaders());
        }
        // A few entries at a time: they show which earlier ones are committed.
        body.keep_entries(FEW_ENTRIES_BYTES);
        if self.holds_back_log(body.range()) && room.accepts_checkpoint(u64::MAX, reserve) {
            return true;
        }
        if body.is_part_of_failover() && room.accepts_failover(reserve) {
            return true;
        }
        // That entry is as small and as rare as a vote, which is always written.
        body.keep_entries(0);
        body.only_begins_term()
    }

    /// Returns true if a range has a replica here that does not follow `leader`.
    fn is_new_leader(&self, range: RangeId, leader: PeerAddress) -> bool {
        let replica = self.replicas.get(&range);
        replica.is_some_and(|replica| replica.group.leader() != Some(leader))
    }

    /// Returns true if a group has entries for which the log is kept until further messages show
    /// that they are committed, or until a snapshot arrives.
    fn holds_back_log(&self, range: Option<RangeId>) -> bool {
        range.is_some_and(|range| {
            let replica = self.replicas.get(&range);
            let is_stuck = self.stuck.contains(&range);
            is_stuck || replica.is_some_and(|it| it.is_recovering() || it.is_damaged())
        })
    }

    /// Creates the replica if a Raft leader sends entries for a range that has none here: the
    /// leader has added this shard to the group.
    fn add_replica_if_asked(&mut self, range: RangeId, body: &raft::Body, now: Now) {
        let asked = matches!(body, raft::Body::Append { .. });
        if !asked || self.replicas.contains_key(&range) {
            return;
        }
        let left_in = self.admission.departure(range).map_or(0, |(departure, _)| departure.term);
        let is_wanted = |known: &RangeDescriptor| {
            let is_latest = Generation::of(left_in) <= known.generation();
            known.mode == Mode::Raft && known.is_at(self.config.at) && is_latest
        };
        if self.ranges.get(range).is_some_and(is_wanted) {
            self.add_replica(range, now);
        }
    }
}

//! Passes messages of peers to the owners and the replicas that they are for.

use palisade_clock::{Interval, Now};
use palisade_map::MapUpdate;
use palisade_txn::TxnMessage;
use palisade_wire::{NodeVersions, PeerAddress, RangeId};

use super::{Parts, Shard};
use crate::{
    protocol::{
        messages::{PeerBody, PeerMessage},
        range_messages::{RangeEnvelope, RangeMessage},
    },
    work::WAITING_EIGHTHS,
};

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
        let sender = (from, session);
        let restarted = self.cluster.check_sender(sender, versions, &body, &mut self.outbox, now);
        let Some(restarted) = restarted else { return };
        if restarted {
            self.replicas.activate_if(|_| true);
        }
        let fits = !body.is_to_be_written()
            || self.throttle.has_room_for(
                &mut body,
                &self.replicas,
                &self.disk,
                self.cluster.peers(),
            );
        match body {
            PeerBody::Hello(hello) => {
                self.throttle.full_shards_mut().record(from, hello.intake);
                let Self { cluster, outbox, .. } = self;
                for revocation in cluster.receive_hello(from, &hello, versions, outbox, now) {
                    self.with_replica(revocation.range, now, |replica, turn| {
                        replica.group.revoked(from, revocation, turn.context());
                    });
                }
            }
            PeerBody::Ranges(updates) => {
                let (mut turn, Parts { cluster, .. }) = self.lend(now);
                cluster.receive_ranges(from, MapUpdate::from_bytes(&updates), versions, &mut turn);
            }
            PeerBody::MapQuery(query) => {
                let reply = self.answer_map_query(query);
                self.outbox.send(from, PeerBody::MapReply(reply));
            }
            PeerBody::MapReply(reply) => {
                let updates = self.cluster.receive_map_reply(from, &reply, &mut self.outbox, now);
                let (mut turn, Parts { cluster, .. }) = self.lend(now);
                cluster.receive_ranges(from, updates, versions, &mut turn);
            }
            PeerBody::PolicyQuery => {
                self.cluster.policies_mut().answer_query(from, &mut self.outbox);
            }
            PeerBody::Policy(encoded) => self.receive_policy(from, encoded, now),
            PeerBody::Request { to_session, request } => {
                self.receive_request(sender, to_session, *request, now);
            }
            PeerBody::Response(response) => {
                let (mut turn, Parts { requests, clock, .. }) = self.lend(now);
                requests.receive_response(from, response, clock, &mut turn);
            }
            PeerBody::ResponsePiece(piece) => {
                let (mut turn, Parts { requests, clock, outbox, .. }) = self.lend(now);
                requests.receive_piece(from, &piece, clock, outbox, &mut turn);
            }
            PeerBody::NextPiece { request_id, offset } => {
                self.outbox.send(from, self.requests.next_piece((from, request_id), offset, now));
            }
            PeerBody::Envelopes(envelopes) => self.receive_envelopes(envelopes, now),
            _ if !self.cluster.is_admitted() => {}
            PeerBody::Raft { range, mut message } if !fits && self.is_new_leader(range, from) => {
                // The replica must know its leader, even if it can't hold the entries.
                message.body.keep_entries(None);
                self.with_replica(range, now, |replica, turn| {
                    replica.group.receive_raft(from, message, turn.context());
                });
            }
            // Drop it like a lost message. The peer sends it again, and there may be room then.
            _ if !fits => {}
            PeerBody::Raft { range, .. } | PeerBody::Chain { range, .. } => {
                if let PeerBody::Raft { message, .. } = &body
                    && let Some(new) =
                        self.cluster.requested_replica(range, &message.body, &self.replicas)
                {
                    self.add_replica(&new, now);
                }
                self.with_replica(range, now, |replica, turn| {
                    replica.receive_of_group(from, body, turn);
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

    /// Returns true if a range has a replica here that does not follow `leader`.
    fn is_new_leader(&self, range: RangeId, leader: PeerAddress) -> bool {
        let replica = self.replicas.get(range);
        replica.is_some_and(|replica| replica.group.leader() != Some(leader))
    }

    fn receive_envelopes(&mut self, envelopes: Vec<RangeEnvelope>, now: Now) {
        // The first one was counted as an input.
        (1..envelopes.len()).for_each(|_| self.work.input(0));
        for envelope in envelopes {
            if !self.hlc.is_possible(envelope.message.proposed_ts(), now.wall) {
                self.clock.rejections += 1;
            } else if envelope.to != self.config.at {
                self.cluster.post(envelope, &mut self.outbox, &mut self.effects);
            } else if self.cluster.is_admitted() {
                self.receive_envelope(envelope, now);
            }
        }
    }

    /// Sends the messages that replicas have addressed to ranges. Steps of two-phase commit for the
    /// ranges of this shard are delivered at once, so that their entries share the turn's sync.
    #[inline]
    pub(super) fn send_addressed(&mut self, now: Now) {
        // A delivery may cause further messages.
        while let Some(addressed) = self.effects.addressed.pop_front() {
            // The room in the log for a first try was counted with its commit.
            let is_first_step =
                addressed.tries == 0 && matches!(addressed.message, RangeMessage::Txn(_));
            let Some(envelope) = self.cluster.address(addressed, &self.config, &self.replicas)
            else {
                continue;
            };
            if is_first_step
                && envelope.to == self.config.at
                && self.work.is_below_eighths(WAITING_EIGHTHS)
            {
                self.work.input(envelope.log_bytes());
                self.receive_envelope(envelope, now);
            } else {
                self.cluster.post(envelope, &mut self.outbox, &mut self.effects);
            }
        }
        while let Some(envelope) = self.effects.hand_overs.pop_front() {
            self.cluster.post(envelope, &mut self.outbox, &mut self.effects);
        }
    }

    /// Passes a message for this shard to the replica that it is for.
    pub(super) fn receive_envelope(&mut self, envelope: RangeEnvelope, now: Now) {
        if let RangeMessage::Greeting(greeting) = envelope.message {
            return self.cluster.receive_greeting(envelope.from, greeting, &mut self.effects);
        }
        if let RangeMessage::Policy(next) = envelope.message {
            // The messages of one shard arrive in order.
            self.node_policy = next;
            return;
        }
        if let RangeMessage::CatchUp(message) = envelope.message {
            let from = (envelope.from_range, envelope.from.shard);
            self.with_replica(envelope.to_range, now, |it, turn| {
                it.receive_catch_up(from, message, turn);
            });
            return;
        }
        if let RangeMessage::HandOver { locks, sent_ts } = envelope.message {
            self.with_replica(envelope.to_range, now, |replica, turn| {
                replica.receive_locks((envelope.from, envelope.from_range), *locks, sent_ts, turn);
            });
            return;
        }
        if let RangeMessage::HandOverReceived { sent_ts } = envelope.message {
            self.with_replica(envelope.to_range, now, |replica, turn| {
                replica.locks_received((envelope.from, envelope.from_range), sent_ts, turn);
            });
            return;
        }
        let Self { cluster, replicas, outbox, effects, .. } = self;
        let Some(envelope) = cluster.route(envelope, replicas, outbox, effects) else { return };
        let RangeEnvelope { from, from_range, to_range, message, .. } = envelope;
        if self.throttle.intercept((from_range, to_range), &message) {
            return;
        }
        match message {
            RangeMessage::Reports(reports) => {
                let (mut turn, Parts { controller, cluster, replicas, clock, .. }) = self.lend(now);
                if controller.receive_reports(from, to_range, &reports, &mut turn) {
                    // Sealed ranges wait for this, so it does not wait for a tick.
                    controller.advance_plans(cluster, replicas, clock.wall_us(now), &turn);
                }
            }
            RangeMessage::Load(report) => {
                let (mut turn, Parts { controller, cluster, .. }) = self.lend(now);
                controller.receive_load(from, &report, cluster, &mut turn);
            }
            RangeMessage::Transfer { to } => {
                // The planner tries again if the load stays uneven.
                self.with_replica(to_range, now, |replica, turn| drop(replica.transfer(to, turn)));
            }
            RangeMessage::Txn(TxnMessage::Prepare(request))
                if !self.throttle.is_open_for(&request.part.commit)
                    && !replicas[to_range].has_part(&request) =>
            {
                if let Some(verdict) = self.throttle.pass_part((from_range, to_range), request, now)
                {
                    self.carry_out(verdict, now);
                }
            }
            RangeMessage::Txn(message) => self.deliver((from_range, to_range), message, now),
            RangeMessage::Greeting(_)
            | RangeMessage::Policy(_)
            | RangeMessage::CatchUp(_)
            | RangeMessage::HandOver { .. }
            | RangeMessage::HandOverReceived { .. } => {
                unreachable!("it was handled above")
            }
        }
    }

    #[inline]
    pub(super) fn deliver(
        &mut self,
        (from, range): (RangeId, RangeId),
        message: TxnMessage,
        now: Now,
    ) {
        self.meter.count_message((from, range), &message);
        self.with_replica(range, now, |replica, turn| replica.receive_txn(from, message, turn));
    }
}

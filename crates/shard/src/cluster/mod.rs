//! A shard's place in the cluster: the range map, its peers and the cluster version.

mod catch_up;
pub(crate) mod controller;
pub(crate) mod courier;
mod finalization;
mod heartbeats;
mod leaderships;
mod lost_majority;
mod map_exchange;
mod placement;
pub(crate) mod policy_exchange;
mod siblings;
mod upgrade;

use std::mem;

use palisade_base::Planted;
use palisade_clock::{Hlc, Now};
use palisade_control::RecoveryResponder;
use palisade_map::{MapJournal, RangeMap};
use palisade_replication::Peers;
use palisade_wire::{PeerAddress, RangeId, ShardId};

use crate::{
    TestFault,
    config::{ShardConfig, ShardError},
    load::LoadMeter,
    outbox::Outbox,
    protocol::{
        messages::{PeerBody, PeerMessage},
        range_messages::{Greeting, RangeEnvelope, RangeMessage},
    },
    registration::{Registration, ShardRecord},
    replay::SHARD_RECORD,
    replicas::Replicas,
    turn::{Addressed, ShardEffects},
};
use catch_up::CatchUp;
use courier::Courier;
pub(crate) use leaderships::Decider;
use leaderships::Spreading;
use policy_exchange::PolicyExchange;
use siblings::Siblings;
use upgrade::Upgrade;

/// How often a message is passed on to another leader, or takes a detour.
const MAX_REDIRECTS: u8 = 4;

/// Larger syncs are not compared with those of the peers, in bytes: a node that receives snapshots
/// has many of them.
const MAX_COMPARED_BYTES: u64 = 256 * 1024;

/// The cluster as one shard knows it.
#[derive(Debug)]
pub(crate) struct Cluster {
    me: PeerAddress,
    /// The range map, with all changes that have arrived here.
    ranges: RangeMap,
    /// The cached [`RangeMap::version`] of `ranges`, which every heartbeat carries.
    ranges_version: u64,
    journal: MapJournal,
    catch_up: CatchUp,
    responder: RecoveryResponder,
    /// The lowest id that the cluster's first map lacks.
    first_child: RangeId,
    /// The ranges that have retired in this turn.
    retired: Vec<RangeId>,
    registration: Registration,
    /// True from the first tick after the admission on.
    was_admitted: bool,
    /// The duration of a promise to a leader.
    promise_us: u64,
    upgrade: Upgrade,
    peers: Peers,
    /// The peer that most recently sent another cluster shape.
    other_shape: Option<PeerAddress>,
    spreading: Spreading,
    courier: Courier,
    siblings: Siblings,
    policies: PolicyExchange,
    planted: Planted<TestFault>,
}

impl Cluster {
    /// Begins a session after the one in the shard's last `record`. Adds the nodes that the record
    /// names to `config`.
    pub(crate) fn new(
        config: &mut ShardConfig,
        ranges: RangeMap,
        record: Option<ShardRecord>,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Result<Self, ShardError> {
        let trust_empty_log = config.planted.is(TestFault::TrustEmptyLog);
        let own = ranges.nodes().iter().find(|known| known.node == config.at.node);
        let registrars = own.map(|own| own.registrars.clone());
        let began_alone = own.is_some() && ranges.nodes().len() == 1;
        let names_others = config.nodes.iter().any(|known| known.node != config.at.node);
        if began_alone && record.is_none() && names_others {
            return Err(ShardError::LostLog);
        }
        let mut registration = Registration::new(
            record,
            config.shape.clone(),
            random.u64(..),
            registrars,
            trust_empty_log,
        )?;
        let added = registration.added_nodes().to_vec();
        if began_alone && added.iter().any(|known| !known.is_removed) && !names_others {
            return Err(ShardError::OthersNotNamed);
        }
        config.add_nodes(&added);
        registration.set_added_nodes(added, config);
        if let Some((configured, recorded)) = config.shape.as_ref().zip(registration.shape()) {
            configured.check_unchanged(recorded)?;
        }
        let others = config.peers().filter_map(|(peer, exists)| exists.then_some(peer));
        let timing = config.peer_timing();
        let mut peers = Peers::new(timing, registration.session(), others, now.monotonic_us);
        peers.inherit_promises(registration.record_promise(timing.promise_us));
        registration.await_peers(config.at.shard, config.own_shards(), peers.addresses());
        if config.planted.is(TestFault::TrustOlderLog) {
            registration.rollback_detector_mut().trust_log();
        }
        Ok(Self {
            me: config.at,
            first_child: ranges.layout().next_id(),
            retired: Vec::new(),
            ranges_version: ranges.version(),
            ranges,
            journal: MapJournal::default(),
            catch_up: CatchUp::new(config.round_trip_us),
            responder: RecoveryResponder::default(),
            upgrade: Upgrade::new(registration.version()),
            registration,
            was_admitted: false,
            promise_us: timing.promise_us,
            peers,
            other_shape: None,
            spreading: Spreading::new(config.rebuild_after_us),
            courier: Courier::default(),
            siblings: Siblings::new(config.at),
            policies: PolicyExchange::new(config, now.monotonic_us),
            planted: config.planted,
        })
    }

    pub(crate) fn ranges(&self) -> &RangeMap {
        &self.ranges
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn policies_mut(&mut self) -> &mut PolicyExchange {
        &mut self.policies
    }

    pub(crate) fn registration(&self) -> &Registration {
        &self.registration
    }

    /// Returns true if the shard's replicas take part in their groups.
    pub(crate) fn is_admitted(&self) -> bool {
        self.registration.is_admitted()
    }

    /// Stops taking part until the next start, because another shard of the node is refused.
    pub(crate) fn follow_refusal(&mut self, sibling: ShardId) {
        self.registration.follow_refusal(sibling);
    }

    /// Records that another shard of the node has checked its log. A restart waits for all of them.
    pub(crate) fn sibling_checked(&mut self, sibling: ShardId) {
        self.registration.rollback_detector_mut().sibling_checked(sibling);
    }

    /// Takes in the greeting of another shard of the node.
    pub(crate) fn receive_greeting(
        &mut self,
        from: PeerAddress,
        greeting: Greeting,
        effects: &mut ShardEffects,
    ) {
        self.siblings.receive(from, greeting, &mut self.registration, &self.ranges, effects);
    }

    /// Returns the peer that most recently sent another shape of the cluster.
    pub(crate) fn peer_of_other_shape(&self) -> Option<PeerAddress> {
        self.other_shape
    }

    /// Suspects silent peers, and judges this shard's own speed. Returns true if the shard was just
    /// admitted, became slow or recovered, or a peer was suspected or came back. The leader of any
    /// group may depend on that.
    pub(crate) fn tick(
        &mut self,
        is_busy: bool,
        disk_waits_since_us: Option<u64>,
        effects: &mut ShardEffects,
        now: Now,
    ) -> bool {
        self.advance_admission(now);
        self.siblings.greet_first_shard(
            &self.registration,
            &self.ranges,
            effects,
            now.monotonic_us,
        );
        let earlier_slowness = self.peers.slowness();
        if is_busy {
            self.peers.record_busy(now.monotonic_us);
        }
        self.peers.watch_speed(disk_waits_since_us, now.monotonic_us);
        let changed = self.peers.tick(now.monotonic_us);
        for peer in changed.suspected {
            effects.notices().suspected.push(peer);
        }
        for peer in self.peers.broken_connections(now.monotonic_us) {
            effects.notices().reconnects.push(peer);
        }
        let is_new = self.is_admitted() && !mem::replace(&mut self.was_admitted, true);
        is_new || changed.any || earlier_slowness != self.peers.slowness()
    }

    /// Ends the wait for the first heartbeats of peers when it is due, and announces its end.
    fn advance_admission(&mut self, now: Now) {
        if !self.was_admitted {
            // A start waits as long before it votes.
            if self.registration.has_become_checked(self.promise_us, now.monotonic_us) {
                let peers: Vec<_> = self.peers.addresses().collect();
                peers.into_iter().for_each(|peer| self.peers.hasten_heartbeat(peer));
            }
        }
    }

    /// Announces a planned stop. Leaders then transfer their leadership at each tick.
    pub(crate) fn drain(&mut self) {
        self.peers.drain();
    }

    /// Records that the shard has waited for CPU time, which delays its syncs and heartbeats.
    pub(crate) fn record_throttling(&mut self, now_us: u64) {
        self.peers.record_throttling(now_us);
    }

    /// Records that so much data is queued for a peer that heartbeats may be late.
    pub(crate) fn record_busy_link(&mut self, now_us: u64) {
        self.peers.record_busy(now_us);
    }

    /// Records a sync of `bytes` of the log that took `took_us` and ended at `now_us` on the
    /// monotonic clock.
    pub(crate) fn record_sync(&mut self, bytes: u64, took_us: u64, now_us: u64) {
        if bytes <= MAX_COMPARED_BYTES {
            self.peers.record_sync(took_us, now_us);
        }
        self.spreading.record_sync(took_us, now_us);
    }

    /// Returns the leaderships that this shard should transfer, and the next leaders.
    pub(crate) fn next_transfers(
        &mut self,
        replicas: &Replicas,
        meter: &LoadMeter,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Vec<(RangeId, PeerAddress)> {
        // The planner chooses the leaders of ranges with load.
        let is_planned = |range| self.ranges.layout().is_automatic() && !meter.stays_idle(range);
        self.spreading.next_transfers(replicas, is_planned, &self.peers, random, now)
    }

    /// Writes the shard's record if it has changed.
    pub(crate) fn write_record(&mut self, outbox: &mut Outbox, effects: &mut ShardEffects) {
        self.registration.set_version(self.upgrade.own().cluster);
        if let Some(record) = self.registration.record(outbox.appends()) {
            outbox.append(SHARD_RECORD, record, effects);
        }
    }

    /// Requests that the shard's record is written again, to release the head of the log.
    pub(crate) fn rewrite_record(&mut self) {
        self.registration.rewrite();
    }

    /// Writes the shard's record if the marks of peers are due. Call it after the other writes of
    /// the turn.
    pub(crate) fn record_marks(
        &mut self,
        is_stopping: bool,
        outbox: &mut Outbox,
        effects: &mut ShardEffects,
        now: Now,
    ) {
        let has_writes = !effects.appends.is_empty();
        if self.registration.rollback_detector().is_record_due(
            has_writes,
            is_stopping,
            now.monotonic_us,
        ) {
            self.registration.rewrite();
            self.write_record(outbox, effects);
        }
    }

    /// Records that the shard's first `appends` writes are durable.
    pub(crate) fn set_durable(&mut self, appends: u64) {
        self.registration.durable(appends);
    }

    /// Records that the shard's write with the number `written`, which a group made, is durable.
    pub(crate) fn group_write_durable(&mut self, written: u64) {
        self.registration.rollback_detector_mut().group_write_durable(written);
    }

    /// Finds the shard for a message that a replica has addressed to a range. For a retired range,
    /// it returns the answer instead.
    #[inline]
    pub(crate) fn address(
        &mut self,
        Addressed { from_range, to_range, tries, message }: Addressed,
        config: &ShardConfig,
        replicas: &Replicas,
    ) -> Option<RangeEnvelope> {
        let Some(range) = self.ranges.get(to_range) else {
            let answer =
                message.answer_of_retired().filter(|_| self.ranges.is_retired(to_range))?;
            return Some(RangeEnvelope::new((self.me, to_range), (self.me, from_range), answer));
        };
        let to = self.courier.sequencer_of(range, tries, config, &self.peers, replicas)?;
        Some(RangeEnvelope::new((self.me, from_range), (to, to_range), message))
    }

    /// Sends a message towards its shard.
    pub(crate) fn post(
        &mut self,
        mut envelope: RangeEnvelope,
        outbox: &mut Outbox,
        effects: &mut ShardEffects,
    ) {
        let mut next = PeerAddress { node: envelope.to.node, ..self.me };
        if next != self.me && !self.peers.is_missing(next) {
            return outbox.send_envelope(next, envelope);
        }
        if next == self.me || !self.peers.knows(next) && self.ranges.lacks_shard(next) {
            return effects.relays.push(envelope);
        }
        if envelope.redirects < MAX_REDIRECTS
            && let Some(via) = self.courier.detour_to(next, &self.peers)
        {
            (next, envelope.redirects) = (via, envelope.redirects + 1);
        }
        outbox.send_envelope(next, envelope);
    }

    /// Returns a message of another range if the replica here sequences the writes of its receiver.
    /// Otherwise passes it on to the leader, or drops it.
    #[inline(always)]
    pub(crate) fn route(
        &mut self,
        envelope: RangeEnvelope,
        replicas: &Replicas,
        outbox: &mut Outbox,
        effects: &mut ShardEffects,
    ) -> Option<RangeEnvelope> {
        let RangeEnvelope { from, from_range, to_range, redirects, .. } = envelope;
        let replica = replicas.get(to_range)?;
        let is_live = self.ranges.get(from_range).is_some();
        if !self.registration.is_admitted() || !is_live && !self.ranges.is_retired(from_range) {
            return None;
        }
        if is_live && !matches!(envelope.message, RangeMessage::Reports(_) | RangeMessage::Load(_))
        {
            self.courier.record_sequencer(from_range, from);
        }
        if !replica.group.orders_writes() {
            let leader = replica.group.leader().filter(|leader| *leader != self.me);
            if let Some(to) = leader.filter(|_| redirects < MAX_REDIRECTS) {
                self.post(
                    RangeEnvelope { to, redirects: redirects + 1, ..envelope },
                    outbox,
                    effects,
                );
            }
            return None;
        }
        Some(envelope)
    }

    /// Moves the messages of a turn to `effects`, with the shard's session and timestamp. Drops
    /// those to peers that are not linked, as if they were lost.
    pub(crate) fn stamp(
        &self,
        sends: &mut Vec<(PeerAddress, PeerBody)>,
        hlc: &mut Hlc,
        effects: &mut ShardEffects,
        now: Now,
    ) {
        sends.retain(|(to, body)| !body.needs_link() || self.registration.is_linked(*to));
        if sends.is_empty() {
            return;
        }
        let sent_ts = hlc.tick(now.wall);
        let (session, own) = (self.registration.session(), self.upgrade.own());
        let message = |(to, body): (_, PeerBody)| {
            let versions = body.needs_versions().then_some(own);
            (to, PeerMessage { session, sent_ts, versions, body })
        };
        effects.sends.extend(sends.drain(..).map(message));
    }
}

//! Shard 0 stands in for the peers that a higher shard lacks, if the nodes differ in size.
//!
//! Each higher shard sends a [`Greeting`] to shard 0 of its node at intervals. Shard 0 registers
//! its log, and repairs its range map. See `docs/design/sizes.md`.
//!
//! Invariant: shard 0 registers and confirms a log only while it is admitted itself.

use std::collections::BTreeMap;

use palisade_map::RangeMap;
use palisade_wire::{PeerAddress, RangeId, ShardId};

use crate::{
    protocol::range_messages::{Greeting, RangeEnvelope, RangeMessage},
    registration::Registration,
    turn::ShardEffects,
};

/// Interval between two greetings before and after the admission, in microseconds.
const JOINING_US: u64 = 50_000;
const ADMITTED_US: u64 = 500_000;

/// The state of the greetings within a node.
#[derive(Debug)]
pub(super) struct Siblings {
    me: PeerAddress,
    next_greeting_us: u64,
    /// At shard 0: the version that its map had at the last greeting of each shard.
    expected_versions: BTreeMap<ShardId, u64>,
}

/// Returns true if some nodes may have no shard of this number.
pub(super) fn may_lack_peers(shard: ShardId, ranges: &RangeMap) -> bool {
    shard.0 > 0 && ranges.founder_shards().is_some()
}

impl Siblings {
    pub(super) fn new(me: PeerAddress) -> Self {
        Self { me, next_greeting_us: 0, expected_versions: BTreeMap::new() }
    }

    /// Greets shard 0 of this node, if that is due.
    pub(super) fn greet_first_shard(
        &mut self,
        registration: &Registration,
        ranges: &RangeMap,
        effects: &mut ShardEffects,
        now_us: u64,
    ) {
        if now_us < self.next_greeting_us {
            return;
        }
        let pause_us = if registration.is_admitted() { ADMITTED_US } else { JOINING_US };
        self.next_greeting_us = now_us + pause_us;
        if may_lack_peers(self.me.shard, ranges) {
            self.greet(PeerAddress { shard: ShardId(0), ..self.me }, registration, ranges, effects);
        }
    }

    /// Takes in the greeting of a higher shard, or the reply of shard 0.
    pub(super) fn receive(
        &mut self,
        from: PeerAddress,
        Greeting { incarnation, registered, ranges_version }: Greeting,
        registration: &mut Registration,
        ranges: &RangeMap,
        effects: &mut ShardEffects,
    ) {
        if self.me.shard.0 > 0 {
            registration.receive(from, incarnation, registered);
            return;
        }
        // Steps of the layout that overtake each other between the shards of a node are dropped.
        let expected = self.expected_versions.insert(from.shard, ranges.version());
        if Some(ranges_version) < expected {
            self.expected_versions.clear();
            effects.installs.extend(ranges.updates());
        }
        let has_size = ranges.node(self.me.node).is_some_and(|own| own.size().is_some());
        if has_size && registration.is_admitted() {
            registration.receive(from, incarnation, 0);
            self.greet(from, registration, ranges, effects);
        }
    }

    fn greet(
        &self,
        to: PeerAddress,
        registration: &Registration,
        ranges: &RangeMap,
        effects: &mut ShardEffects,
    ) {
        let (incarnation, registered) = registration.introduction(to);
        let greeting = Greeting { incarnation, registered, ranges_version: ranges.version() };
        effects.relays.push(RangeEnvelope {
            from: self.me,
            from_range: RangeId::CONTROL,
            to,
            to_range: RangeId::CONTROL,
            redirects: 0,
            message: RangeMessage::Greeting(greeting),
        });
    }
}

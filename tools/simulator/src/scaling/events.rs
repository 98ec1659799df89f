//! The virtual time of a run, and all that is yet to happen in it.

use std::collections::BTreeMap;

use palisade_shard::{ConnectionId, PeerMessage};
use palisade_wire::{NodeId, Request, Response};

/// The one connection of the client to each node.
pub(super) const CONNECTION: ConnectionId = ConnectionId(1);

/// The delay of the network in each direction, in microseconds.
const DELAY_US: u64 = 30;

/// What leaves on one socket at once.
pub(super) enum Packet {
    Requests(Vec<Request>),
    Messages(NodeId, Vec<PeerMessage>),
}

pub(super) enum Event {
    Tick(NodeId),
    Turn(NodeId),
    Synced(NodeId),
    /// A packet arrives at this node.
    Packet(NodeId, Packet),
    /// Replies of this node arrive at the client.
    Replies(NodeId, Vec<Response>),
    /// The client takes in its replies, and starts further calls.
    Client,
}

#[derive(Default)]
pub(super) struct Events {
    now_us: u64,
    /// By their times, and then in the order in which they were scheduled.
    queue: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
}

impl Events {
    pub(super) fn now_us(&self) -> u64 {
        self.now_us
    }

    pub(super) fn schedule(&mut self, at_us: u64, event: Event) {
        assert!(self.now_us <= at_us, "no event lies in the past");
        self.scheduled += 1;
        self.queue.insert((at_us, self.scheduled), event);
    }

    /// Schedules the arrival of something that is sent at `sent_us`.
    pub(super) fn send(&mut self, sent_us: u64, arrival: Event) {
        self.schedule(sent_us + DELAY_US, arrival);
    }

    /// Advances the time to the next event, unless that lies after `until_us`.
    pub(super) fn next_until(&mut self, until_us: u64) -> Option<Event> {
        let next = self.queue.first_entry().filter(|next| next.key().0 <= until_us);
        self.now_us = next.as_ref().map_or(until_us, |next| next.key().0);
        Some(next?.remove())
    }
}

//! The locks that a leader has sent before a planned change, until all receivers have them.

use palisade_clock::Timestamp;
use palisade_replication::{Outgoing, raft};
use palisade_wire::{PeerAddress, RangeId};

use crate::{PeerBody, RangeEnvelope, RangeMessage, config::ReplicaConfig, turn::Turn};

/// The longest wait for the receivers, in microseconds. Two network round trips are added. It is
/// shorter than the promise for which a chain waits for its removed head.
const TIMEOUT_US: u64 = 100_000;

/// The time after which the locks are sent again, in microseconds. A network round trip is added.
const RESEND_US: u64 = 30_000;

/// The hand-over of one term. It lasts until the term ends, or until the change is given up.
#[derive(Debug)]
pub(super) struct PendingHandOver {
    term: u64,
    has_locks: bool,
    unacknowledged: Vec<RangeEnvelope>,
    resend_due_us: u64,
    deadline_us: u64,
    /// The messages of Raft that wait for the acknowledgements.
    held: Vec<Outgoing<PeerBody>>,
}

impl PendingHandOver {
    /// Sends the envelopes with the locks of a term. It awaits no node that is silent.
    pub(super) fn begin(
        term: u64,
        mut envelopes: Vec<RangeEnvelope>,
        config: &ReplicaConfig,
        turn: &mut Turn<'_>,
    ) -> Self {
        let (has_locks, now_us) = (!envelopes.is_empty(), turn.now.monotonic_us);
        turn.effects.hand_overs.extend(envelopes.iter().cloned());
        envelopes.retain(|envelope| {
            let peer = PeerAddress { node: envelope.to.node, ..config.me };
            peer == config.me || turn.context().peers.is_heard(peer)
        });
        Self {
            term,
            has_locks,
            unacknowledged: envelopes,
            resend_due_us: now_us + RESEND_US + config.round_trip_us,
            deadline_us: now_us + TIMEOUT_US + 2 * config.round_trip_us,
            held: Vec::new(),
        }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Returns true if it has sent any locks.
    pub(super) fn has_locks(&self) -> bool {
        self.has_locks
    }

    /// Returns true until all receivers have acknowledged the locks, or the time is up.
    pub(super) fn is_waiting(&self) -> bool {
        !self.unacknowledged.is_empty()
    }

    /// Records that a replica has the locks that were sent at `acknowledged_ts`.
    pub(super) fn acknowledge(&mut self, from: (PeerAddress, RangeId), acknowledged_ts: Timestamp) {
        self.unacknowledged.retain(|envelope| {
            let RangeMessage::HandOver { sent_ts, .. } = envelope.message else {
                unreachable!("each envelope has locks")
            };
            (envelope.to, envelope.to_range) != from || sent_ts != acknowledged_ts
        });
    }

    /// Sends the locks again, or gives up their receivers.
    pub(super) fn tick(&mut self, config: &ReplicaConfig, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        if self.deadline_us <= now_us {
            self.unacknowledged.clear();
        } else if self.resend_due_us <= now_us {
            self.resend_due_us = now_us + RESEND_US + config.round_trip_us;
            turn.effects.hand_overs.extend(self.unacknowledged.iter().cloned());
        }
    }

    /// Takes the messages out of `sends` by which a Raft leader could end its term: the request to
    /// take over, and entries. To Raft, that is a slow network.
    pub(super) fn hold(&mut self, range: RangeId, sends: &mut Vec<Outgoing<PeerBody>>) {
        self.held.extend(sends.extract_if(.., |send| match &send.message {
            PeerBody::Raft { range: of, message } if *of == range => {
                matches!(message.body, raft::Body::Transfer | raft::Body::Append { .. })
            }
            _ => false,
        }));
    }

    /// Puts those messages back, before the later ones.
    pub(super) fn release(&mut self, sends: &mut Vec<Outgoing<PeerBody>>) {
        sends.splice(..0, self.held.drain(..));
    }
}

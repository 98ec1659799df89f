//! Collects the small messages of two-phase commit for each peer, so that they travel as one.
//!
//! A `Done` is *deferred*: it waits for another message to its peer, or for a tick, so that it
//! wakes no thread.

use palisade_wire::PeerAddress;

use crate::protocol::{
    messages::PeerBody,
    range_messages::{MAX_BUNDLED, RangeEnvelope},
};

/// The messages between ranges that have not left yet.
#[derive(Debug, Default)]
pub(crate) struct Bundles {
    /// Empty queues are kept for their capacity.
    queues: Vec<Queue>,
    /// True if a queue has messages.
    is_any: bool,
}

#[derive(Debug)]
struct Queue {
    to: PeerAddress,
    envelopes: Vec<RangeEnvelope>,
    /// False while all of them are deferred.
    is_due: bool,
}

impl Bundles {
    /// Queues a [small](crate::protocol::range_messages::RangeMessage::is_small) message.
    #[inline]
    pub(crate) fn push(&mut self, to: PeerAddress, envelope: RangeEnvelope) {
        let queue = match self.queues.iter().position(|queue| queue.to == to) {
            Some(at) => &mut self.queues[at],
            None => self.queues.push_mut(Queue { to, envelopes: Vec::new(), is_due: false }),
        };
        queue.is_due |= !envelope.message.is_deferred();
        queue.envelopes.push(envelope);
        self.is_any = true;
    }

    /// Makes the deferred messages leave in this turn.
    pub(crate) fn end_deferral(&mut self) {
        self.queues.iter_mut().for_each(|queue| queue.is_due = !queue.envelopes.is_empty());
    }

    /// Adds the messages that leave in this turn to the others. Without `may_bundle`, each is a
    /// message of its own.
    #[inline]
    pub(crate) fn release(&mut self, may_bundle: bool, sends: &mut Vec<(PeerAddress, PeerBody)>) {
        if self.is_any {
            self.release_due(if may_bundle { MAX_BUNDLED } else { 1 }, sends);
        }
    }

    fn release_due(&mut self, most: usize, sends: &mut Vec<(PeerAddress, PeerBody)>) {
        self.is_any = false;
        for Queue { to, envelopes, is_due } in &mut self.queues {
            if envelopes.is_empty() || !*is_due && sends.iter().all(|(peer, _)| peer != to) {
                self.is_any |= !envelopes.is_empty();
                continue;
            }
            let mut rest = envelopes.drain(..);
            while rest.len() > 0 {
                sends.push((*to, PeerBody::Envelopes(rest.by_ref().take(most).collect())));
            }
            drop(rest);
            envelopes.shrink_to(2 * MAX_BUNDLED);
            *is_due = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use palisade_clock::Timestamp;
    use palisade_txn::TxnMessage;
    use palisade_wire::{Encode, NodeId, RangeId, SessionId, ShardId, TxnId, decode_exact};

    use super::*;
    use crate::protocol::{messages::PeerMessage, range_messages::RangeMessage};

    const TXN: TxnId = TxnId { session: SessionId(1), sequence: 1 };
    const DONE: TxnMessage = TxnMessage::Done { txn: TXN };
    const PREVENT: TxnMessage = TxnMessage::Prevent { txn: TXN, expires_ts: Timestamp::MAX };

    fn peer(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    fn push(bundles: &mut Bundles, node: u16, message: TxnMessage) {
        let (from, to) = ((peer(0), RangeId(1)), (peer(node), RangeId(2)));
        bundles.push(peer(node), RangeEnvelope::new(from, to, RangeMessage::Txn(message)));
    }

    /// Returns the node and the size of each bundle that leaves beside a message to node `other`.
    fn release(bundles: &mut Bundles, may_bundle: bool, other: u16) -> Vec<(u16, usize)> {
        let mut sends = vec![(peer(other), PeerBody::PolicyQuery)];
        bundles.release(may_bundle, &mut sends);
        let size = |(to, body): (PeerAddress, _)| match body {
            PeerBody::Envelopes(envelopes) => Some((to.node.0, envelopes.len())),
            _ => None,
        };
        sends.into_iter().filter_map(size).collect()
    }

    #[test]
    fn messages_for_a_peer_travel_together_up_to_the_limit() {
        let mut bundles = Bundles::default();
        (0..=MAX_BUNDLED).for_each(|_| push(&mut bundles, 1, PREVENT));
        push(&mut bundles, 2, PREVENT);
        assert_eq!(release(&mut bundles, true, 9), [(1, MAX_BUNDLED), (1, 1), (2, 1)]);
        (0..2).for_each(|_| push(&mut bundles, 1, PREVENT));
        assert_eq!(release(&mut bundles, false, 9), [(1, 1), (1, 1)]);
    }

    #[test]
    fn bundles_of_each_allowed_size_round_trip() {
        let end = (peer(1), RangeId(2));
        for count in 0..=MAX_BUNDLED + 1 {
            let body =
                PeerBody::Envelopes(vec![
                    RangeEnvelope::new(end, end, RangeMessage::Txn(DONE));
                    count
                ]);
            let message =
                PeerMessage { session: 1, sent_ts: Timestamp::ZERO, versions: None, body };
            let mut encoded = BytesMut::new();
            message.encode(&mut encoded);
            let expected = (1..=MAX_BUNDLED).contains(&count).then_some(message);
            assert_eq!(decode_exact(encoded.freeze()).ok(), expected, "{count}");
        }
    }

    #[test]
    fn done_waits_for_another_message_to_its_peer_or_for_a_tick() {
        let mut bundles = Bundles::default();
        (1..=3).for_each(|node| push(&mut bundles, node, DONE));
        assert_eq!(release(&mut bundles, true, 9), []);
        assert_eq!(release(&mut bundles, true, 1), [(1, 1)]);
        push(&mut bundles, 2, PREVENT);
        assert_eq!(release(&mut bundles, true, 9), [(2, 2)]);
        bundles.end_deferral();
        assert_eq!(release(&mut bundles, true, 9), [(3, 1)]);
        push(&mut bundles, 1, DONE);
        assert_eq!(release(&mut bundles, true, 9), []);
    }
}

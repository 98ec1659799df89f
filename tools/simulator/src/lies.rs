//! Alters messages between nodes, such that they can still be decoded.
//!
//! A peer that holds the cluster's secret, or any process on loopback without one, can send such
//! messages. They may cost the data of a range, but they must not stop a node.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use palisade_replication::{EntryKind, raft};
use palisade_shard::{PeerBody, PeerMessage};
use palisade_wire::{Encode, NodeId, decode_exact};

use crate::parameters::stream;

/// Bytes of a message before its range and content: the session, a timestamp and a tag. A changed
/// session would make the receivers ignore all that the sender says later.
const HEAD_BYTES: usize = 17;

/// Earlier messages of the cluster that are repeated as the liar's own.
const REPEATED: usize = 64;

/// Alterations that are tried until one can be decoded. Then the message stays as it is.
const TRIES: u32 = 16;

/// Chooses which messages are altered, and how.
#[derive(Debug)]
pub(crate) struct Lies {
    random: fastrand::Rng,
    /// The node whose messages are altered.
    pub(crate) liar: Option<NodeId>,
    /// The node that receives an entry which can't be decoded, and whether it has.
    garbled: Option<(NodeId, bool)>,
    /// Recent messages of all nodes.
    recent: VecDeque<PeerBody>,
}

impl Lies {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: stream(seed, "lies"), liar: None, garbled: None, recent: VecDeque::new() }
    }

    /// Returns true once the messages of a node are altered.
    pub(crate) fn are_told(&self) -> bool {
        self.liar.is_some() || self.garbled.is_some()
    }

    /// Replaces the next command that a node receives for a Raft group.
    pub(crate) fn garble_next_entry(&mut self, to: NodeId) {
        self.garbled = Some((to, false));
    }

    /// Returns the message of a node. If it is the liar's, returns it with a few fields changed, or
    /// another node's message as the liar's own. Every other message of the liar stays as it is, so
    /// that the receivers go on to believe it.
    pub(crate) fn alter(
        &mut self,
        (from, to): (NodeId, NodeId),
        mut message: PeerMessage,
    ) -> PeerMessage {
        if self.garbled == Some((to, false))
            && let PeerBody::Raft { message, .. } = &mut message.body
            && let raft::Body::Append { entries, .. } = &mut message.body
            && let Some(entry) =
                entries.first_mut().filter(|entry| entry.kind == EntryKind::Command)
        {
            entry.payload = Bytes::from_static(b"new");
            self.garbled = Some((to, true));
        }
        if !self.are_told() {
            return message;
        }
        if !matches!(message.body, PeerBody::Hello(_) | PeerBody::Response(_)) {
            self.recent.truncate(REPEATED - 1);
            self.recent.push_front(message.body.clone());
        }
        // The simulated clients rely on the form of a response that a node has passed on.
        let is_response = matches!(message.body, PeerBody::Response(_));
        if self.liar != Some(from) || is_response || self.random.bool() {
            return message;
        }
        if self.random.bool()
            && let Some(other) = self.random.choice(&self.recent)
        {
            message.body = other.clone();
        }
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        let altered = (0..TRIES).find_map(|_| {
            let mut altered = bytes.clone();
            (0..self.random.u8(1..4)).for_each(|_| self.alter_number(&mut altered));
            decode_exact(altered.freeze()).ok()
        });
        let mut altered: PeerMessage = altered.unwrap_or_else(|| message.clone());
        // A changed mark would make the receiver refuse itself, and ignore all later messages.
        if let (PeerBody::Hello(altered), PeerBody::Hello(sent)) = (&mut altered.body, message.body)
        {
            altered.marks = sent.marks;
        }
        altered
    }

    /// Changes a number at a random place: a little, to a number from elsewhere in the message, or
    /// to one of any size.
    fn alter_number(&mut self, bytes: &mut BytesMut) {
        let random = &mut self.random;
        let width = *random.choice(&[1, 2, 4, 8]).expect("there are some");
        let Some(last) = bytes.len().checked_sub(width) else { return };
        if last < HEAD_BYTES {
            return;
        }
        let (at, from) = (random.usize(HEAD_BYTES..=last), random.usize(HEAD_BYTES..=last));
        let number_at = |at: usize| {
            let mut number = [0; 8];
            number[..width].copy_from_slice(&bytes[at..at + width]);
            u64::from_le_bytes(number)
        };
        let number = match random.u8(0..3) {
            0 => number_at(at).wrapping_add(random.u64(1..4)),
            1 => number_at(at).wrapping_sub(random.u64(1..4)),
            2 if random.bool() => number_at(from),
            _ => random.u64(..) >> random.u32(0..64),
        };
        bytes[at..at + width].copy_from_slice(&number.to_le_bytes()[..width]);
    }
}

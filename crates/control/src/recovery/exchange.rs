//! Carries a request of a recovery to a shard, and its inventory back. Both grow with the range
//! map.
//!
//! ```text
//! caller   request 0    request 1 (last)       next: 1           next: 2
//! shard          done                inventory 0       inventory 1       inventory 2 (last)
//! ```
//!
//! A shard keeps one exchange. It rejects the rest of one that another has interrupted.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_wire::{Operation, Outcome, Rejection, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{
    chunks::{Assembly, Chunk},
    messages::{Inventory, RecoveryRequest},
};

/// The payload of [`Operation::Recover`].
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Request(Chunk),
    NextOfInventory { checksum: u32, number: usize },
}

/// The caller's side of an exchange. It has no I/O: the driver sends [`RecoveryCall::operation`],
/// and passes the outcome to [`RecoveryCall::receive`], until that returns the inventory.
#[derive(Debug)]
pub struct RecoveryCall {
    /// The chunks of the request that are not acknowledged. The last one is never removed.
    request: VecDeque<Chunk>,
    inventory: Assembly,
}

impl RecoveryCall {
    /// Begins an exchange.
    pub fn new(request: &RecoveryRequest) -> Self {
        Self { request: Chunk::cut(&request.to_bytes()).into(), inventory: Assembly::default() }
    }

    /// Returns the operation to send next.
    pub fn operation(&self) -> Operation {
        let message = match self.inventory.chunks().last() {
            Some(last) => {
                Message::NextOfInventory { checksum: last.checksum, number: last.number + 1 }
            }
            None => Message::Request(self.request[0].clone()),
        };
        Operation::Recover(postcard::to_vec(&message).expect("a message always encodes").into())
    }

    /// Takes in the outcome of the last operation. Returns the inventory once it is complete.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the outcome does not continue the exchange, as a rejection does not.
    pub fn receive(&mut self, outcome: &Outcome) -> Result<Option<Inventory>, WireError> {
        match (outcome, self.request[0].is_last) {
            (Outcome::ControlDone, false) => {
                self.request.pop_front();
                Ok(None)
            }
            (Outcome::Inventory(chunk), true) => {
                let inventory = self.inventory.add(Chunk::from_bytes(chunk)?)?;
                inventory.as_deref().map(Inventory::from_bytes).transpose()
            }
            _ => Err(WireError::Invalid("an answer does not fit the request of a recovery")),
        }
    }
}

/// The shard's side of an exchange.
#[derive(Debug, Default)]
pub struct RecoveryResponder {
    request: Assembly,
    /// The chunks of the last inventory that are not sent yet.
    inventory: VecDeque<Chunk>,
}

/// What a shard does with an operation of a recovery.
#[derive(Debug)]
pub enum RecoveryStep {
    /// It replies with this outcome.
    Reply(Outcome),
    /// It carries out this encoded request, and replies with [`RecoveryResponder::respond`].
    CarryOut(Bytes),
}

impl RecoveryResponder {
    /// Takes in the payload of an [`Operation::Recover`].
    ///
    /// # Errors
    ///
    /// - [`Rejection::InvalidChange`] if it can't be decoded. Not retryable.
    /// - [`Rejection::Overloaded`] if it does not continue the present exchange. Retryable with a
    ///   new one.
    pub fn receive(&mut self, payload: &[u8]) -> Result<RecoveryStep, Rejection> {
        match decode_cold(payload).map_err(|_| Rejection::InvalidChange)? {
            Message::Request(chunk) => {
                let request = self.request.add(chunk).map_err(|_| Rejection::Overloaded)?;
                Ok(request
                    .map_or(RecoveryStep::Reply(Outcome::ControlDone), RecoveryStep::CarryOut))
            }
            Message::NextOfInventory { checksum, number } => match self.inventory.front() {
                Some(next) if (next.checksum, next.number) == (checksum, number) => {
                    Ok(RecoveryStep::Reply(self.next_of_inventory()))
                }
                _ => Err(Rejection::Overloaded),
            },
        }
    }

    /// Returns the first chunk of an inventory, and keeps the others for the caller.
    pub fn respond(&mut self, inventory: &Inventory) -> Outcome {
        self.inventory = Chunk::cut(&inventory.to_bytes()).into();
        self.next_of_inventory()
    }

    fn next_of_inventory(&mut self) -> Outcome {
        Outcome::Inventory(self.inventory.pop_front().expect("a chunk is left").to_bytes())
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::{Bootstrap, MAX_RANGES};
    use palisade_wire::{MAX_FRAME_BYTES, MAX_KEY_BYTES, NodeId};

    use super::*;
    use crate::recovery::chunks::CHUNK_BYTES;

    /// Sends a map to a shard, which returns it in its inventory.
    fn exchange_map(ranges: usize, key_bytes: usize) {
        let key = |number: usize| [&vec![b'k'; key_bytes - 8][..], &number.to_be_bytes()].concat();
        let shape = Bootstrap { nodes: vec![NodeId(0)], shards: 1, ranges_per_mode: 0, only: None };
        let map = shape.cut_at(&(1..ranges).map(key).collect::<Vec<_>>(), None, |_| 0);
        let mut call = RecoveryCall::new(&RecoveryRequest::Resume {
            map: map.clone(),
            policy: Default::default(),
        });
        assert!(call.request.len() * CHUNK_BYTES > MAX_FRAME_BYTES);
        let mut responder = RecoveryResponder::default();
        loop {
            let Operation::Recover(payload) = call.operation() else { panic!("no recovery") };
            let outcome = match responder.receive(&payload).unwrap() {
                RecoveryStep::Reply(outcome) => outcome,
                RecoveryStep::CarryOut(request) => responder.respond(&inventory_after(&request)),
            };
            assert!(payload.len() < MAX_FRAME_BYTES / 2);
            assert!(!matches!(&outcome, Outcome::Inventory(it) if it.len() > MAX_FRAME_BYTES / 2));
            if let Some(inventory) = call.receive(&outcome).unwrap() {
                assert!(inventory.map == map);
                assert_eq!(responder.receive(&payload).unwrap_err(), Rejection::Overloaded);
                return;
            }
        }
    }

    fn inventory_after(request: &[u8]) -> Inventory {
        let Ok(RecoveryRequest::Resume { map, .. }) = RecoveryRequest::from_bytes(request) else {
            panic!("another request has arrived");
        };
        Inventory {
            at: map.ranges()[0].members[0],
            cluster_version: 20,
            is_admitted: true,
            heard: Vec::new(),
            fenced: Vec::new(),
            is_recovering: false,
            map,
            policy: None,
            replicas: Vec::new(),
        }
    }

    #[test]
    fn request_and_inventory_may_exceed_a_frame() {
        exchange_map(520, MAX_KEY_BYTES);
    }

    #[test]
    #[ignore = "nightly"]
    fn map_with_the_most_ranges_is_exchanged() {
        exchange_map(MAX_RANGES, 256);
    }
}

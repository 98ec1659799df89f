//! The requests of a recovery, and the inventory with which a shard answers each of them.

use bytes::Bytes;
use palisade_access::Policy;
use palisade_clock::Timestamp;
use palisade_map::{
    NodeDescriptor, RangeDescriptor, RangeMap,
    recovered::{leaves_generations, version_of},
};
use palisade_wire::{Generation, NodeId, PeerAddress, RangeId, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::surviving_replicas::Holding;

/// A request of a recovery to one shard. Each may be repeated. From cluster version 20 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryRequest {
    /// Changes nothing.
    Inventory,
    /// Fences the lost nodes, and halts all replicas of earlier generations.
    Halt {
        /// The first term of the recovery's generations.
        first_term: u64,
        /// The lost nodes, marked as removed.
        lost: Vec<NodeDescriptor>,
        /// The ranges that get an empty, halted replica here unless they have one.
        empty: Vec<RangeDescriptor>,
    },
    /// Continues range 0 from the halted replica at this shard, and commits a map in it.
    Resume {
        /// The new map.
        map: RangeMap,
        /// The latest policy in any inventory.
        policy: Box<Policy>,
    },
}

/// The state of a surviving shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The shard.
    pub at: PeerAddress,
    /// The number of the cluster version that it uses.
    pub cluster_version: u8,
    /// True if it takes part in its groups.
    pub is_admitted: bool,
    /// The nodes whose heartbeats it receives.
    pub heard: Vec<NodeId>,
    /// The nodes that its log durably records as removed.
    pub fenced: Vec<NodeId>,
    /// True if it knows that a recovery has begun, and lacks the map that ends it.
    pub is_recovering: bool,
    /// The latest descriptors that it knows, including those in uncommitted entries of range 0.
    pub map: RangeMap,
    /// The latest committed policy that it knows. Only shard 0 reports one.
    pub policy: Option<Policy>,
    /// Its replicas.
    pub replicas: Vec<ReplicaInventory>,
}

/// The state of a surviving replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaInventory {
    /// The range.
    pub range: RangeId,
    /// The descriptor of the range, if the map of the inventory lacks it.
    pub unmapped: Option<RangeDescriptor>,
    /// How much of the range it holds.
    pub holding: Holding,
    /// The Raft term, or the chain epoch.
    pub term: u64,
    /// True if it is halted, and a restart would find the same log.
    pub is_halted: bool,
    /// True if some of its rows can't be read.
    pub is_damaged: bool,
    /// Term and index of the last entry known to be committed.
    pub committed: (u64, u64),
    /// Term and index of the last entry of each term after that one, in order.
    pub uncommitted: Vec<(u64, u64)>,
    /// The highest timestamp in its log.
    pub last_ts: Timestamp,
    /// The sets of Raft's voters, or the members of the chain. Empty while it is halted.
    pub electorates: Vec<Vec<PeerAddress>>,
    /// The transactions that its log leaves prepared.
    pub prepared: Vec<PreparedPart>,
    /// Session and sequence of the transactions that its log has decided and not forgotten.
    pub decided: Vec<(u64, u64)>,
}

/// The prepared part of a transaction over several ranges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedPart {
    /// Session and sequence of the transaction.
    pub txn: (u64, u64),
    /// The range that decides.
    pub coordinator: RangeId,
    /// The other ranges, if this is the part of the coordinator.
    pub participants: Vec<RangeId>,
    /// The beginning of the first key that the part writes. Empty if it writes none.
    pub key: Vec<u8>,
}

impl ReplicaInventory {
    /// Returns term and index of the last entry.
    pub fn last(&self) -> (u64, u64) {
        self.uncommitted.last().copied().unwrap_or(self.committed)
    }

    /// Returns true if the log holds the committed entry with this term and index.
    pub(crate) fn holds(&self, (term, index): (u64, u64)) -> bool {
        let run = self.uncommitted.iter().find(|(_, last_index)| index <= *last_index);
        index <= self.committed.1 || run.is_some_and(|(of_run, _)| *of_run == term)
    }
}

impl RecoveryRequest {
    /// Encodes the request.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a request always encodes").into()
    }

    /// Decodes the output of [`RecoveryRequest::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no request. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let request = decode_cold(bytes)?;
        match &request {
            Self::Inventory => {}
            Self::Halt { first_term, lost, empty } => {
                empty.iter().try_for_each(RangeDescriptor::check)?;
                lost.iter().try_for_each(NodeDescriptor::check)?;
                let first = Generation::of(*first_term);
                let is_later = |node: &NodeDescriptor| node.version > version_of(first);
                if !leaves_generations(first) || lost.iter().any(is_later) {
                    return Err(WireError::Invalid("a halt has an impossible generation"));
                }
            }
            Self::Resume { map, .. } => map.check()?,
        }
        Ok(request)
    }
}

impl Inventory {
    /// Encodes the inventory for a response.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("an inventory always encodes").into()
    }

    /// Decodes the output of [`Inventory::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no inventory. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let inventory: Self = decode_cold(bytes)?;
        inventory.map.check()?;
        inventory
            .replicas
            .iter()
            .flat_map(|it| &it.unmapped)
            .try_for_each(RangeDescriptor::check)?;
        Ok(inventory)
    }
}

//! The messages by which shards learn that their policy is current.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use palisade_access::Policy;
use palisade_wire::{Decode, Encode, Reader, WireError};

/// Describes the policy of a heartbeat's sender. From version 20 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyClaim {
    /// The number of the policy.
    pub number: u64,
    /// No later policy had been committed this long before the heartbeat, in microseconds.
    /// `u64::MAX` if the sender knows no such time.
    pub age_us: u64,
}

/// The policy of a node, which its shard 0 passes to the other shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodePolicy {
    pub(crate) policy: Arc<Policy>,
    /// The end of the trust in it, on the node's monotonic clock.
    pub(crate) trusted_until_us: u64,
}

impl Encode for PolicyClaim {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.number);
        out.put_u64_le(self.age_us);
    }
}

impl Decode for PolicyClaim {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { number: reader.u64()?, age_us: reader.u64()? })
    }
}

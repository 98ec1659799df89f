//! The messages between clients and servers after their handshake.

use palisade_map::{Change, Topology, TopologyPart};
use palisade_wire::{Request, Response, ShardStatus};

use crate::round_trip::{postcard, shared_message};

/// Checks `data` as a message of each type. Returns true if it decodes as one of them.
pub fn check(data: &[u8]) -> bool {
    let decoded = [
        shared_message::<Request>(data),
        shared_message::<Response>(data),
        postcard(data, Change::from_bytes, Change::to_bytes),
        postcard(data, ShardStatus::from_bytes, ShardStatus::to_bytes),
        postcard(data, Topology::from_bytes, Topology::to_bytes),
        postcard(data, |it| TopologyPart::from_bytes(&it.to_vec().into()), TopologyPart::to_bytes),
    ];
    decoded.contains(&true)
}

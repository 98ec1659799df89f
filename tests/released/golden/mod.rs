//! The bytes of the types that the releases store or send with postcard.
//!
//! Postcard writes neither names nor lengths of structures. So a field that is added, moved or
//! removed changes the format, and so does a variant that is inserted. The values here have every
//! variant, and different values in fields of the same type.
//!
//! Each release encoded its new ones to `fixtures/RELEASE/golden.txt`: one line for each value,
//! with its kind and its bytes. `storage/src/sst/golden.rs` has the layout of SSTables.

mod control;
mod status;
mod version_20;
mod version_21;
mod version_22;

use std::{fmt::Debug, fs};

use bytes::Bytes;
use palisade_wire::{NodeId, NodeProblem, PeerAddress, ShardId, WireError};

use crate::fixture;

const CHANGED: &str = "a released format has changed. Stored data and running nodes depend on it: \
                       restore it, and add the new encoding with a new cluster version";

const PROBLEMS: [NodeProblem; 8] = [
    NodeProblem::Silent,
    NodeProblem::Stopping,
    NodeProblem::Lagging,
    NodeProblem::SlowDisk,
    NodeProblem::SlowNetwork,
    NodeProblem::HungDisk,
    NodeProblem::DamagedTables,
    NodeProblem::SlowLink,
];

/// Returns the address of shard 5 on a node.
fn at(node: u16) -> PeerAddress {
    PeerAddress { node: NodeId(node), shard: ShardId(5) }
}

/// Checks that the values encode to the released bytes of their kind, and that those decode to the
/// values.
#[track_caller]
fn assert_frozen<T: Debug + PartialEq>(
    kind: &str,
    values: &[T],
    encode: impl Fn(&T) -> Bytes,
    decode: impl Fn(&[u8]) -> Result<T, WireError>,
) {
    let read =
        |release| fs::read_to_string(fixture::path(&format!("{release}/golden.txt"))).unwrap();
    let lines = ["0dc50e9", "9781076", "cede5b48"].map(read).concat();
    let of_kind = lines.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '));
    let released: Vec<_> = of_kind.collect();
    assert_eq!(values.len(), released.len(), "each released {kind} has its value here");
    for (value, digits) in values.iter().zip(released) {
        assert_eq!(hex::encode(encode(value)), digits, "{CHANGED}. This {kind} is {value:?}");
        let decoded = decode(&hex::decode(digits).unwrap());
        assert_eq!(decoded.as_ref(), Ok(value), "{CHANGED}. This {kind} is {digits}");
    }
}

//! The bytes of every type that release `0dc50e9` stores or sends with postcard.
//!
//! Postcard writes neither names nor lengths of structures. So a field that is added, moved or
//! removed changes the format, and so does a variant that is inserted. The values here have every
//! variant, and different values in fields of the same type.
//!
//! That release encoded them to `fixtures/0dc50e9/golden.txt`: one line for each value, with its
//! kind and its bytes. `shard/src/tables/golden.rs` has the layout of SSTables.

mod control;
mod status;

use std::{fmt::Debug, fs};

use bytes::Bytes;
use palisade_wire::{NodeId, NodeProblem, PeerAddress, ShardId, WireError};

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
    let lines = fs::read_to_string(crate::fixture::path("0dc50e9/golden.txt")).unwrap();
    let of_kind = lines.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '));
    let released: Vec<_> = of_kind.collect();
    assert_eq!(values.len(), released.len(), "each released {kind} has its value here");
    for (value, digits) in values.iter().zip(released) {
        assert_eq!(hex::encode(encode(value)), digits, "{CHANGED}. This {kind} is {value:?}");
        let decoded = decode(&hex::decode(digits).unwrap());
        assert_eq!(decoded.as_ref(), Ok(value), "{CHANGED}. This {kind} is {digits}");
    }
}

//! The keys of a range in its own log, for the ranges that the cluster's first map lacks.
//!
//! A start must open all replicas before it can reach the range map. The log keeps the last state
//! record of each group, and that is the first record of a replica. So it begins with the bounds.

use bytes::{Bytes, BytesMut};
use palisade_replication::Append;
use palisade_wire::{Decode, Encode, Reader, Span};

/// No protocol's state begins so. In Raft it would be an impossible commit index, and in a chain
/// the same member twice.
const MARKER: [u8; 8] = [0xff; 8];

/// Returns the bytes that precede each state of a range with these bounds.
pub(crate) fn bounds_prefix(bounds: &Span) -> Bytes {
    let mut out = BytesMut::from(&MARKER[..]);
    bounds.encode(&mut out);
    out.freeze()
}

/// Puts a prefix before the states among a group's writes.
pub(crate) fn prefix_states(prefix: &[u8], appends: &mut [Append]) {
    if prefix.is_empty() {
        return;
    }
    for append in appends {
        if let Append::State { payload, .. } = append {
            *payload = [prefix, payload].concat().into();
        }
    }
}

/// Removes the bounds from the payload of a state record, if it has some.
pub(crate) fn take_bounds(payload: &mut Bytes) -> Option<Span> {
    let mut reader = Reader::new(payload.slice_ref(payload.strip_prefix(&MARKER)?));
    let bounds = Span::decode(&mut reader).ok()?;
    *payload = reader.rest();
    Some(bounds)
}

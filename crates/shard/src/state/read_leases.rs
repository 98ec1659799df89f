//! The read leases of a range, as its replicas store them. See `docs/design/read-leases.md`.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_txn::Command;
use palisade_wire::{Decode, Encode, Reader, WireError};

/// The end of each key's read lease. While it is here, no entry writes the key at or below that
/// timestamp.
#[derive(Debug, Default)]
pub(crate) struct ReadLeases(BTreeMap<Bytes, Timestamp>);

impl ReadLeases {
    /// Grants or extends a lease, and drops those that have ended at `now_ts`. Inherited leases
    /// have no such timestamp, so their order in a merge does not matter.
    pub(super) fn grant(&mut self, key: &[u8], until_ts: Timestamp, now_ts: Timestamp) {
        self.0.retain(|_, until_ts| *until_ts > now_ts);
        let known_ts = self.0.entry(Bytes::copy_from_slice(key)).or_default();
        *known_ts = until_ts.max(*known_ts);
    }

    pub(super) fn end(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    pub(crate) fn until_ts(&self, key: &[u8]) -> Option<Timestamp> {
        self.0.get(key).copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the commands that recreate the leases which end after `last_ts`.
    pub(crate) fn commands(&self, last_ts: Timestamp) -> impl Iterator<Item = Command> {
        let lasting = self.0.iter().filter(move |(_, until_ts)| **until_ts > last_ts);
        lasting.map(|(key, &until_ts)| Command::ReadLease {
            proposed_ts: Timestamp::ZERO,
            key: key.clone(),
            until_ts,
        })
    }

    /// Returns about how many bytes they take in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        self.0.keys().map(|key| key.len() as u64 + 12).sum()
    }
}

impl Encode for ReadLeases {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(u32::try_from(self.0.len()).expect("leases are few"));
        for (key, until_ts) in &self.0 {
            key.encode(out);
            out.put_u64_le(until_ts.to_bits());
        }
    }
}

impl Decode for ReadLeases {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let leases = (0..reader.u32()?).map(|_| {
            Ok((Bytes::copy_from_slice(&reader.bytes()?), Timestamp::from_bits(reader.u64()?)))
        });
        leases.collect::<Result<_, _>>().map(Self)
    }
}

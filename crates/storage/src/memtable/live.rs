//! Counts rows.

use bytes::Bytes;
use palisade_wire::{Reader, WireError};

/// The highest count that is taken from a peer or a record: 16 TiB. Sums and products stay small.
const MAX_COUNT: u64 = 1 << 44;

/// The keys that have a value, according to their newest versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LiveData {
    /// Number of these keys.
    pub keys: u64,
    /// Bytes of these keys and their newest values.
    pub bytes: u64,
}

impl LiveData {
    /// Reads both counts. They are estimates, so an impossible one is lowered, and not refused.
    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { keys: reader.u64()?.min(MAX_COUNT), bytes: reader.u64()?.min(MAX_COUNT) })
    }

    /// Adds a row, if it has a value.
    pub fn add(&mut self, key: &[u8], value: Option<&Bytes>) {
        if let Some(value) = value {
            self.keys += 1;
            self.bytes += (key.len() + value.len()) as u64;
        }
    }

    /// Removes a row, if it has a value.
    pub(crate) fn remove(&mut self, key: &[u8], value: Option<&Bytes>) {
        if let Some(value) = value {
            self.keys -= 1;
            self.bytes -= (key.len() + value.len()) as u64;
        }
    }

    /// Returns this and other rows together.
    pub(crate) fn with(self, other: Self) -> Self {
        Self { keys: self.keys + other.keys, bytes: self.bytes + other.bytes }
    }

    /// Returns this without some of its rows. Both may be estimates.
    pub(crate) fn without(self, part: Self) -> Self {
        Self {
            keys: self.keys.saturating_sub(part.keys),
            bytes: self.bytes.saturating_sub(part.bytes),
        }
    }
}

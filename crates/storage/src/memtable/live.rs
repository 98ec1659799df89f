//! Counts rows.

use bytes::Bytes;

/// The keys that have a value, according to their newest versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LiveData {
    /// Number of these keys.
    pub keys: u64,
    /// Bytes of these keys and their newest values.
    pub bytes: u64,
}

impl LiveData {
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

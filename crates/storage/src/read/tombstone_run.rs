//! Divides a scan into steps that read rows, and steps that read only tombstones. Later scans skip
//! the keys of the second kind.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::memtable::Seen;

/// Consecutive tombstones that are worth a step of their own.
const LONG_RUN: usize = 16;

/// Tombstones that take about as long to read as a fetch.
const COSTLY_RUN: usize = 256;

/// The consecutive tombstones that one step of a scan has read last.
#[derive(Debug)]
pub(crate) struct TombstoneRun {
    len: usize,
    max_len: usize,
    /// True if the step has read nothing else.
    is_all: bool,
    /// True if the step ends before its first row, even after few tombstones.
    ends_at_row: bool,
    /// The last key of a long run.
    last_key: SmallVec<u8, 24>,
}

impl TombstoneRun {
    /// Begins a step of a page that has read `keys` keys. It reads at most as many tombstones,
    /// because a span that can be skipped may begin at any of them.
    ///
    /// Pass `ends_at_row` if a fetch may have dropped many tombstones before the next row.
    pub(crate) fn after(keys: usize, ends_at_row: bool) -> Self {
        let max_len = keys.max(LONG_RUN);
        Self { len: 0, max_len, is_all: true, ends_at_row, last_key: SmallVec::new() }
    }

    /// Takes in the next key. Returns false if the step must end before it.
    #[inline]
    pub(crate) fn admits(&mut self, key: &[u8], seen: Seen<'_>) -> bool {
        match seen {
            Seen::Tombstone if self.len == self.max_len => return false,
            Seen::Tombstone => {
                self.len += 1;
                if self.is_long() {
                    self.last_key.clear();
                    self.last_key.extend_from_slice_copy(key);
                }
            }
            _ if self.is_long() || self.ends_at_row => return false,
            _ => (self.len, self.max_len, self.is_all) = (0, LONG_RUN, false),
        }
        true
    }

    /// Returns the bound of the keys that later scans should skip, if there are such keys. `next`
    /// is where the step has ended.
    pub(crate) fn bound(&self, next: Option<&Bytes>, backward: bool) -> Option<Bytes> {
        if self.is_long() {
            // New keys often follow the last tombstone, and would split a longer span.
            let suffix: &[u8] = if backward { b"" } else { b"\0" };
            return Some([&self.last_key[..], suffix].concat().into());
        }
        // A fetch does not return the tombstones in SSTables.
        next.filter(|_| self.is_all).cloned()
    }

    /// Returns true if a step with a [bound](Self::bound) has read many keys, or may have needed a
    /// fetch.
    pub(crate) fn is_costly(&self) -> bool {
        !(LONG_RUN..COSTLY_RUN).contains(&self.len)
    }

    fn is_long(&self) -> bool {
        self.is_all && self.len >= LONG_RUN
    }
}

//! The rows of a scan.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Row};

/// Values up to this size are copied when they are read. A clone updates a shared reference count,
/// which is slower if many threads read.
pub(crate) const MAX_COPIED_BYTES: usize = 1024;

/// Number of rows for which memory is allocated first.
const FIRST_ROWS: usize = 128;

/// The rows of a page. The keys and the small values share one allocation.
pub(crate) struct PackedRows {
    /// Number of rows that are wanted. There may be more.
    max_rows: usize,
    bytes: Vec<u8>,
    rows: Vec<PackedRow>,
    /// The values that are not in the bytes.
    large: Vec<Bytes>,
}

struct PackedRow {
    /// Where the key ends in the bytes. It begins where the row before ends.
    key_end: usize,
    end: usize,
    version_ts: Timestamp,
    is_large: bool,
}

impl PackedRows {
    pub(crate) fn new(max_rows: usize) -> Self {
        Self {
            max_rows,
            bytes: Vec::new(),
            rows: Vec::with_capacity(max_rows.min(FIRST_ROWS)),
            large: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, key: &[u8], version_ts: Timestamp, value: &Bytes) {
        let is_large = value.len() > MAX_COPIED_BYTES;
        let packed_value = if is_large { &[] } else { &value[..] };
        let row_bytes = key.len() + packed_value.len();
        if self.bytes.capacity() - self.bytes.len() < row_bytes {
            // Most rows have about the same size. Grows in large steps, since each copies all.
            let rows = (3 * self.rows.len()).max(FIRST_ROWS);
            let left = self.max_rows.checked_sub(self.rows.len()).filter(|left| *left > 0);
            let bytes = left.map_or(rows, |left| left.min(rows)) * row_bytes;
            self.bytes.reserve_exact(bytes.min(MAX_PAGE_BYTES).max(row_bytes));
        }
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(packed_value);
        if is_large {
            self.large.push(value.clone());
        }
        self.rows.push(PackedRow { key_end, end: self.bytes.len(), version_ts, is_large });
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn into_rows(mut self) -> Vec<Row> {
        // A caller may keep a single row for long, and all of the memory with it.
        if self.bytes.capacity() > 2 * self.bytes.len() {
            self.bytes.shrink_to_fit();
        }
        let bytes = Bytes::from(self.bytes);
        let (mut begin, mut large) = (0, self.large.into_iter());
        let row = |PackedRow { key_end, end, version_ts, is_large }| {
            let key = bytes.slice(begin..key_end);
            begin = end;
            let large = if is_large { large.next() } else { None };
            Row { key, version_ts, value: large.unwrap_or_else(|| bytes.slice(key_end..end)) }
        };
        self.rows.into_iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_rows_keep_keys_and_values() {
        let sizes = [0, 1, MAX_COPIED_BYTES, MAX_COPIED_BYTES + 1, 3];
        let mut packed = PackedRows::new(2);
        let row = |at: usize| Row {
            key: vec![at as u8; at + 1].into(),
            version_ts: Timestamp::from_physical_us(at as u64),
            value: vec![at as u8; sizes[at]].into(),
        };
        let rows: Vec<_> = (0..sizes.len()).map(row).collect();
        rows.iter().for_each(|row| packed.push(&row.key, row.version_ts, &row.value));
        assert_eq!(packed.into_rows(), rows);
    }
}

//! Pages of a scan.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Page, ScanRequest};

use super::Engine;
use crate::{
    memtable::ReadError,
    read::{
        LoadedRows, MAX_PAGE_KEYS, Miss, PackedRows, Wanted, max_rows_of, page_with_loaded,
        resume_of,
    },
};

/// Keys that are read together, at least, where fewer rows are wanted. Some may have no value.
const MIN_READ_KEYS: usize = 16;

/// Bytes of rows that the first load of a page reads, at least and, as a multiple of that, at most.
const LEAST_LOAD_BYTES: u64 = 4 * 1024;
const FIRST_LOAD_FACTOR: u64 = 80;

/// Loads after which a page of a scan may end before its next row: in a span of deleted keys, it
/// may lie far away.
const MAX_PAGE_LOADS: usize = 16;

impl Engine {
    /// Returns a page of a span within the bounds, from the latest state or as of `as_of`. `loaded`
    /// are the rows that were loaded for it. It ends early if many loads have not found a row.
    ///
    /// # Errors
    ///
    /// [`Miss`].
    pub fn scan(
        &self,
        scan: &ScanRequest,
        as_of: Option<Timestamp>,
        loaded: &LoadedRows,
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        let (memtable, loaded) = (&self.memtable, loaded.of(self.readable.current()));
        let begin = (&scan.begin[..]).max(&self.bounds.begin[..]);
        let ends = [scan.end.as_deref(), self.bounds.end.as_deref()];
        let end = ends.into_iter().flatten().min();
        let max_rows = max_rows_of(scan);
        let (mut rows, mut bytes) = (PackedRows::new(max_rows), 0);
        let at_ts = as_of.unwrap_or(Timestamp::MAX);
        let (mut next, mut keys) = (None::<Bytes>, 0);
        let mut wanted = None;
        // A page of the memtable ends before rows that are not in memory.
        while rows.len() < max_rows && bytes < MAX_PAGE_BYTES && keys < MAX_PAGE_KEYS {
            // Most keys have a row, so no more keys are needed than rows. If many were deleted,
            // each step is twice as long as the last one.
            let wanted_keys = (max_rows - rows.len()).max(MIN_READ_KEYS).max(keys);
            let max_keys = wanted_keys.min(MAX_PAGE_KEYS - keys);
            let take = |key: &[u8], version_ts, value: &Bytes| {
                let has_room = rows.len() < max_rows && bytes < MAX_PAGE_BYTES;
                if has_room {
                    bytes += key.len() + value.len();
                    rows.push(key, version_ts, value);
                }
                has_room
            };
            let span = match &next {
                None => (begin, end),
                Some(end) if scan.backward => (begin, Some(&end[..])),
                Some(begin) => (&begin[..], end),
            };
            let backward = scan.backward;
            match page_with_loaded(memtable, loaded, span, at_ts, backward, max_keys, take) {
                Ok(page) => {
                    keys += page.keys.max(1);
                    next = page.next;
                }
                Err(ReadError::Collected(_)) => return Err(Miss::Collected),
                Err(ReadError::NotInMemory) => {
                    let (begin, end) = span;
                    let missing_rows = (max_rows - rows.len()) as u64;
                    // An estimate, because rows may differ. It grows with each load of this page.
                    let least_bytes = LEAST_LOAD_BYTES << loaded.len().min(16);
                    let missing_bytes = (missing_rows * memtable.mean_row_bytes() / 16 * 17)
                        .clamp(least_bytes, FIRST_LOAD_FACTOR * least_bytes);
                    wanted = Some(Wanted::Span {
                        begin: Bytes::copy_from_slice(begin),
                        end: end.map(Bytes::copy_from_slice),
                        backward,
                        bytes: missing_bytes.min((MAX_PAGE_BYTES - bytes) as u64),
                    });
                    break;
                }
            }
            if next.is_none() {
                break;
            }
        }
        work.keys(keys, bytes);
        if next.is_none()
            && let Some(wanted) = wanted
        {
            return Err(Miss::Rows { wanted, short_page: None });
        }
        let page = Box::new(Page {
            as_of_ts: as_of.unwrap_or(memtable.last_ts()),
            rows: rows.into_rows(),
            deletes: Vec::new(),
            deleted_spans: Vec::new(),
            resume: resume_of(scan, &self.bounds, next),
        });
        match wanted.filter(|_| loaded.len() < MAX_PAGE_LOADS) {
            Some(wanted) => Err(Miss::Rows { wanted, short_page: Some(page) }),
            None => Ok(page),
        }
    }
}

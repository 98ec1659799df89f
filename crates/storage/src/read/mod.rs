//! Reads beyond the memtable: fetches of rows from SSTables, and the pages that combine both.

mod answer;
mod cold_read;
mod fetch;
mod fetched_rows;
mod hidden_keys;
mod packed_rows;
mod pages;
mod row_reader;
mod salvage;
mod tombstone_run;

pub use answer::{Answer, FoundValue, Miss};
pub use cold_read::{ColdKey, ColdSpan, KEPT_READS};
pub use fetch::Wanted;
pub(crate) use fetch::{Fetch, Fetched, LatestRow, LatestRows, Step};
pub use fetched_rows::FetchedRows;
pub(crate) use fetched_rows::page_with_fetched;
pub(crate) use packed_rows::{MAX_COPIED_BYTES, PackedRows};
pub use pages::span_of;
pub(crate) use pages::{MAX_PAGE_KEYS, max_rows_of, page_of_writes, resume_of};
pub use row_reader::RowReader;
pub(crate) use salvage::SalvagedSpans;
pub use salvage::{ReadTable, SalvagedSpan};
pub(crate) use tombstone_run::TombstoneRun;

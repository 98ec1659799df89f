//! Reads beyond the memtable: loads of rows from SSTables, and the pages that combine both.

mod answer;
mod cold_read;
mod hidden_keys;
mod load;
mod loaded_rows;
mod packed_rows;
mod pages;
mod row_reader;
mod salvage;
mod tombstone_run;

pub use answer::{Answer, FoundValue, Miss};
pub use cold_read::{ColdKey, ColdSpan, KEPT_READS};
pub use load::Wanted;
pub(crate) use load::{LatestRow, LatestRows, Load, Loaded, Step};
pub use loaded_rows::LoadedRows;
pub(crate) use loaded_rows::page_with_loaded;
pub(crate) use packed_rows::{MAX_COPIED_BYTES, PackedRows};
pub use pages::span_of;
pub(crate) use pages::{MAX_PAGE_KEYS, max_rows_of, page_of_writes, resume_of};
pub use row_reader::RowReader;
pub(crate) use salvage::SalvagedSpans;
pub use salvage::{ReadTable, SalvagedSpan};
pub(crate) use tombstone_run::TombstoneRun;

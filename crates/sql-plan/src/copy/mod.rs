//! The formats of `COPY`: text, CSV and binary.
//!
//! In each of them the data is a sequence of *records*: an optional header, one for each row, and
//! an optional end. A `COPY` in batches is cut between records.

mod binary;
mod format;
mod options;
mod text;

pub use format::{CopyData, CopyFormat, CopyTarget, RecordFinder};
pub(crate) use options::Direction;

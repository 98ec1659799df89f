//! Rows as text: JSON lines, CSV, and the lines of `scan`.
//!
//! Invariants:
//! - Any key and value read back as the same bytes, in each format, unless it is `--plain`.
//! - A backslash in JSON or CSV is an escape only in a row that is marked as `escaped`. So the
//!   files of other programs are taken literally.
//! - Input that is skipped or guessed at causes a warning, unless it is blank.
//! - The memory of a reader does not grow with the number of rows, unless one object has them all.

mod csv_cells;
mod csv_layout;
mod csv_reader;
mod csv_writer;
mod etcd_reader;
pub(super) mod format;
pub(super) mod json;
mod json_reader;
mod json_shape;
mod lines;
pub(super) mod object;
pub(super) mod options;
pub(super) mod reader;
pub(super) mod record;
#[cfg(test)]
mod tests;
pub(super) mod text;
pub(super) mod writer;

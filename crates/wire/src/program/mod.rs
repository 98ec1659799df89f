//! Scan programs, which filter, project and aggregate the rows of SQL inside a shard. See
//! `docs/design/scan-programs.md`.
//!
//! Invariants:
//! - Each [`Program`] is within the limits, and refers only to fields that it reads.
//! - A run never fails and never panics, with any bytes as its rows.
//! - A row is dropped, cut or counted only if the filter is certain. Any other row is returned
//!   whole, so its reader gets the same result as from a plain scan.
//! - The treatment of a row depends on that row alone, and not on the bounds of its page.
//!
//! `SELECT sum(amount) FROM t WHERE kind < 200` has the filter `[Compare]` and one total:
//!
//! ```text
//! kind 7, amount 1.50     counted         kind NULL, amount 2.00   dropped
//! kind 300, amount 9.99   dropped         kind 8, amount NaN       returned whole
//! ```

mod definition;
mod fields;
mod number;
mod packed_page;
mod run;
#[cfg(test)]
mod tests;
mod valid;

pub use definition::{
    Column, Comparator, Constant, Definition, Field, Format, Output, Step, Total, Truth,
};
pub use number::{MAX_SCALE, Number, Subtotal};
pub use packed_page::{PackedPage, PackedRows};
pub use run::{MAX_PACKED_BYTES, MAX_RUN_ROWS, Run};
pub use valid::{
    MAX_COMPARED_BYTES, MAX_DEPTH, MAX_FIELDS, MAX_LIST_ITEMS, MAX_PROGRAM_BYTES, MAX_STEPS,
    MAX_TOTALS, Program, ProgramScan,
};

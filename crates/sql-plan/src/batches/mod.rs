//! Batches: up to 1,024 rows as one column for each [slot](crate::expr), and the work on them that
//! needs no future.

mod batch;
mod builder;
mod decoder;
mod evaluation;

pub use batch::{Batch, MAX_BATCH_BYTES, MAX_BATCH_ROWS};
pub use builder::BatchBuilder;
pub use decoder::RowDecoder;
pub use evaluation::BatchEvaluation;

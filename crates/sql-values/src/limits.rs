//! The limits of a statement.

use crate::{error::Result, memory::check_growth, work};

/// The stack that a thread needs to run any statement within the limits.
pub const STACK_BYTES: usize = 256 << 20;

/// The memory for the sorts, hash tables and other intermediate results of a statement.
pub const MAX_MEMORY_BYTES: usize = 256 << 20;

/// The data of one `COPY FROM`.
pub const MAX_COPY_BYTES: usize = 256 << 20;

/// The record of a transaction's statements. A larger transaction can't be replayed.
pub const MAX_RECORD_BYTES: usize = 320 << 20;

/// The keys that a transaction checks at its commit.
pub const MAX_DEFERRED_BYTES: usize = 256 << 20;

/// The rows of the cursors of a session. Its statements from `PREPARE` may take as much.
pub const MAX_SESSION_BYTES: usize = 256 << 20;

/// The size of a string or an array that a function returns.
pub const MAX_VALUE_BYTES: usize = 64 << 20;

/// The nesting of records within records.
pub const MAX_NESTED_RECORDS: usize = 128;

/// The nesting of composite types and domains within each other.
pub const MAX_NESTED_TYPES: usize = 32;

/// The dimensions of an array.
pub const MAX_DIMENSIONS: usize = 6;

/// The text of a JSON value.
pub const MAX_JSON_BYTES: usize = 16 << 20;

/// The nesting of a `jsonb`.
pub const MAX_JSON_DEPTH: usize = 128;

/// The height of a syntax tree. Each operator of a chain counts, except for `AND` and `OR`.
pub const MAX_DEPTH: usize = 1000;

/// The same for a plan, in which views and the queries of `WITH` lie below their names.
pub const MAX_PLAN_DEPTH: usize = 10_000;

/// The words, constants and signs in the text of one message.
pub const MAX_TOKENS: usize = 1 << 20;

/// The queries and the items of `FROM` in a statement, with those in its views.
pub const MAX_RELATIONS: usize = 2000;

/// The columns of all those relations, and the references to them.
pub const MAX_SLOTS: usize = 1 << 20;

/// The columns of a table or a result.
pub const MAX_COLUMNS: usize = 1600;

/// The steps of one call of a function that can't be cancelled. They take a few seconds.
pub(crate) const MAX_UNINTERRUPTED_STEPS: usize = 1 << 30;

/// Checks the size of a value before it is built.
pub fn check_size(bytes: usize) -> Result<()> {
    if bytes > MAX_VALUE_BYTES {
        fail!(LimitExceeded, "a value may have at most {} MiB", MAX_VALUE_BYTES >> 20);
    }
    Ok(())
}

/// Checks a function whose time is the product of two sizes, and which [spends](work::spend) that.
/// It is limited only in a place where it can't be cancelled, such as the expression of an index.
pub fn check_work(size: usize, other: usize) -> Result<()> {
    if size.saturating_mul(other) > MAX_UNINTERRUPTED_STEPS && !work::can_stop() {
        fail!(LimitExceeded, "the arguments are too large to compare them with each other");
    }
    Ok(())
}

/// Checks the intermediate results of a statement, which have grown by `more_bytes` to `bytes`.
pub fn check_memory(bytes: usize, more_bytes: usize) -> Result<()> {
    if bytes > MAX_MEMORY_BYTES {
        fail!(
            OutOfMemory,
            "a statement may use {} MiB for its intermediate results",
            MAX_MEMORY_BYTES >> 20
        );
    }
    check_growth(bytes, more_bytes)
}

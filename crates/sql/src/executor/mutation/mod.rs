//! Writes. Each row of each statement passes the same stages, also that of `COPY`, of `ON CONFLICT`
//! and of the action of a foreign key.
//!
//! | stage | when | where |
//! | --- | --- | --- |
//! | 1. values and defaults | for each row | `Pipeline::new_row` |
//! | 2. generated columns, `NOT NULL`, `CHECK` | for each row | `Pipeline::new_row` |
//! | 3. `ON CONFLICT` | for 1,024 rows | `upsert.rs` |
//! | 4. `RETURNING`, keys, index entries, events of keys | for each row | `Pipeline::change` |
//! | 5. unique keys; the writes reach the transaction | after all reads | `WriteSet::apply` |
//! | 6. actions of foreign keys, which begin again at 1; checks | last | `Nested::enforce` |
//!
//! An [increment](crate::store::Increments) that is left to the commit passes none of them. Its
//! plan has shown that only the bounds of its sums can fail.
//!
//! Left out: triggers. Those before a row belong between stages 1 and 2, and those after it are
//! events like the ones that stage 6 takes from its queue.

mod deferrable_keys;
mod foreign_keys;
mod nested;
mod pipeline;
mod statement;
mod upsert;
mod write_set;

pub(crate) use foreign_keys::check_deferred;
pub(crate) use nested::Nested;
pub(crate) use write_set::WriteSet;

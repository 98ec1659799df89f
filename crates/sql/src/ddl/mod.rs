//! Creates, changes and drops objects, as a part of the transaction.

mod alter;
mod columns;
mod constraints;
mod create;
mod definer;
mod drop;
mod enums;
mod indexes;
mod sequences;

pub(crate) use definer::Definer;

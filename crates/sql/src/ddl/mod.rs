//! Creates, changes and drops objects, as a part of the transaction.

mod constraints;
mod create;
mod definer;
mod drop;

pub(crate) use definer::Definer;

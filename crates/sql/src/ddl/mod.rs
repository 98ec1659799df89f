//! Creates, changes and drops objects, as a part of the transaction.

mod alter;
mod beginning;
mod columns;
mod composites;
mod constraints;
mod create;
mod definer;
mod domains;
mod drop;
mod enums;
mod extensions;
mod indexes;
mod like;
mod query_table;
mod reindex;
mod resharding;
mod schemas;
mod sequences;
mod storage;
mod user_types;

pub(crate) use beginning::begin;
pub(crate) use definer::Definer;
pub(crate) use query_table::Query;

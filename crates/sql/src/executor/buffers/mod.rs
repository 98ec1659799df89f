//! The structures in which operators keep rows. They know no plan and no expression.
//!
//! Invariant: none of them returns its rows in another order because it has spilled. So the load of
//! a node changes no answer, and a replay repeats it.

mod block_file;
mod join_table;
mod key_table;
mod memory;
mod runs;
mod sorter;
mod spool;

pub(super) use block_file::BlockFile;
pub(super) use join_table::{JoinTable, JoinTableBuilder};
pub(super) use key_table::{KeyTable, hashes_of};
pub(super) use memory::Memory;
pub(super) use sorter::{Sorted, Sorter};
pub(super) use spool::{Spool, SpoolCursor};

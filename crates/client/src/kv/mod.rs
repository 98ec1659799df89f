//! Reads and writes outside of transactions.

mod arithmetic;
mod many_reads;
pub(crate) mod program_reader;
mod read_leases;
mod reads;
pub(crate) mod rows;
pub(crate) mod scan;
pub(crate) mod snapshot;
mod writes;

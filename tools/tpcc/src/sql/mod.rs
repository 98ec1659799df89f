//! TPC-C in the SQL of PostgreSQL, with the same statements for each server.

mod check;
mod columns;
mod database;
mod load;
mod new_order;
mod server;
mod session;
mod statements;

pub use database::{SqlDataset, SqlTpcc};
pub use server::{connect, explained};

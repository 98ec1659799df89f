//! A database in a directory: acknowledged writes are still stored at the next start.
//!
//! `cargo run -p palisade --example on_disk -- DIRECTORY`, several times
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use palisade::{Error, Table};

fn main() -> Result<(), Error> {
    let directory = std::env::args().nth(1).unwrap_or_else(|| "palisade-example".to_owned());
    println!("visit {} to {directory}", visit(&directory)?);
    Ok(())
}

/// Counts a visit, and returns the number of all visits.
pub(crate) fn visit(directory: &str) -> Result<u64, Error> {
    let db = palisade::open_blocking(&format!("file:{directory}"))?;
    let visits: Table<String, u64, _> = Table::open(&db, "visits")?;
    db.transact(|tx| {
        let count = visits.get_for_update(tx, "home")?.unwrap_or(0) + 1;
        visits.put_in(tx, "home", &count)?;
        Ok(count)
    })
}

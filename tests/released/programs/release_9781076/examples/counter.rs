//! Threads count in one key. They do not wait for each other's transactions.
//!
//! `cargo run -p palisade --example counter`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::thread;

use palisade::{Error, Table};

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    let visits: Table<String, i64, _> = Table::open(&db, "visits")?;
    thread::scope(|scope| {
        let count = || (0..250).try_for_each(|_| db.add(visits.key("home"), 1).map(drop));
        let threads = [(); 4].map(|()| scope.spawn(count));
        threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })?;
    let total = visits.get("home")?;
    println!("{total:?} visits");
    assert_eq!(total, Some(1_000));
    Ok(())
}

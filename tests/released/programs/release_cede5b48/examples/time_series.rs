//! Measurements of many sensors, in a typed table. The rows of a sensor lie together, in the order
//! of their time.
//!
//! `cargo run -p palisade --example time_series`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use palisade::{Error, Prefix, Table};

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    // The key: a sensor, and seconds since 1970. The value: degrees.
    let measured: Table<(String, i64), f64, _> = Table::open(&db, "measured")?;
    for minute in 0..60 {
        measured.put(("cellar", 1_700_000_000 + 60 * minute), &(12.0 + minute as f64 / 60.0))?;
        measured.put(("roof", 1_700_000_000 + 60 * minute), &(31.0 - minute as f64 / 10.0))?;
    }

    let cellar = measured.rows(Prefix(("cellar",))).all()?;
    let sum: f64 = cellar.iter().map(|(_, degrees)| degrees).sum();
    println!("the cellar has {:.1} degrees on average", sum / cellar.len() as f64);
    assert_eq!(cellar.len(), 60);

    // Any span of the keys can be read: here the last three rows of the roof.
    for row in measured.rows(Prefix(("roof",))).backward().limit(3) {
        let ((_, second), degrees) = row?;
        println!("{degrees:.1} degrees on the roof at {second}");
    }
    Ok(())
}

//! Writes a key and reads it, in a database in memory.
//!
//! `cargo run -p palisade --example hello`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

pub(crate) fn main() -> Result<(), palisade::Error> {
    let db = palisade::open_blocking("mem:")?;
    db.put("greeting", "hello")?;
    let found = db.get("greeting")?.expect("it was just written");
    println!("{}, written at {}", String::from_utf8_lossy(&found.value), found.version_ts);
    Ok(())
}

//! A copy of some settings in memory, which follows the database.
//!
//! `cargo run -p palisade --example watch`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::{collections::BTreeMap, thread};

use palisade::{DataChange, Error, Prefix};

pub(crate) fn main() -> Result<(), Error> {
    let db = palisade::open_blocking("mem:")?;
    db.put("settings/color", "blue")?;

    // Read the present state, then everything that changes after it.
    let snapshot = db.snapshot();
    let rows = snapshot.scan_prefix("settings/").all()?;
    let mut settings: BTreeMap<_, _> = rows.into_iter().map(|row| (row.key, row.value)).collect();
    let read_ts = snapshot.at_ts().expect("it was read");
    let mut watch = db.watch_after(Prefix("settings/"), read_ts)?;

    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            db.put("settings/color", "green")?;
            db.put("settings/size", "9")?;
            db.delete("settings/color")
        });
        while settings.len() != 1 || !settings.contains_key(&b"settings/size"[..]) {
            for event in watch.next_changes()? {
                println!("{:?}", event.change);
                match event.change {
                    DataChange::Put { key, value } => drop(settings.insert(key, value)),
                    DataChange::Delete { key } => drop(settings.remove(&key)),
                    DataChange::DeleteSpan(span) => settings.retain(|key, _| !span.holds(key)),
                }
            }
        }
        writing.join().expect("it does not panic")
    })?;
    Ok(())
}

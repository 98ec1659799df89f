//! The time and the memory that an empty database takes.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::Context;
use palisade_suite::TextTable;

use super::{database::Open, engine::Engine};

/// Time for work that a database does in the background once it is open.
const SETTLE: Duration = Duration::from_millis(300);

/// The names of the figures that [`measure`] returns.
pub(super) const ROWS: [&str; 2] = ["create an empty database", "open it again"];

/// Measures each engine, and returns a column for it.
pub(super) fn table(dir: &Path, engines: &[Engine], rounds: u32) -> anyhow::Result<TextTable> {
    let mut headings = vec!["time, memory".to_owned()];
    let mut rows = ROWS.map(|name| vec![name.to_owned()]);
    for engine in engines {
        headings.push(engine.name.to_owned());
        let column = measure(dir, engine.open, engine.memory_bytes, rounds as usize)?;
        rows.iter_mut().zip(column).for_each(|(row, text)| row.push(text));
    }
    Ok(TextTable { name: "opening".to_owned(), headings, rows: rows.into() })
}

/// Returns the median time of each of [`ROWS`], with the most memory that the process has gained.
fn measure(
    dir: &Path,
    open: Open,
    memory_bytes: u64,
    rounds: usize,
) -> anyhow::Result<[String; 2]> {
    let path = dir.join("empty");
    let mut rows = [(Vec::new(), 0), (Vec::new(), 0)];
    for _ in 0..rounds {
        fs::create_dir(&path)?;
        rustix::fs::sync();
        for (times, most_kib) in &mut rows {
            let (before_kib, start) = (resident_kib()?, Instant::now());
            let database = open(&path.join("database"), memory_bytes)?;
            times.push(start.elapsed());
            thread::sleep(SETTLE);
            *most_kib = resident_kib()?.saturating_sub(before_kib).max(*most_kib);
            drop(database);
        }
        fs::remove_dir_all(&path)?;
    }
    Ok(rows.map(|(mut times, most_kib)| {
        times.sort_unstable();
        format!("{:.1?}, {:.1} MiB", times[rounds / 2], most_kib as f64 / 1024.0)
    }))
}

fn resident_kib() -> anyhow::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    Ok(resident.context("the kernel reports no resident memory")?.trim().parse()?)
}

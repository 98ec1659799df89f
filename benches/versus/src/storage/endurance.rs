//! Overwrites the rows of an embedded database for a long time. Its disk space and its memory must
//! stay flat, and it must write nothing afterwards.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use fastrand::Rng;

use super::{
    steps::{ROW_BYTES, value},
    usage::{Meter, disk_bytes, memory_mib},
};
use crate::databases::{key, palisade};

/// Time after the last write in which compaction may still run, and the time observed after it.
const IDLE: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Number of keys. Each row has 272 bytes
    #[arg(long, default_value_t = 2_000_000)]
    keys: u64,
    /// Memory for rows, in MiB
    #[arg(long, default_value_t = 64)]
    memory_mib: u64,
    /// Rows that are overwritten at random in each second
    #[arg(long, default_value_t = 5_000)]
    rows_per_s: u64,
    /// Duration; a line is printed after each minute
    #[arg(long, default_value_t = 60)]
    minutes: u64,
}

pub(crate) fn run(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { keys, rows_per_s, minutes, .. } = *arguments;
    let path = dir.join("palisade");
    let database = palisade::open(&path, arguments.memory_mib << 20)?;
    let row = |number| (key(number), value(number));
    database.load(&mut (0..keys).map(row))?;
    println!("{:.0} MiB of data", keys as f64 * ROW_BYTES / f64::from(1 << 20));
    let (start, mut random) = (Instant::now(), Rng::with_seed(1));
    for second in 1..=60 * minutes {
        database.load(&mut (0..rows_per_s).map(|_| row(random.u64(..keys))))?;
        thread::sleep(Duration::from_secs(second).saturating_sub(start.elapsed()));
        if second % 60 == 0 {
            let (disk_mib, memory_mib) = (disk_bytes(&path) / f64::from(1 << 20), memory_mib()?);
            println!("minute {}: disk {disk_mib:.0} MiB, memory {memory_mib:.0} MiB", second / 60);
        }
    }
    thread::sleep(IDLE);
    let meter = Meter::start(&path)?;
    thread::sleep(IDLE);
    println!("written while idle: {} bytes", meter.usage()?.written_bytes);
    println!("disk while idle: {:.0} MiB", disk_bytes(&path) / f64::from(1 << 20));
    Ok(())
}

//! Embedded databases with the same keys and values: 16 and 256 bytes. Every write is durable when
//! it returns, and every transaction is serializable.

mod bare_sync;
pub(crate) mod fjall;
mod opening;
pub(crate) mod palisade;
mod redb;
#[cfg(feature = "rocksdb")]
pub(crate) mod rocksdb;
pub(crate) mod tasks;

use std::{
    iter,
    path::Path,
    time::{Duration, Instant},
};

use clap::Args;
use comfy_table::Table;

use bare_sync::BareSync;
use tasks::{Run, SINGLE_PUTS, TASKS, Task};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Measurements of each database; medians are reported
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Milliseconds of one measurement
    #[arg(long, default_value_t = 500)]
    millis: u64,
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Memory that each database may use for rows, in MiB. To compare with data that does not fit,
    /// limit the memory of the whole process too: the others also use the page cache
    #[arg(long, default_value_t = 1024)]
    memory_mib: u64,
    /// Runs only the tasks whose names contain this
    #[arg(long, default_value = "")]
    only: String,
    /// Runs only the databases whose names contain this
    #[arg(long, default_value = "")]
    database: String,
}

/// A row: its key and its value.
pub(crate) type Pair = ([u8; 16], [u8; 256]);

/// A database under test.
pub(crate) trait Database: Sync {
    /// Writes rows, faster than one by one.
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()>;
    /// Returns the first byte of a key's latest value.
    fn get(&self, key: &[u8; 16]) -> anyhow::Result<u8>;
    /// Writes a key durably.
    fn put(&self, key: [u8; 16], value: [u8; 256]) -> anyhow::Result<()>;
    /// Increments the first byte of a value, in a durable transaction.
    fn increment(&self, key: [u8; 16]) -> anyhow::Result<()>;
    /// Reads up to `rows` rows from a key on, and passes each value to [`touch`]. Returns how many
    /// there were.
    fn scan(&self, from: &[u8; 16], rows: usize) -> anyhow::Result<usize>;
    /// Writes random keys below `keys` durably, in `tasks` tasks of this thread. Returns how many,
    /// or `None` if all calls of the database block.
    fn put_in_tasks(&self, _tasks: usize, _keys: u64, _: Duration) -> anyhow::Result<Option<u64>> {
        Ok(None)
    }
    /// Returns the figures that only the database itself can measure, with their names.
    fn own_figures(&self, _keys: u64) -> anyhow::Result<Vec<(&'static str, f64)>> {
        Ok(Vec::new())
    }
}

/// Reads a value's first byte, and returns its length. Some databases find the length elsewhere.
fn touch(value: &[u8]) -> usize {
    std::hint::black_box(value[0]);
    value.len()
}

/// Opens a database with memory for this many bytes of rows.
pub(crate) type Open = fn(&Path, u64) -> anyhow::Result<Box<dyn Database>>;

/// All databases. Each has the settings of its documentation.
const DATABASES: &[(&str, Open)] = &[
    ("palisade, direct", |path, bytes| palisade::open(path, bytes, ::palisade::Backend::Direct)),
    ("palisade, mapped", |path, bytes| palisade::open(path, bytes, ::palisade::Backend::Mapped)),
    ("redb", redb::open),
    ("fjall", fjall::open),
    #[cfg(feature = "rocksdb")]
    ("rocksdb", rocksdb::open),
];

/// Returns the key with a number. Neighbours in number are neighbours in order.
pub(crate) fn key(number: u64) -> [u8; 16] {
    let mut key = *b"key/....../.....";
    key[4..12].copy_from_slice(&number.to_be_bytes());
    key
}

pub(crate) fn compare(dir: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let memory_bytes = arguments.memory_mib << 20;
    let databases = DATABASES.iter().filter(|(name, _)| name.contains(&arguments.database));
    let mut table = Table::new();
    table.set_header(iter::once("median").chain(databases.clone().map(|(name, _)| *name)));
    if opening::ROWS.iter().any(|name| name.contains(&arguments.only)) {
        let measure = |(_, open): &_| opening::measure(dir, *open, memory_bytes, arguments.rounds);
        let columns = databases.clone().map(measure).collect::<Result<Vec<_>, _>>()?;
        for (row, name) in opening::ROWS.into_iter().enumerate() {
            table.add_row(iter::once(name).chain(columns.iter().map(|column| &column[row][..])));
        }
    }
    let load = |(name, open): &(&str, Open)| {
        let subject = open(&dir.join(name), memory_bytes)?;
        let start = Instant::now();
        subject.load(&mut (0..arguments.keys).map(|number| (key(number), [7; 256])))?;
        println!("{name}: {} keys loaded in {:.1?}", arguments.keys, start.elapsed());
        drop(subject);
        let start = Instant::now();
        let subject = open(&dir.join(name), memory_bytes)?;
        println!("{name}: opened again in {:.1?}", start.elapsed());
        // Fills the caches, with as many rows as fit.
        let cached_keys = arguments.keys.min(memory_bytes / size_of::<Pair>() as u64);
        (0..cached_keys).try_for_each(|number| subject.get(&key(number)).map(drop))?;
        anyhow::Ok(subject)
    };
    let subjects = databases.map(load).collect::<Result<Vec<_>, _>>()?;
    let bare_sync = BareSync::create(dir)?;
    for task in TASKS.iter().filter(|task| task.name.contains(&arguments.only)) {
        let bare_sync = (task.name == SINGLE_PUTS).then_some(&bare_sync);
        let cells = measure(task, &subjects, bare_sync, arguments)?;
        let (cells, bare) = cells.split_at(subjects.len());
        table.add_row(iter::once(task.name).chain(cells.iter().map(String::as_str)));
        if let [direct, cached] = bare {
            println!("bare sync, direct: {direct}\nbare sync, through the page cache: {cached}");
        }
    }
    println!("{table}");
    Ok(())
}

/// Runs a task in all databases by turns. Returns the median of each, and then those of the bare
/// syncs.
fn measure(
    task: &Task,
    subjects: &[Box<dyn Database>],
    bare_sync: Option<&BareSync>,
    arguments: &Arguments,
) -> anyhow::Result<Vec<String>> {
    let duration = Duration::from_millis(arguments.millis);
    let mut columns = Vec::new();
    for _ in 0..arguments.rounds {
        let mut round = Vec::new();
        for subject in subjects {
            let operation = |random: &mut _| (task.operation)(&**subject, arguments.keys, random);
            round.push(tasks::run(task.threads, duration, operation)?);
        }
        if let Some(bare_sync) = bare_sync {
            round.extend(bare_sync.run(duration)?);
        }
        columns.resize(round.len(), Vec::new());
        columns.iter_mut().zip(round).for_each(|(column, run)| column.push(run));
    }
    Ok(columns.into_iter().map(median).collect())
}

fn median(mut runs: Vec<Run>) -> String {
    runs.sort_by(|one, other| one.per_s.total_cmp(&other.per_s));
    let Run { per_s, p50, p999, .. } = runs[runs.len() / 2];
    let [p50, p999] = [p50, p999].map(|latency| latency.as_secs_f64() * 1e6);
    format!("{per_s:.0}/s, p50 {p50:.2} µs, p99.9 {p999:.0} µs")
}

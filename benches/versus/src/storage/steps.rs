//! The steps of a measurement. Each prints its figures: a name, a tab and a value.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use clap::ValueEnum;
use fastrand::Rng;
use rand::{SeedableRng, rngs::SmallRng};
use rand_distr::{Distribution, Zipf};
use rustix::process::{Signal, getpid, kill_process};

use super::{
    Arguments,
    closed_loop::{self, Run},
    open_loop, overload, raw_reads,
    usage::{Meter, disk_bytes, memory_mib, peak_memory_mib},
};
use crate::databases::{Database, Open, Pair, key};

/// What a process prints before it kills itself.
pub(super) const LAST_WORDS: &str = "killed\n";

pub(super) const ROW_BYTES: f64 = size_of::<Pair>() as f64;
const THREADS: usize = 64;

/// So few keys that no database writes or merges tables for them.
const FEW_KEYS: u64 = 500;

/// Time without writes after which each database has begun what it does while it is idle.
const IDLE: Duration = Duration::from_secs(35);

/// Time after the last write of that work in which a database gives space back.
const SHRINKING: Duration = Duration::from_secs(18);

/// So few written bytes are no flush or compaction. Palisade updates its manifest after each put.
const BOOKKEEPING_BYTES: f64 = 65_536.0;

/// A part of the measurement.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Step {
    /// Random overwrites in batches
    Overwrite,
    /// Gets and scans
    Read,
    /// Overwrites of popular keys in batches
    Zipfian,
    /// Single durable puts
    Put,
    /// Twice as many rows as the database can write
    Overload,
    /// Disk space and reads after a time without writes
    Idle,
}

/// A database, and what is measured of it.
struct Steps<'a> {
    database: &'a dyn Database,
    path: &'a Path,
    keys: u64,
    ranks: Zipf<f64>,
    duration: Duration,
}

/// Creates a database and measures it. Ends with the kill of this process.
pub(super) fn all(open: Open, path: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let database = open(path, arguments.memory_mib << 20)?;
    let (keys, duration) = (arguments.keys, Duration::from_secs(arguments.seconds));
    let steps =
        Steps { database: &*database, path, keys, ranks: Zipf::new(keys as f64, 0.99)?, duration };
    let mut random = Rng::with_seed(1);
    steps.write("load", 0..keys)?;
    let rows = keys * arguments.overwritten_percent / 100;
    let mut is_overwritten = false;
    for step in &arguments.steps {
        match step {
            Step::Overwrite => {
                steps.write("overwrite of 1%", (0..keys / 100).map(|_| random.u64(..keys)))?;
                steps.write("overwrite", (0..rows).map(|_| random.u64(..keys)))?;
                is_overwritten = true;
                report("overwrite: disk / data", steps.disk_per_data());
                report("overwrite: memory, MiB", memory_mib()?);
            }
            Step::Read => steps.read()?,
            Step::Zipfian => {
                let mut popular = SmallRng::seed_from_u64(1);
                let numbers = (0..rows / 4).map(|_| steps.popular_key(&mut popular));
                steps.write("zipfian overwrite", numbers)?;
            }
            Step::Put => steps.put()?,
            Step::Overload => {
                ensure!(is_overwritten, "`overload` must follow `overwrite`");
                let duration = Duration::from_secs(arguments.overload_seconds);
                overload::run(&*database, keys, duration)?;
            }
            Step::Idle => steps.idle()?,
        }
    }
    report("most memory, with mapped files: MiB", peak_memory_mib()?);
    steps.kill()
}

/// Opens a database whose process was killed.
pub(super) fn restart(open: Open, path: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let start = Instant::now();
    let database = open(path, arguments.memory_mib << 20)?;
    ensure!(database.get(&key(arguments.keys / 2))?.is_some(), "a row is lost");
    database.put(&key(0), &value(0))?;
    report("restart, get and put: s", start.elapsed().as_secs_f64());
    let keys = arguments.keys;
    if 2.0 * keys as f64 * ROW_BYTES <= (arguments.memory_mib << 20) as f64 {
        // Palisade reads all rows in the background.
        thread::sleep(Duration::from_secs(arguments.seconds));
        (0..keys).try_for_each(|number| database.get(&key(number)).map(drop))?;
        let key_bytes = memory_mib()? * f64::from(1 << 20) / keys as f64;
        report("all rows in memory: bytes/key beyond the data", key_bytes - ROW_BYTES);
    }
    // In this process, no turn has had a large commit.
    if database.put_in_tasks(THREADS, keys, Duration::from_secs(2 * arguments.seconds))?.is_some() {
        for (name, value) in database.own_figures(keys)? {
            report(&format!("single puts: {name}"), value);
        }
    }
    Ok(())
}

impl Steps<'_> {
    /// Writes rows in batches. The cost includes the work that follows in the background.
    fn write(&self, step: &str, numbers: impl Iterator<Item = u64>) -> anyhow::Result<()> {
        let (meter, mut rows) = (Meter::start(self.path)?, 0.0);
        let numbers = numbers.inspect(|_| rows += 1.0);
        self.database.load(&mut numbers.map(|number| (key(number), value(number))))?;
        report(&format!("{step}: rows/s"), rows / meter.usage()?.seconds);
        self.settle()?;
        let (used, bytes) = (meter.usage()?, rows * ROW_BYTES);
        report(&format!("{step}: CPU µs/row"), used.cpu_s * 1e6 / rows);
        report(&format!("{step}: written / data, log included"), used.written_bytes / bytes);
        report(&format!("{step}: the same at the disk"), used.device_written_bytes / bytes);
        Ok(())
    }

    fn disk_per_data(&self) -> f64 {
        disk_bytes(self.path) / (self.keys as f64 * ROW_BYTES)
    }

    /// Draws the number of a key from a Zipf distribution. Popular keys are no neighbours.
    fn popular_key(&self, random: &mut SmallRng) -> u64 {
        let rank = self.ranks.sample(random) as u64;
        rank.wrapping_mul(2_654_435_761) % self.keys
    }

    fn idle(&self) -> anyhow::Result<()> {
        let meter = Meter::start(self.path)?;
        thread::sleep(IDLE);
        self.wait_for_silence(|| Ok(()))?;
        thread::sleep(SHRINKING);
        let data_bytes = self.keys as f64 * ROW_BYTES;
        report("idle: written / data", meter.usage()?.written_bytes / data_bytes);
        report("idle: disk / data", self.disk_per_data());
        self.read_absent_keys_and_spans("idle: ")
    }

    /// Waits for the background work of the writes so far, but not for that of an idle database.
    fn settle(&self) -> anyhow::Result<()> {
        self.wait_for_silence(|| self.stay_busy())
    }

    /// Waits until the database has written no rows for two seconds. Calls `before` for each try.
    fn wait_for_silence(&self, before: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
        for _ in 0..300 {
            before()?;
            let meter = Meter::start(self.path)?;
            thread::sleep(Duration::from_secs(2));
            if meter.usage()?.written_bytes < BOOKKEEPING_BYTES {
                return Ok(());
            }
        }
        anyhow::bail!("the database still writes after ten idle minutes")
    }

    fn read(&self) -> anyhow::Result<()> {
        let Self { database, keys, duration, .. } = *self;
        let get = |random: &mut Rng| {
            ensure!(database.get(&key(random.u64(..keys)))?.is_some(), "a row is lost");
            Ok(())
        };
        self.stay_busy()?;
        // Fills the caches.
        closed_loop::run(THREADS, duration / 2, get)?;
        let raw_path = self.path.with_extension("raw");
        let raw_file = (&*raw_path, (keys * ROW_BYTES as u64).div_ceil(1 << 20));
        raw_reads::measure(raw_file, (THREADS, duration / 2), |run| self.time("raw read", run))?;
        self.stay_busy()?;
        self.time("get", &|| closed_loop::run(THREADS, duration, get))?;
        self.time("get, 2 threads", &|| closed_loop::run(2, duration / 4, get))?;
        self.stay_busy()?;
        self.read_absent_keys_and_spans("")?;
        database.own_figures(keys)?.into_iter().for_each(|(name, value)| report(name, value));
        let get_popular = |random: &mut Rng| {
            let number = self.popular_key(&mut SmallRng::seed_from_u64(random.u64(..)));
            database.get(&key(number)).map(drop)
        };
        self.stay_busy()?;
        closed_loop::run(THREADS, 2 * duration, get_popular)?;
        self.time("zipfian get", &|| closed_loop::run(THREADS, duration / 2, get_popular)).map(drop)
    }

    /// Writes a row, so that the work of an idle database does not begin during the next reads.
    fn stay_busy(&self) -> anyhow::Result<()> {
        self.put_one(0)
    }

    fn read_absent_keys_and_spans(&self, prefix: &str) -> anyhow::Result<()> {
        let Self { database, keys, duration, .. } = *self;
        let get_absent = |random: &mut Rng| {
            let mut key = key(random.u64(..keys));
            key[15] = b'!';
            database.get(&key).map(drop)
        };
        // Loads the filters.
        closed_loop::run(2, duration / 8, get_absent)?;
        let step = format!("{prefix}get of an absent key");
        self.time(&step, &|| closed_loop::run(2, duration / 4, get_absent))?;
        let scan =
            |random: &mut Rng| database.scan(&key(random.u64(..keys))..&key(keys), 1_000).map(drop);
        let step = format!("{prefix}scan of 1,000 rows");
        self.time(&step, &|| closed_loop::run(1, duration / 2, scan)).map(drop)
    }

    /// Measures operations that read. Returns how many ran in a second.
    fn time(&self, step: &str, run: &dyn Fn() -> anyhow::Result<Run>) -> anyhow::Result<f64> {
        let meter = Meter::start(self.path)?;
        let Run { per_s, p99, .. } = run()?;
        let used = meter.usage()?;
        let count = per_s * used.seconds;
        report(&format!("{step}: /s"), per_s);
        report(&format!("{step}: p99 µs"), p99.as_secs_f64() * 1e6);
        report(&format!("{step}: CPU µs"), used.cpu_s * 1e6 / count);
        report(&format!("{step}: pages read"), used.read_bytes / 4096.0 / count);
        Ok(per_s)
    }

    /// Measures durable puts: as fast as possible, then at half of that rate.
    fn put(&self) -> anyhow::Result<()> {
        let put = |keys| move |random: &mut Rng| self.put_one(random.u64(..keys));
        let run = || closed_loop::run(THREADS, 2 * self.duration, put(self.keys));
        let per_s = self.time("durable put", &run)? / 2.0;
        self.settle()?;
        let on_few_keys = || closed_loop::run(THREADS, self.duration, put(FEW_KEYS));
        self.time("durable put on few keys", &on_few_keys)?;
        for (step, keys) in [("half the rate", self.keys), ("the same on few keys", FEW_KEYS)] {
            let measured = open_loop::run(THREADS, per_s, 2 * self.duration, put(keys))?;
            let millis = |duration: Duration| duration.as_secs_f64() * 1e3;
            report(&format!("{step}: p99.9 ms"), millis(measured.p999));
            report(&format!("{step}: max ms"), millis(measured.max));
            report(&format!("{step}: longest pause ms"), millis(measured.longest_gap));
            self.settle()?;
        }
        let meter = Meter::start(self.path)?;
        if let Some(puts) = self.database.put_in_tasks(THREADS, self.keys, 2 * self.duration)? {
            let used = meter.usage()?;
            report("durable put, tasks of one thread: /s", puts as f64 / used.seconds);
            report("durable put, tasks of one thread: CPU µs", used.cpu_s * 1e6 / puts as f64);
        }
        Ok(())
    }

    fn put_one(&self, number: u64) -> anyhow::Result<()> {
        self.database.put(&key(number), &value(number))
    }

    fn kill(&self) -> anyhow::Result<()> {
        thread::scope(|scope| {
            let put = |random: &mut Rng| self.put_one(random.u64(..self.keys));
            scope.spawn(move || closed_loop::run(THREADS, 2 * self.duration, put));
            thread::sleep(self.duration);
            print!("{LAST_WORDS}");
            Ok(kill_process(getpid(), Signal::KILL)?)
        })
    }
}

/// Returns a value that does not begin with 0. Half of it can be compressed.
pub(super) fn value(number: u64) -> [u8; 256] {
    let mut value = [7; 256];
    Rng::with_seed(number).fill(&mut value[128..]);
    value
}

pub(super) fn report(name: &str, value: f64) {
    println!("{name}\t{value}");
    eprintln!("{name}: {value:.2}");
}

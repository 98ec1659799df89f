//! Counts the costs of one workload at one batch size, in this process.

use std::{fmt, iter, time::Duration};

use clap::ValueEnum;
use palisade::Client;
use palisade_wire::ShardStatus;

use crate::{
    callers::Callers,
    cluster::Cluster,
    costs::{Costs, Count},
    counters::{Counters, PROFILES},
    embedded,
    failure::Failure,
    listener::Terminal,
    sql::QUERY_ROWS,
    workload::{Load, MAX_BATCH, Workload},
};

/// Operations between two looks at the flushes.
const STRETCH_OPERATIONS: usize = 4 * MAX_BATCH;

/// The limit of a run that waits for a flush.
const MAX_OPERATIONS: usize = 1 << 20;

/// Virtual time in which the leaders spread over the nodes.
const SETTLING: Duration = Duration::from_secs(30);

/// Virtual time in which the memtables collect the garbage of the loading. It would otherwise fall
/// into some runs of reads, and not into others.
const COLLECTING: Duration = Duration::from_secs(3);

/// The transactions of a terminal that make its plans, its read leases and its kept locks.
const WARM_UP_TRANSACTIONS: usize = 20 * 23;

/// A workload with a batch size, written as `put/64`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) workload: Workload,
    batch: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let workload = self.workload.to_possible_value().expect("none is hidden");
        write!(f, "{}/{}", workload.get_name(), self.batch)
    }
}

impl Case {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let of = |&workload| [1, MAX_BATCH].map(|batch| Self { workload, batch });
        let all = Workload::value_variants().iter().flat_map(of);
        let has_batches =
            |workload: Workload| workload.query().is_none() && !workload.uses_listener();
        all.filter(move |case| case.batch == 1 || has_batches(case.workload))
    }

    /// Returns the costs of one operation. The working directory takes the data.
    pub(crate) fn count(self) -> Result<Costs, Failure> {
        if self.workload == Workload::EmbeddedPut {
            return palisade_client::block_on(async {
                let db = palisade::open("file:data").await?;
                let load = Load::prepare(self.workload, self.batch, db.clone()).await?;
                embedded::enter_virtual_time(db.clone());
                self.count_on(&db, async |first| self.run(&db, &load, first).await).await
            });
        }
        if self.workload.query().is_some() {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
            return runtime.block_on(async {
                let db = palisade::open("mem:").await?;
                let load = Load::prepare(self.workload, self.batch, db.clone()).await?;
                embedded::enter_virtual_time(db.clone());
                // The first run plans the query.
                load.operate(0).await?;
                self.count_on(&db, async |first| self.run(&db, &load, first).await).await
            });
        }
        let mut cluster = Cluster::start(self.workload.ranges())?;
        let addresses = cluster.addresses.clone();
        if self.workload.uses_listener() {
            cluster.wait_for_listener();
        }
        cluster.run(async {
            let db = Client::connect_local(&addresses, Default::default()).await?;
            tokio::time::sleep(SETTLING).await;
            if self.workload.uses_listener() {
                return Box::pin(self.count_terminal(&db)).await;
            }
            let load = Load::prepare(self.workload, self.batch, db.clone()).await?;
            if !self.workload.writes() {
                tokio::time::sleep(COLLECTING).await;
            }
            self.count_on(&db, async |first| self.run(&db, &load, first).await).await
        })
    }

    async fn count_terminal(self, db: &Client) -> Result<Costs, Failure> {
        let mut terminal = Terminal::prepare(self.workload, db).await?;
        for _ in 0..WARM_UP_TRANSACTIONS {
            terminal.transact().await?;
        }
        let operations = self.workload.fixed_operations().expect("a terminal has a number");
        let run = async |_: &[ShardStatus]| {
            for _ in 0..operations {
                terminal.transact().await?;
            }
            db.compact().await?;
            Ok(operations)
        };
        self.count_on(db, run).await
    }

    /// Counts a run, which takes the first status of the shards and returns its operations.
    async fn count_on(
        self,
        db: &Client,
        run: impl AsyncFnOnce(&[ShardStatus]) -> Result<usize, Failure>,
    ) -> Result<Costs, Failure> {
        let first = shards(db).await?;
        let before = Counters::read(PROFILES[0])?;
        let operations = run(&first).await?;
        let after = Counters::read(PROFILES[1])?;
        let last = shards(db).await?;
        // The changes of a terminal's short run fit the record of a checkpoint.
        let must_flush = self.workload.writes() && !self.workload.uses_listener();
        if must_flush && !have_flushed(&first, &last) {
            return Err("the run has ended before a flush".into());
        }
        let rise = |of: fn(&ShardStatus) -> u64| {
            last.iter().map(of).sum::<u64>() - first.iter().map(of).sum::<u64>()
        };
        let totals = [
            (Count::Instructions, after.instructions()? - before.instructions()?),
            (Count::Allocations, after.allocations - before.allocations),
            (Count::CopiedBytes, after.copied_bytes - before.copied_bytes),
            (Count::LogEntries, rise(|shard| shard.log_entries)),
            (Count::LogBytes, rise(|shard| shard.log_bytes)),
            (Count::Messages, rise(|shard| shard.messages_sent)),
            (Count::Requests, rise(|shard| shard.requests)),
        ];
        Ok(Costs::per_operation(totals, operations))
    }

    /// Runs batches, and returns the number of operations.
    async fn run(self, db: &Client, load: &Load, first: &[ShardStatus]) -> Result<usize, Failure> {
        let (workload, mut callers) = (self.workload, Callers::new(load, self.batch));
        let mut run_stretch = async || {
            for _ in 0..STRETCH_OPERATIONS / self.batch {
                if workload == Workload::EmbeddedPut && self.batch > 1 {
                    load.put_together().await?;
                } else {
                    callers.run_batch().await?;
                }
            }
            Ok::<_, Failure>(())
        };
        let Some(operations) = workload.fixed_operations() else {
            let mut operations = 0;
            loop {
                run_stretch().await?;
                operations += STRETCH_OPERATIONS;
                if operations >= MAX_OPERATIONS || have_flushed(first, &shards(db).await?) {
                    return Ok(operations);
                }
            }
        };
        if workload.query().is_some() {
            for _ in 0..operations / QUERY_ROWS {
                load.operate(0).await?;
            }
            return Ok(operations);
        }
        for _ in 0..operations / STRETCH_OPERATIONS {
            run_stretch().await?;
        }
        if workload.writes() {
            db.compact().await?;
        }
        Ok(operations)
    }
}

/// Returns true if each shard has written rows to SSTables. A flush also writes the history.
fn have_flushed(before: &[ShardStatus], after: &[ShardStatus]) -> bool {
    iter::zip(before, after).all(|(old, new)| new.storage.flushed_bytes > old.storage.flushed_bytes)
}

async fn shards(db: &Client) -> Result<Vec<ShardStatus>, Failure> {
    Ok(db.internal().status().await?.into_iter().flat_map(|node| node.shards).collect())
}

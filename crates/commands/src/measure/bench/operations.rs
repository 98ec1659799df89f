//! The arguments that change the operations of a workload.

use clap::{Args, ValueEnum, value_parser};
use palisade_bench::Trial;
use palisade_client::{CommitProtocol, MAX_TRANSACTION_BYTES};
use palisade_load::{Distribution, Tuning, Workload, Ycsb};

use super::values::refuse;
use crate::Failure;

#[derive(Debug, PartialEq, Args)]
pub(super) struct Operations {
    /// How keys are chosen [default: uniform; zipfian or latest for `ycsb-a` to `ycsb-f`]
    #[arg(long, value_enum)]
    distribution: Option<DistributionArgument>,
    /// Percentage of reads, for the workloads `mixed`, `register` and `ycsb-a` to `ycsb-f`
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(0..=100))]
    read_percent: Option<u32>,
    /// Number of keys in each get and each put; a batch counts as one operation
    #[arg(long, value_name = "KEYS", default_value_t = 1, value_parser = value_parser!(u32).range(1..=10_000))]
    batch: u32,
    /// Number of rows in each scan of `ycsb-e` [default: 1 to 100]
    #[arg(long, value_name = "ROWS", value_parser = value_parser!(u32).range(1..))]
    scan_length: Option<u32>,
    /// Number of watches, each on the keys of one range; they report the time from a put to its
    /// event
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u32).range(0..=10_000))]
    watches: u32,
    /// Give the clients of `tpcc` the keying and think times of its specification
    #[arg(long)]
    think_times: bool,
    /// Protocol of commits over several ranges
    #[arg(long, value_enum, default_value = "parallel")]
    commit_protocol: ProtocolArgument,
    /// Let reads for update return the values of commits that are not replicated yet
    #[arg(long)]
    speculative_reads: bool,
    /// Give each client its own connections, instead of those of its thread
    #[arg(long)]
    own_connections: bool,
    /// Seed for the choice of keys
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Operations {
    pub(super) fn apply(&self, mut trial: Trial) -> Result<Trial, Failure> {
        self.check_workload(&trial)?;
        self.check_sizes(&trial)?;
        trial.tpcc.iter_mut().for_each(|tpcc| tpcc.think_times = self.think_times);
        let tuning = Tuning {
            distribution: self.distribution.map(Distribution::from),
            read_percent: self.read_percent,
            batch: Some(self.batch).filter(|keys| *keys > 1),
            scan_rows: self.scan_length,
            speculative_reads: self.speculative_reads,
            own_connections: self.own_connections,
        };
        let protocol = match self.commit_protocol {
            ProtocolArgument::Parallel => CommitProtocol::Parallel,
            ProtocolArgument::Classic => CommitProtocol::Classic,
        };
        Ok(Trial { tuning, protocol, watches: self.watches, seed: self.seed, ..trial })
    }

    /// Refuses each argument that the workload would ignore.
    fn check_workload(&self, trial: &Trial) -> Result<(), Failure> {
        let (workload, name, is_tpcc) =
            (trial.workload, trial.workload_name(), trial.tpcc.is_some());
        let chooses_keys =
            !matches!(workload, Workload::Append | Workload::HotRow(_) | Workload::Core(_));
        let has_shares = matches!(workload, Workload::Mixed { .. } | Workload::Ycsb(_));
        let has_batches =
            workload.is_of_single_keys() && !workload.inserts() && !workload.reads_by_key();
        for (flag, is_given, applies, example) in [
            ("--distribution", self.distribution.is_some(), chooses_keys, "mixed"),
            ("--read-percent", self.read_percent.is_some(), has_shares, "mixed"),
            ("--batch", self.batch > 1, has_batches, "mixed"),
            (
                "--scan-length",
                self.scan_length.is_some(),
                workload == Workload::Ycsb(Ycsb::E),
                "ycsb-e",
            ),
            ("--speculative-reads", self.speculative_reads, workload.reads_for_update(), "ycsb-f"),
            ("--watches", self.watches > 0, workload.can_be_watched(), "put"),
        ] {
            refuse(
                is_given && (is_tpcc || !applies),
                format!("{flag} does not apply to {name}: try --workload {example}"),
            )?;
        }
        refuse(self.think_times && !is_tpcc, "--think-times needs --workload tpcc")?;
        let has_history =
            !is_tpcc && (workload.is_of_single_keys() || workload == Workload::Append);
        refuse(trial.record && !has_history, format!("{name} has no history that can be checked"))?;
        refuse(trial.record && self.batch > 1, "batches have no history that can be checked")
    }

    fn check_sizes(&self, trial: &Trial) -> Result<(), Failure> {
        let Trial { workload, keys, value_bytes, .. } = *trial;
        refuse(keys < 2 && workload.is_of_pairs(), format!("{} needs two keys", workload.name()))?;
        refuse(self.batch > keys, format!("--batch exceeds the number of keys, which is {keys}"))?;
        refuse(
            self.batch as usize * value_bytes > MAX_TRANSACTION_BYTES,
            format!("a batch has at most {MAX_TRANSACTION_BYTES} bytes: lower --batch"),
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum ProtocolArgument {
    /// All ranges prepare their parts at once: the client waits for one round of replication
    Parallel,
    /// Two-phase commit: the client waits for the decision, a second round of replication
    Classic,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum DistributionArgument {
    /// All keys are equally likely
    Uniform,
    /// A few keys are very popular
    Zipfian,
    /// Zipfian, and the newest keys are the popular ones
    Latest,
    /// A fifth of the keys receives four fifths of the operations
    Hotspot,
    /// In the order of their numbers
    Sequential,
}

impl From<DistributionArgument> for Distribution {
    fn from(argument: DistributionArgument) -> Self {
        match argument {
            DistributionArgument::Uniform => Self::Uniform,
            DistributionArgument::Zipfian => Self::Zipfian,
            DistributionArgument::Latest => Self::Latest,
            DistributionArgument::Hotspot => Self::Hotspot,
            DistributionArgument::Sequential => Self::Sequential,
        }
    }
}

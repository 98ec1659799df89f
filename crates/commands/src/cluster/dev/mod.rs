//! `palisade dev`: a local cluster of node processes, without a config file to write.

mod directory;
mod process;

use std::{path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use palisade_client::ClientBuilder;
use palisade_map::{Health, Host, RangeMap, ReplicaCount};
use palisade_server::{
    Config, DEFAULT_CLIENT_PORT, MAX_SHARDS, ModeConfig, default_row_memory_bytes, new_cluster_id,
    stop_signals,
};
use serde_json::json;
use signal_hook::iterator::Signals;
use tokio::time::{sleep, timeout};

use self::{directory::DevDirectory, process::NodeProcess};
use crate::{
    Failure,
    cluster::{
        node_file::{NodeFile, cluster_address, shards_by_cores},
        range::{changes::AUTOMATIC_IS_OFF, replicas::warn_of_single_replicas},
    },
    failed,
    modes::ClusterModeArgument,
    output::{Output, print_error, print_line},
    sql,
};

const DEFAULT_NODES: u16 = 3;

/// The memory for the rows of a node on a small machine.
const MIN_NODE_MEMORY_BYTES: u64 = 512 << 20;

/// The shards of a node share its memory.
const MAX_DEFAULT_SHARDS: u16 = 4;

/// Interval at which signals, processes and the health of a starting cluster are checked.
const LOOK: Duration = Duration::from_millis(25);

/// Time limit until the cluster is healthy.
const START_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Number of nodes [default: 3, or those in the data directory]
    #[arg(long, value_parser = value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Shards of each node [default: by the cores, up to 4, or those in the data directory]
    #[arg(long, value_parser = value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
    shards: Option<u16>,
    /// Replication mode of the ranges [default: raft, or that in the data directory]
    #[arg(long, value_enum)]
    mode: Option<ClusterModeArgument>,
    /// Replicas per range: 1, 3, 5 or 7 [default: 3, or those in the data directory]
    #[arg(long)]
    replicas: Option<ReplicaCount>,
    /// Directory that keeps the data for the next run [default: a temporary one]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// First port for clients. Those for peers are 300 above, the web page 600, and SQL 900
    #[arg(long, default_value_t = DEFAULT_CLIENT_PORT, value_parser = value_parser!(u16).range(1..))]
    port: u16,
    /// Interface to listen on, such as 0.0.0.0 in a container. The cluster asks for no key
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    listen: Host,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut signals = Signals::new(stop_signals()).map_err(failed)?;
    let dir = DevDirectory::open(arguments.data_dir.as_deref())?;
    let files = arguments.files(&dir)?;
    let configs = files.iter().map(|file| dir.write(file)).collect::<Result<Vec<_>, _>>()?;
    warn_of_single_replicas(arguments.replicas);
    let nodes = files.iter().zip(configs).map(|(file, path)| NodeProcess::start(file.node, path));
    let mut nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    let banner = arguments.banner(&dir, &files, &nodes);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(failed)?.block_on(async {
        let map = tokio::select! {
            healthy = wait_until_healthy(&files) => healthy?,
            stopped = supervise(&mut nodes, &mut signals) => return stopped,
        };
        print_line(format_args!("{banner}"))?;
        if !map.layout().is_automatic() && !arguments.output.json {
            print_line(format_args!("{AUTOMATIC_IS_OFF}"))?;
        }
        supervise(&mut nodes, &mut signals).await
    })?;
    // Dropping a node kills it, which is enough if its data is removed next.
    if arguments.data_dir.is_some() {
        nodes.iter().for_each(NodeProcess::begin_stop);
        nodes.into_iter().try_for_each(NodeProcess::wait)?;
    }
    Ok(())
}

/// Looks after the nodes until a signal arrives, or a node fails.
async fn supervise(nodes: &mut [NodeProcess], signals: &mut Signals) -> Result<(), Failure> {
    while signals.pending().next().is_none() {
        nodes.iter_mut().try_for_each(NodeProcess::supervise)?;
        sleep(LOOK).await;
    }
    Ok(())
}

/// Returns the range map once the cluster is healthy.
async fn wait_until_healthy(files: &[NodeFile]) -> Result<RangeMap, Failure> {
    let builder = ClientBuilder::new().cluster_id(files[0].cluster_id);
    let mut problems = "no node answers".to_owned();
    let waiting = async {
        let client = loop {
            // Another program may have the port. The node then fails, and names it.
            match builder.connect_to(vec![files[0].client_address()]).await {
                Ok(client) => break client,
                Err(_) => sleep(LOOK).await,
            }
        };
        loop {
            sleep(LOOK).await;
            problems = match client.internal().cluster_status().await {
                Ok((topology, nodes)) => {
                    let health = Health::of(&topology, nodes.iter().flat_map(|it| &it.shards));
                    if health.problems.is_empty() {
                        break topology.ranges;
                    }
                    health.problems.join("; ")
                }
                Err(error) => error.to_string(),
            };
        }
    };
    let waited = timeout(START_TIMEOUT, waiting).await;
    waited.map_err(|_| failed(format!("the cluster does not start: {problems}")))
}

/// The nodes of a new cluster share the memory that each of them would take by default.
fn node_memory_bytes(nodes: usize) -> u64 {
    (default_row_memory_bytes() / nodes as u64).max(MIN_NODE_MEMORY_BYTES)
}

impl Arguments {
    /// Returns the configurations: of the cluster in the directory, or of a new one.
    fn files(&self, dir: &DevDirectory) -> Result<Vec<NodeFile>, Failure> {
        let wanted_mode = self.mode.map(ModeConfig::from);
        let existing = dir.cluster()?;
        let replicas = self.first_replicas(existing.as_ref())?;
        let memory_bytes = existing.as_ref().and_then(|config| config.memory_limit_bytes);
        let (cluster_id, nodes, shards, mode) = match existing {
            Some(config) => (config.cluster_id, config.nodes.len(), config.shards, config.mode),
            None => {
                let nodes = self.nodes.unwrap_or(DEFAULT_NODES).into();
                let shards = self.shards.unwrap_or(shards_by_cores(nodes, MAX_DEFAULT_SHARDS));
                (new_cluster_id().map_err(failed)?, nodes, shards, wanted_mode)
            }
        };
        let mode = mode.unwrap_or_default();
        if self.nodes.is_some_and(|it| usize::from(it) != nodes)
            || self.shards.is_some_and(|it| it != shards)
            || wanted_mode.is_some_and(|it| it != mode)
        {
            return Err(Failure::Usage(format!(
                "the cluster in {} has --nodes {nodes} --shards {shards} --mode {}: omit these \
                 flags, or choose another directory",
                dir.path().display(),
                format!("{mode:?}").to_lowercase()
            )));
        }
        let host = if self.listen.is_unspecified() { Host::LOOPBACK } else { self.listen.clone() };
        let listen = (Some(&self.listen), self.port);
        let mut files = NodeFile::of_cluster(cluster_id, &vec![host; nodes], shards, listen)?;
        let memory_bytes = memory_bytes.unwrap_or_else(|| node_memory_bytes(nodes));
        for file in &mut files {
            (file.mode, file.memory_limit_bytes) = (Some(mode), Some(memory_bytes));
            file.replicas = replicas;
            file.allow_unauthenticated = (!self.listen.is_loopback()).then_some(true);
            file.add_sql();
            // Releases without SQL have not needed this port.
            if let Some(Err(Failure::Usage(cause))) =
                file.sql.as_ref().map(|it| sql::bind(&it.address))
            {
                print_error(format_args!("warning: {} serves no SQL: {cause}", file.node));
                file.sql = None;
            }
        }
        Ok(files)
    }

    /// Returns the replicas with which the cluster is created, or was.
    fn first_replicas(&self, existing: Option<&Config>) -> Result<Option<u8>, Failure> {
        let wanted = self.replicas.map(u8::from);
        let Some(&Config { replicas, .. }) = existing else { return Ok(wanted) };
        let first = replicas.unwrap_or(ReplicaCount::DEFAULT.into());
        if wanted.is_some_and(|wanted| wanted != first) {
            return Err(Failure::Usage(format!(
                "this cluster was created with --replicas {first}: omit the flag, and change the \
                 number with `palisade range replicas`"
            )));
        }
        Ok(replicas)
    }

    /// Returns what is printed once the cluster serves.
    fn banner(&self, dir: &DevDirectory, files: &[NodeFile], nodes: &[NodeProcess]) -> String {
        let (address, web_page) = (cluster_address(files), files[0].web_page());
        let data_dir = dir.path().display().to_string();
        let pids: Vec<_> = nodes.iter().filter_map(NodeProcess::pid).collect();
        let sql = files.iter().find_map(NodeFile::sql_address);
        if self.output.json {
            let sql = sql.map(|it| it.to_string());
            return json!({
                "address": address, "web_page": web_page, "sql": sql, "data_dir": data_dir,
                "pids": pids,
            })
            .to_string();
        }
        let pids: Vec<_> =
            pids.iter().enumerate().map(|(at, pid)| format!("n{at} is process {pid}")).collect();
        let fate =
            if self.data_dir.is_some() { "" } else { " (removed at the end; see --data-dir)" };
        let first = files[0].client_address();
        let is_default = first == Host::LOOPBACK.with_port(DEFAULT_CLIENT_PORT);
        let connect = if is_default { String::new() } else { format!(" --connect {first}") };
        let exposed = match self.listen.is_loopback() {
            true => "",
            false => " It asks for no key: all who reach its ports may change it.",
        };
        [
            format!("The cluster serves.{exposed}"),
            format!("  address   {address}"),
            format!("  web page  {web_page}"),
            format!("  SQL       {}", sql.as_ref().map_or("none".to_owned(), sql::psql_line)),
            format!("  data      {data_dir}{fate}"),
            format!("  nodes     {}", pids.join(", ")),
            format!("In another terminal, try: palisade put user/42 Ada{connect}"),
            "Ctrl-C stops the cluster.".to_owned(),
        ]
        .join("\n")
    }
}

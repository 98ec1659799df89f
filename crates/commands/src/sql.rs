//! `palisade sql`, and the listener for SQL in a node.

use std::{net::TcpListener, thread, time::Duration};

use clap::Args;
use palisade_map::Endpoint;
use palisade_postgres::{Listener, Metrics, Node, Options, Source, TlsSource, serve};
use palisade_server::{Config, StartedNode, own_address};
use palisade_sql::{MemoryBudget, MemoryMeter, Shared, SpillDirectory, SpillDisk};
use prometheus_client::registry::Registry;
use serde_json::json;

use crate::{
    Failure,
    database::{Access, Database},
    failed,
    output::Output,
    signals::StopSignals,
    usage,
};

const DEFAULT_SLOW_STATEMENT_MS: u64 = 1000;

/// By default, SSTables take up to 7/8 of a node's disk. Spills share the rest with the logs.
const DEFAULT_SPILL_PART: u64 = 16;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Address on loopback. All who connect have the rights of this command
    #[arg(long, value_name = "HOST:PORT")]
    listen: Endpoint,
    /// Log the statements that take longer, or none with 0
    #[arg(long, value_name = "MS", default_value_t = DEFAULT_SLOW_STATEMENT_MS)]
    slow_statement_ms: u64,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { listen, slow_statement_ms, database, output } = arguments;
    if !listen.host.is_loopback() {
        return Err(usage(
            "--listen needs a loopback address, because it asks for no password: use the section \
             [sql] of a node",
        ));
    }
    let (listener, mut signals) = (bind(&listen)?, StopSignals::catch()?);
    let address = listen.host.with_port(listener.local_addr().map_err(failed)?.port());
    tracing_subscriber::fmt().with_writer(std::io::stderr).log_internal_errors(false).init();
    database
        .with(Access::Write, async |client| {
            let threads = thread::available_parallelism().map_or(1, usize::from).div_ceil(2);
            let (source, metrics) =
                (Source::Client(client.clone()), Metrics::new(&mut Registry::default()));
            let slow_statement = limit(slow_statement_ms);
            let shared = Shared::with_spill_disk(SpillDisk::temporary());
            let options =
                Options { shared, slow_statement, ..Options::new(source, threads, metrics) };
            let listener = serve(listener, options).map_err(failed)?;
            output.result(
                format!("SQL is served until Ctrl-C: {}", psql_line(&address)),
                &json!({ "sql": address.to_string() }),
            )?;
            signals.wait().await;
            tokio::select! {
                () = shut_down(listener) => Ok(()),
                () = signals.wait() => Err(Failure::Interrupted),
            }
        })
        .await
}

pub(crate) async fn shut_down(listener: Listener) {
    if !listener.shut_down().await {
        tracing::warn!("some SQL sessions have not ended in time: their locks will expire");
    }
}

pub(crate) fn psql_line(address: &Endpoint) -> String {
    format!("psql -h {} -p {} postgres", address.host, address.port)
}

fn limit(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

pub(crate) fn bind(address: &Endpoint) -> Result<TcpListener, Failure> {
    TcpListener::bind(own_address(address).map_err(usage)?)
        .map_err(|error| usage(format!("cannot listen for SQL on {address}: {error}")))
}

/// Takes the port of a node that has a section `[sql]`. Returns the start of its listener.
pub(crate) fn prepare(
    config: &Config,
    registry: &mut Registry,
    mut shared: Shared,
    meter: MemoryMeter,
) -> Result<Option<impl FnOnce(StartedNode) -> std::io::Result<Listener> + use<>>, Failure> {
    let Some(sql) = &config.sql else { return Ok(None) };
    let (listener, metrics) = (bind(&sql.address)?, Metrics::new(registry));
    let (threads, needs_token) =
        (usize::from(config.shards).div_ceil(2), config.secret_file.is_some());
    let slow_statement = limit(sql.slow_statement_ms.unwrap_or(DEFAULT_SLOW_STATEMENT_MS));
    let connections_per_user = sql.connections_per_user.filter(|limit| *limit > 0);
    let limit_gauge = Metrics::register_memory(registry, meter);
    let spill_usage = shared.spill_disk.usage().clone();
    let spill_limit_gauge = Metrics::register_spills(registry, &spill_usage);
    let is_encrypted = config.encryption_key_file.is_some();
    let spill_directory = SpillDirectory { path: config.data_dir.clone(), is_encrypted };
    let spill_limit_bytes = sql.spill_limit_bytes;
    let id = config.node;
    Ok(Some(move |StartedNode { builder, own_builder, addresses, identity, sql_memory_bytes }| {
        let limit_bytes = usize::try_from(sql_memory_bytes).unwrap_or(usize::MAX);
        limit_gauge.set(i64::try_from(sql_memory_bytes).unwrap_or(i64::MAX));
        let budget = MemoryBudget { meter, limit_bytes };
        let spill_limit_bytes = spill_limit_bytes
            .unwrap_or_else(|| spill_directory.file_system_bytes() / DEFAULT_SPILL_PART);
        spill_limit_gauge.set(i64::try_from(spill_limit_bytes).unwrap_or(i64::MAX));
        shared.spill_disk =
            SpillDisk::in_directory(spill_directory, spill_limit_bytes, spill_usage);
        let builder = Box::new(builder.timeout(palisade::ClientOptions::default().timeout));
        let tls = identity.map(|identity| Box::new(move || identity.sql_port()) as TlsSource);
        let source = Source::Cluster { builder, addresses, needs_token };
        let node = Some(Node { id, builder: own_builder });
        let defaults = Options {
            node,
            shared,
            memory: Some(budget),
            ..Options::new(source, threads, metrics)
        };
        serve(listener, Options { tls, slow_statement, connections_per_user, ..defaults })
    }))
}

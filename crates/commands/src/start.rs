//! `palisade start`.

use std::{io::Read, path::PathBuf, process, thread};

use clap::Args;
use palisade_server::{BeforeDrain, ConfigFile};
use palisade_sql::MemoryMeter;
use prometheus_client::registry::Registry;
use tracing_subscriber::EnvFilter;

use crate::{Failure, block_on, sql, sql_overview, version};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The node's config file (TOML)
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Stop as soon as standard input ends, for nodes that must not outlive their parent process
    #[arg(long)]
    pub(crate) stop_with_parent: bool,
    /// Write the log as JSON lines
    #[arg(long)]
    pub(crate) json: bool,
}

pub(crate) fn run(arguments: &Arguments, meter: MemoryMeter) -> Result<(), Failure> {
    serve(arguments, meter, || {})
}

/// Runs a node, and calls `on_start` once it listens.
pub(crate) fn serve(
    arguments: &Arguments,
    meter: MemoryMeter,
    on_start: impl FnOnce(),
) -> Result<(), Failure> {
    let (filter, invalid) = match std::env::var("PALISADE_LOG").map(EnvFilter::try_new) {
        Ok(Ok(filter)) => (filter, None),
        other => (EnvFilter::new("info"), other.ok().and_then(Result::err)),
    };
    // If an event can't be written, because the disk is full, the subscriber would report that to
    // the same file, and panic.
    let events = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let events = events.log_internal_errors(false);
    if arguments.json {
        events.json().flatten_event(true).init();
    } else {
        events.init();
    }
    if let Some(error) = invalid {
        tracing::warn!("PALISADE_LOG is ignored: {error}");
    }
    tracing::info!("palisade {}", version::TEXT.replace('\n', ", "));
    let ConfigFile { config, warnings } =
        ConfigFile::read(&arguments.config).map_err(|e| Failure::Usage(e.to_string()))?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if arguments.stop_with_parent {
        thread::spawn(|| {
            let mut ignored = [0; 64];
            while std::io::stdin().read(&mut ignored).is_ok_and(|read| read > 0) {}
            // The process that started this node has ended, so no drain is needed.
            process::exit(0);
        });
    }
    #[cfg(feature = "planted-faults")]
    if let Some(fault) = config.planted_fault {
        tracing::warn!("this node breaks its promises on purpose: {fault:?}");
    }
    let (node, shards) = (config.node, config.shards);
    let mut registry = Registry::default();
    let shared = palisade_sql::Shared::default();
    let start_sql = sql::prepare(&config, &mut registry, shared.clone(), meter)?;
    let listener = start_sql.is_some().then(|| palisade_server::SqlListener {
        overview: sql_overview::of(shared.statement_times.clone()),
        sessions: std::sync::Arc::new(move |request, viewer| {
            shared.sessions.answer(request, viewer)
        }),
    });
    let started = |started| -> BeforeDrain {
        let listener = start_sql.and_then(|start| {
            start(started).inspect_err(|error| tracing::error!("SQL is not served: {error}")).ok()
        });
        tracing::info!("node {} listens, {shards} shards", node.0);
        on_start();
        Box::new(|| {
            if let Some(listener) = listener {
                // Without a runtime, the sessions end with the process.
                _ = block_on(async {
                    sql::shut_down(listener).await;
                    Ok(())
                });
            }
        })
    };
    palisade_server::run(config, registry, listener, Box::new(started))
        .map_err(|error| Failure::Usage(error.to_string()))
}

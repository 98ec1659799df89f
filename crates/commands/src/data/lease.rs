//! `palisade lease`.

use std::time::Duration;

use clap::{Args, Subcommand};
use humantime::format_duration;
use palisade::{Client, LeaseId};
use palisade_wire::{LEASE_LIVE, RecordKey};
use serde_json::json;

use crate::{
    Failure,
    database::{Access, Database},
    lifetime,
    output::{Output, print_error},
};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Grant a lease, and print its id for `put --lease`
    Grant {
        /// How long it lasts after each renewal, such as 30s
        #[arg(value_parser = lifetime::parse)]
        ttl: Duration,
        #[command(flatten)]
        database: Database,
    },
    /// Restart the time of a lease; exit status 1 if it has ended
    Renew {
        /// Its id
        lease: LeaseId,
        /// Go on renewing it until Ctrl-C
        #[arg(long)]
        keep_alive: bool,
        #[command(flatten)]
        database: Database,
    },
    /// End a lease, and wait until its keys are deleted
    Revoke {
        /// Its id
        lease: LeaseId,
        #[command(flatten)]
        database: Database,
    },
    /// List the live leases, each with its time to live. Needs the right to read all keys
    List {
        #[command(flatten)]
        database: Database,
    },
}

pub(crate) async fn run(Arguments { command, output }: Arguments) -> Result<(), Failure> {
    match command {
        Command::Grant { ttl, database } => {
            let lease =
                database.with(Access::Write, async |it| Ok(it.grant_lease(ttl).await?)).await?;
            output.result(lease, &to_json(lease))
        }
        Command::Renew { lease, keep_alive, database } => {
            database.with(Access::Delete, async |it| renew(it, lease, keep_alive).await).await?;
            output.result("OK", &to_json(lease))
        }
        Command::Revoke { lease, database } => {
            database.with(Access::Delete, async |it| Ok(it.revoke_lease(lease).await?)).await?;
            output.result("OK", &to_json(lease))
        }
        Command::List { database } => {
            database.with(Access::Read, async |it| list(it, output).await).await
        }
    }
}

async fn renew(client: &Client, lease: LeaseId, keeps_alive: bool) -> Result<(), Failure> {
    loop {
        let pause = match client.renew_lease(lease).await {
            Ok(_) if keeps_alive => lease.ttl() / 3,
            Err(error) if keeps_alive && (error.is_retryable() || error.is_outcome_unknown()) => {
                print_error(format_args!("warning: {error}; the renewals continue"));
                RETRY_PAUSE
            }
            ended => return Ok(ended.map(drop)?),
        };
        tokio::time::sleep(pause).await;
    }
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let mut rows = client.scan_prefix(RecordKey::LEASES).rows();
    while let Some(row) = rows.next().await.transpose()? {
        if let Some(RecordKey::Lease(lease)) = RecordKey::parse(&row.key)
            && row.value == LEASE_LIVE
        {
            output.result(format!("{lease}\t{}", format_duration(lease.ttl())), &to_json(lease))?;
        }
    }
    Ok(())
}

fn to_json(lease: LeaseId) -> serde_json::Value {
    json!({ "lease": lease.to_string(), "ttl_ms": lease.ttl().as_millis() })
}

//! `palisade backup`.

use std::{path::PathBuf, time::Instant};

use clap::{Args, Subcommand};
use palisade_backup::{Summary, create, restore, verify};
use palisade_client::Client;

use crate::{Failure, connection::Connection, failed, key::EncryptionKeys, output::print_line};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    keys: EncryptionKeys,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write all data at one timestamp to a new file, while the cluster serves
    Create {
        /// The file to create
        file: PathBuf,
        /// Write only what has changed since this backup. Repeat it for all backups before it, the
        /// first one first
        #[arg(long, value_name = "FILE")]
        after: Vec<PathBuf>,
        /// Write a file that is not encrypted, although the data of the nodes is
        #[arg(long, conflicts_with = "encryption_key_file")]
        unencrypted: bool,
        #[command(flatten)]
        connection: Connection,
    },
    /// Make a cluster equal to a backup. It refuses other clients until that has ended
    Restore {
        /// The backup and those before it, the first one first
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Replace or delete what the cluster has and the backup has not
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        connection: Connection,
    },
    /// Read a backup, and check that it is complete
    Verify {
        /// The backup and those before it, the first one first
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (start, keys) = (Instant::now(), arguments.keys.read()?);
    match arguments.command {
        Command::Create { file, after, unencrypted, connection } => {
            let client = connection.open().await?;
            if keys.is_empty() && !unencrypted {
                refuse_if_encrypted(&client).await?;
            }
            let Summary { at_ts, rows, changes } =
                create(&client, &after, &file, &keys).await.map_err(failed)?;
            let bytes = file.metadata().map_err(failed)?.len();
            print_line(format_args!(
                "{}: {rows} rows at {at_ts}, {changes} of them in the file, {} KiB, in {:.1} s",
                file.display(),
                bytes >> 10,
                start.elapsed().as_secs_f64()
            ))
        }
        Command::Restore { files, replace, connection } => {
            let client = connection.open().await?;
            let Summary { at_ts, rows, changes } =
                restore(&client, &files, &keys, replace).await.map_err(failed)?;
            print_line(format_args!(
                "restored {rows} rows of {at_ts}, {changes} changes, in {:.1} s",
                start.elapsed().as_secs_f64()
            ))
        }
        Command::Verify { files } => {
            let Summary { at_ts, rows, .. } = verify(&files, &keys).await.map_err(failed)?;
            print_line(format_args!("complete: {rows} rows at {at_ts}"))
        }
    }
}

/// Fails if a node encrypts its data, or if none answers: a backup without a key would reveal it.
async fn refuse_if_encrypted(client: &Client) -> Result<(), Failure> {
    let nodes = client.status().await.map_err(failed)?;
    let mut shards = nodes.iter().flat_map(|node| &node.shards);
    let reason = if nodes.is_empty() {
        "no node reports whether its data is encrypted"
    } else if shards.any(|shard| shard.storage.is_encrypted) {
        "the data of the nodes is encrypted"
    } else {
        return Ok(());
    };
    Err(Failure::Usage(format!("{reason}: use --encryption-key-file, or --unencrypted")))
}

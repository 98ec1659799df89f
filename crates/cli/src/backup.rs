//! `palisade backup`.

use std::{
    io,
    path::{Path, PathBuf},
    time::Instant,
};

use clap::{Args, Subcommand};
use palisade_backup::{
    BackupError, EncryptionKey, Summary, create, create_from_rows, restore, verify,
};
use palisade_client::{Client, Timestamp};
use palisade_legacy::LegacyError;
use palisade_salvage::Contents;

use crate::{
    Failure, connection::Connection, failed, interruptible, key::EncryptionKeys, output::print_line,
};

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
    /// Write a backup from the directories of a stopped cluster, or of an embedded database
    Extract {
        /// The file to create
        file: PathBuf,
        /// The data directories of all nodes, or of enough to hold every acknowledged commit
        #[arg(required = true, value_name = "DIR")]
        directories: Vec<PathBuf>,
    },
    /// Read a backup, and check that it is complete
    Verify {
        /// The backup and those before it, the first one first
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let (start, keys) = (Instant::now(), arguments.keys.read()?);
    match arguments.command {
        Command::Create { file, after, unencrypted, connection } => interruptible(async {
            let client = connection.open().await?;
            if keys.is_empty() && !unencrypted {
                refuse_if_encrypted(&client).await?;
            }
            print_created(
                &file,
                create(&client, &after, &file, &keys).await.map_err(failed)?,
                start,
            )
        }),
        // It never yields, so a handler of Ctrl-C would not run.
        Command::Extract { file, directories } => {
            print_created(&file, extract(&directories, &file, &keys)?, start)
        }
        Command::Restore { files, replace, connection } => interruptible(async {
            let client = connection.open().await?;
            let Summary { at_ts, rows, changes } =
                restore(&client, &files, &keys, replace).await.map_err(failed)?;
            print_line(format_args!(
                "restored {rows} rows of {at_ts}, {changes} changes, in {:.1} s",
                start.elapsed().as_secs_f64()
            ))
        }),
        Command::Verify { files } => interruptible(async {
            let Summary { at_ts, rows, .. } = verify(&files, &keys).await.map_err(failed)?;
            print_line(format_args!("complete: {rows} rows at {at_ts}"))
        }),
    }
}

fn extract(
    directories: &[PathBuf],
    file: &Path,
    keys: &[EncryptionKey],
) -> Result<Summary, Failure> {
    let created = match palisade_legacy::read_cluster(directories) {
        Err(LegacyError::OtherFormat { path, .. }) if path == directories[0] => {
            let contents = Contents::read(directories, keys).map_err(failed)?;
            let lost = |loss: palisade_salvage::Loss| BackupError::Io {
                action: "read the rows for",
                path: file.to_owned(),
                source: io::Error::other(loss.to_string()),
            };
            let rows = || contents.rows().map(|row| row.map_err(lost));
            create_from_rows(rows, contents.last_ts(), file, keys)
        }
        of_format_2 => {
            let contents = of_format_2.map_err(failed)?;
            let rows = || contents.rows.iter().map(|(key, it)| Ok((key.clone(), it.value.clone())));
            create_from_rows(rows, Timestamp::from_bits(contents.last_ts), file, keys)
        }
    };
    created.map_err(failed)
}

fn print_created(file: &Path, summary: Summary, start: Instant) -> Result<(), Failure> {
    let Summary { at_ts, rows, changes } = summary;
    let bytes = file.metadata().map_err(failed)?.len();
    print_line(format_args!(
        "{}: {rows} rows at {at_ts}, {changes} of them in the file, {} KiB, in {:.1} s",
        file.display(),
        bytes >> 10,
        start.elapsed().as_secs_f64()
    ))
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

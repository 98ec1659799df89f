//! `palisade backup`.

use std::{
    io::{self, IsTerminal},
    path::{Path, PathBuf},
    time::Instant,
};

use clap::{Args, Subcommand};
use palisade_backup::{
    BackupError, Dated, EncryptionKey, Summary, create, create_from_rows, create_stream, verify,
};
use palisade_client::{Client, Timestamp};
use palisade_legacy::LegacyError;

use crate::{
    Failure, block_on,
    data::{
        archive::{Contents, Place, S3Options, schedule},
        backup_files::{BackupFiles, explain, to_json},
        restore,
    },
    database::{Access, Database},
    failed,
    file_argument::{duplicate, is_stream, no_stream},
    interruptible,
    output::Output,
    security::key::EncryptionKeys,
};

const BACKUP_RIGHTS: &str = "a backup needs the right to read all keys";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    keys: EncryptionKeys,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write all data at one timestamp to a new file, while the cluster serves
    Create {
        /// The file to create, or - for standard output
        file: PathBuf,
        /// Write only what has changed since this backup. Repeat it for all backups before it, the
        /// first one first
        #[arg(long, value_name = "FILE")]
        after: Vec<PathBuf>,
        /// Write a file that is not encrypted, although the data of the nodes is
        #[arg(long, conflicts_with = "encryption_key_file")]
        unencrypted: bool,
        #[command(flatten)]
        database: Database,
    },
    /// Write backups and the change feed to a directory or to S3, and delete the old ones
    Schedule(schedule::Arguments),
    /// List the backups of a schedule, and the times that each restores
    List {
        /// A directory, or s3://BUCKET/PREFIX
        place: PathBuf,
        #[command(flatten)]
        s3: S3Options,
    },
    /// Make a database equal to a backup. It refuses other clients until that has ended
    Restore(restore::Arguments),
    /// Write a backup from the directories of a stopped cluster, or of an embedded database
    Extract {
        /// The file to create
        #[arg(value_parser = no_stream())]
        file: PathBuf,
        /// The data directories of all nodes, or of enough to hold every acknowledged commit
        #[arg(required = true, value_name = "DIR")]
        directories: Vec<PathBuf>,
    },
    /// Read a backup, and check that it is complete
    Verify {
        /// The directory or s3:// URL of a schedule. Or the backup and those before it, the first
        /// one first; - is standard input
        #[arg(required = true)]
        files: Vec<PathBuf>,
        #[command(flatten)]
        s3: S3Options,
    },
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let (start, keys) = (Instant::now(), arguments.keys.read()?);
    let output = arguments.output;
    match arguments.command {
        Command::Create { file, after, unencrypted, database } => {
            if is_stream(&file) && io::stdout().is_terminal() {
                let advice = "a backup is binary: redirect standard output, or name a file";
                return Err(Failure::Usage(advice.to_owned()));
            }
            let after = BackupFiles::open(&after)?;
            interruptible(database.with(Access::Read, async |client| {
                if keys.is_empty() && !unencrypted {
                    refuse_if_encrypted(client).await?;
                }
                print_created(&file, write(client, &after, &file, &keys).await?, start, output)
            }))
        }
        // It never yields, so a handler of Ctrl-C would not run.
        Command::Extract { file, directories } => {
            print_created(&file, extract(&directories, &file, &keys)?, start, output)
        }
        Command::Schedule(arguments) => {
            block_on(arguments.database.with(Access::Delete, async |client| {
                if keys.is_empty() && !arguments.unencrypted {
                    refuse_if_encrypted(client).await?;
                }
                schedule::run(&arguments, client, keys, output).await
            }))
        }
        Command::List { place, s3 } => Contents::read(&Place::new(&place, s3)?)?.print(output),
        Command::Restore(arguments) => restore::run(arguments, &keys, output),
        Command::Verify { ref files, s3 }
            if let [place] = &files[..]
                && Place::is_named_by(place) =>
        {
            let place = Place::new(place, s3)?;
            interruptible(Contents::read(&place)?.verify(&keys, output))
        }
        Command::Verify { files, .. } => {
            let files = BackupFiles::open(&files)?;
            interruptible(async {
                let summary = verify(files.paths(), &keys).await.map_err(|it| files.explain(it))?;
                let Summary { at_ts, rows, .. } = summary;
                output.result(
                    format_args!("complete: {rows} rows at {}", Dated(at_ts)),
                    &to_json(summary),
                )
            })
        }
    }
}

async fn write(
    client: &Client,
    after: &BackupFiles,
    file: &Path,
    keys: &[EncryptionKey],
) -> Result<Summary, Failure> {
    let created = if is_stream(file) {
        create_stream(client, after.paths(), duplicate(io::stdout()).map_err(failed)?, keys).await
    } else {
        create(client, after.paths(), file, keys).await
    };
    created.map_err(|error| explain(error, after, BACKUP_RIGHTS))
}

fn extract(
    directories: &[PathBuf],
    file: &Path,
    keys: &[EncryptionKey],
) -> Result<Summary, Failure> {
    let created = match palisade_legacy::read_cluster(directories) {
        Err(LegacyError::OtherFormat { path, .. }) if path == directories[0] => {
            let contents = palisade_salvage::Contents::read(directories, keys).map_err(failed)?;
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

fn print_created(
    file: &Path,
    summary: Summary,
    start: Instant,
    output: Output,
) -> Result<(), Failure> {
    let Summary { at_ts, rows, changes } = summary;
    let content = format!("{rows} rows at {}, {changes} of them in the file", Dated(at_ts));
    let (mut json, took_s) = (to_json(summary), start.elapsed().as_secs_f64());
    if is_stream(file) {
        output.result_beside_data(format_args!("{content}, in {took_s:.1} s"), &json);
        return Ok(());
    }
    let bytes = file.metadata().map_err(failed)?.len();
    json["file_bytes"] = bytes.into();
    let text = format!("{}: {content}, {} KiB, in {took_s:.1} s", file.display(), bytes >> 10);
    output.result(text, &json)
}

/// Fails if a node encrypts its data, or if none answers: a backup without a key would reveal it.
async fn refuse_if_encrypted(client: &Client) -> Result<(), Failure> {
    client.internal().wait_until_dialed().await;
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

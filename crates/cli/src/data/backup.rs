//! `palisade backup`.

use std::{
    io::{self, IsTerminal},
    path::{Path, PathBuf},
    time::Instant,
};

use clap::{Args, Subcommand};
use palisade_backup::{
    BackupError, EncryptionKey, FeedFileError, PointInTime, Summary, create, create_from_rows,
    create_stream, restore, restore_at, verify,
};
use palisade_client::{ChangeFeedInfo, Client, ClientError, Rejection, Timestamp};
use palisade_legacy::LegacyError;
use palisade_salvage::Contents;
use serde_json::{Value, json};

use crate::{
    Failure,
    data::{backup_files::BackupFiles, feed},
    database::{Access, Database},
    failed,
    file_argument::{duplicate, is_stream, no_stream},
    ids, interruptible,
    output::{Output, print_error},
    security::key::EncryptionKeys,
};

const BACKUP_RIGHTS: &str = "a backup needs the right to read all keys";
const RESTORE_RIGHTS: &str = "a restore needs the admin key or the role admin";
const FEEDS_ADVICE: &str = "warning: the change feeds are deleted. To archive the restored \
    database, run `palisade feed create`, take a new backup, and read the feed into a new file";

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
    /// Make a database equal to a backup. It refuses other clients until that has ended
    Restore {
        /// The backup and those before it, the first one first; - is standard input
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Also replay these files of `palisade feed read --output`, of a feed of all keys that was
        /// created before the backup
        #[arg(long, value_name = "FILE", num_args = 1.., value_parser = no_stream())]
        feed: Vec<PathBuf>,
        /// Replay up to this timestamp, or a date such as 2031-05-17T09:30:00Z [default: the end of
        /// the feed files]
        #[arg(long, value_name = "TIME", requires = "feed", value_parser = ids::time)]
        at: Option<Timestamp>,
        /// Replace or delete what the cluster has and the backup has not
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        database: Database,
    },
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
        /// The backup and those before it, the first one first; - is standard input
        #[arg(required = true)]
        files: Vec<PathBuf>,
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
        Command::Restore { files, feed, at, replace, database } => {
            let files = BackupFiles::open(&files)?;
            interruptible(database.with(Access::Write, async |client| {
                let feeds = announce_feeds(client).await;
                let point = PointInTime { backups: files.paths(), feed_files: &feed, at_ts: at };
                let restored = match feed[..] {
                    [] => restore(client, files.paths(), &keys, replace).await.map_err(Into::into),
                    _ => restore_at(client, point, &keys, replace).await,
                };
                let summary = restored.map_err(|error| match error {
                    FeedFileError::Backup(error) => explain(error, &files, RESTORE_RIGHTS),
                    other => failed(other),
                })?;
                let Summary { at_ts, rows, changes } = summary;
                let took_s = start.elapsed().as_secs_f64();
                let mut json = to_json(summary);
                json["deleted_feeds"] = feeds.iter().map(feed::to_json).collect();
                if !feeds.is_empty() {
                    print_error(format_args!("{FEEDS_ADVICE}"));
                }
                output.result(
                    format!("restored {rows} rows of {at_ts}, {changes} changes, in {took_s:.1} s"),
                    &json,
                )
            }))
        }
        Command::Verify { files } => {
            let files = BackupFiles::open(&files)?;
            interruptible(async {
                let summary = verify(files.paths(), &keys).await.map_err(|it| files.explain(it))?;
                let Summary { at_ts, rows, .. } = summary;
                output.result(format_args!("complete: {rows} rows at {at_ts}"), &to_json(summary))
            })
        }
    }
}

/// Names and returns the change feeds that a restore deletes. That comes first, because a restore
/// that fails later has deleted them too.
async fn announce_feeds(client: &Client) -> Vec<ChangeFeedInfo> {
    // There are none at version 19, or after an interrupted restore. Other errors fail the restore.
    let feeds = client.change_feeds().await.unwrap_or_default();
    for feed in feeds.iter().map(feed::to_text) {
        print_error(format_args!("warning: a restore deletes the change feed {feed}"));
    }
    feeds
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

/// Describes an error, and names the `rights` that the command needs if they are its cause.
fn explain(error: BackupError, files: &BackupFiles, rights: &str) -> Failure {
    match error {
        BackupError::Client(ClientError::Rejected(Rejection::NotPermitted)) => {
            failed(format!("{rights}: {error}"))
        }
        other => files.explain(other),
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

fn print_created(
    file: &Path,
    summary: Summary,
    start: Instant,
    output: Output,
) -> Result<(), Failure> {
    let Summary { at_ts, rows, changes } = summary;
    let content = format!("{rows} rows at {at_ts}, {changes} of them in the file");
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

fn to_json(Summary { at_ts, rows, changes }: Summary) -> Value {
    json!({ "at_ts": at_ts.to_string(), "rows": rows, "changes": changes })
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

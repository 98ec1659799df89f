//! `palisade backup restore`.

use std::{collections::BTreeMap, path::PathBuf, time::Instant};

use clap::Args;
use palisade_access::{Grant, Role};
use palisade_backup::{
    DatabasesError, Dated, EncryptionKey, FeedFileError, PointInTime, Summary, read_databases,
    restore, restore_at,
};
use palisade_client::{ChangeFeedInfo, Client, ErrorKind, Timestamp};

use super::{
    archive::{Contents, Place, S3Options},
    backup_files::{BackupFiles, explain, to_json},
    feed,
};
use crate::{
    Failure,
    database::{Access, Database},
    failed,
    file_argument::no_stream,
    interruptible,
    output::{Output, print_error},
    time, usage,
};

const RESTORE_RIGHTS: &str = "a restore needs the admin key or the role admin";
const NO_ROOM: &str = "the backup does not fit, and the database refuses clients until a restore \
    has ended: raise `data_limit_bytes` or make room on the disk, and repeat it with --replace";
const FEEDS_ADVICE: &str = "warning: the change feeds are deleted. Unless the backup is from a \
    schedule that still runs, run `palisade feed create`, take a new backup, and read the feed \
    into a new file";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The directory or s3:// URL of a schedule. Or the backup and those before it, the first one
    /// first; - is standard input
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Also replay these files of `palisade feed read --output`, of a feed of all keys that was
    /// created before the backup
    #[arg(long, value_name = "FILE", num_args = 1.., value_parser = no_stream())]
    feed: Vec<PathBuf>,
    /// Restore this time, from a schedule or with --feed [default: the latest one]
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    at: Option<Timestamp>,
    /// Replace or delete what the cluster has and the backup has not
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    s3: S3Options,
    #[command(flatten)]
    database: Database,
}

pub(super) fn run(
    mut arguments: Arguments,
    keys: &[EncryptionKey],
    output: Output,
) -> Result<(), Failure> {
    let start = Instant::now();
    let files = match (&arguments.files[..], &arguments.feed[..], arguments.at) {
        ([place], [], at_ts) if Place::is_named_by(place) => {
            let (copies, at_ts) =
                Contents::read(&Place::new(place, arguments.s3)?)?.download(at_ts, keys)?;
            let files;
            (files, arguments.feed) = BackupFiles::of_copies(copies);
            arguments.at = Some(at_ts);
            files
        }
        (_, [], Some(_)) => return Err(usage("--at needs --feed, or the place of a schedule")),
        (files, ..) => BackupFiles::open(files)?,
    };
    let Arguments { feed, at, replace, database, .. } = arguments;
    interruptible(database.with(Access::Write, async |client| {
        let feeds = announce_feeds(client).await;
        if replace && has_damaged_databases(client).await {
            print_error(format_args!(
                "warning: the list of SQL databases is damaged, so a restore revokes their grants"
            ));
        }
        let grants_before = count_database_grants(client).await;
        let point = PointInTime { backups: files.paths(), feed_files: &feed, at_ts: at };
        let restored = match feed[..] {
            [] => restore(client, files.paths(), keys, replace).await.map_err(Into::into),
            _ => restore_at(client, point, keys, replace).await,
        };
        let summary = restored.map_err(|error| match error {
            FeedFileError::Backup(error) if error.kind() == ErrorKind::StorageFull => {
                failed(NO_ROOM)
            }
            FeedFileError::Backup(error) => explain(error, &files, RESTORE_RIGHTS),
            other => files.explain_feed(other),
        })?;
        warn_of_lost_grants(client, &grants_before).await;
        let Summary { at_ts, rows, changes } = summary;
        let (at, took_s) = (Dated(at_ts), start.elapsed().as_secs_f64());
        let mut json = to_json(summary);
        json["deleted_feeds"] = feeds.iter().map(feed::to_json).collect();
        if !feeds.is_empty() {
            print_error(format_args!("{FEEDS_ADVICE}"));
        }
        output.result(
            format!("restored {rows} rows of {at}, {changes} changes, in {took_s:.1} s"),
            &json,
        )
    }))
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

async fn has_damaged_databases(client: &Client) -> bool {
    // Other errors fail the restore.
    matches!(read_databases(client).await, Err(DatabasesError::Damaged))
}

/// Names each role that reaches fewer databases than before the restore.
async fn warn_of_lost_grants(client: &Client, before: &BTreeMap<String, usize>) {
    if has_damaged_databases(client).await {
        print_error(format_args!(
            "warning: the backup's list of SQL databases is damaged: restore another one for SQL"
        ));
    }
    let after = count_database_grants(client).await;
    for (role, count) in before {
        if after.get(role).is_some_and(|left| left < count) {
            print_error(format_args!(
                "warning: the role {role} had the grant of a database, and now lacks it: see \
                 `palisade role show {role}`"
            ));
        }
    }
}

/// Returns how many grants of each role have the id of a database.
async fn count_database_grants(client: &Client) -> BTreeMap<String, usize> {
    // An embedded database has no roles. Other errors fail the restore.
    let policy = client.internal().policy().await.unwrap_or_default();
    let count = |role: &Role| role.grants.iter().filter_map(Grant::database_id).count();
    policy.roles().map(|(name, role)| (name.to_owned(), count(role))).collect()
}

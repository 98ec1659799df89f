//! `palisade backup schedule`. It keeps no state of its own, so it may be killed at any time.

use std::{
    fs::File,
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, SystemTime},
};

use clap::Args;
use indicatif::HumanBytes;
use palisade::{ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, ChangeFeedState, Client};
use palisade_backup::{BackupError, Dated, EncryptionKey, FeedLines, create_stream, verify};
use palisade_server::BackupRecord;

use serde_json::json;

use super::{
    contents::{BACKUP, Contents, Object, SEGMENT},
    place::Place,
    segment,
};
use crate::{
    Failure, block_on,
    data::backup_files::path_of,
    database::Database,
    failed,
    lifetime::{self, unix_us},
    output::{Output, json_line},
    signals::StopSignals,
    usage,
    version::require_operator_records,
};

/// Begins the name of the feed, and of an empty object that ties the place to its database.
const MARK: &str = "schedule-";

/// A segment ends with the batch that takes its text beyond this size.
const SEGMENT_BYTES: usize = 32 << 20;

/// The longest pause after a failure. It doubles from `--feed-every` on.
const MAX_PAUSE: Duration = Duration::from_mins(5);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    place: PathBuf,
    /// Time between two backups
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = lifetime::parse)]
    every: Duration,
    /// How far back any time can be restored. Older files are deleted
    #[arg(long, value_name = "DURATION", default_value = "14d", value_parser = lifetime::parse)]
    keep: Duration,
    /// Time between two writes of the change feed, which a disaster may lose
    #[arg(long, value_name = "DURATION", default_value = "1min", value_parser = lifetime::parse)]
    feed_every: Duration,
    /// Write a backup if one is due, and the feed up to the present, and end
    #[arg(long)]
    once: bool,
    /// Write files that are not encrypted, although the data of the nodes is
    #[arg(long, conflicts_with = "encryption_key_file")]
    pub(crate) unencrypted: bool,
    #[command(flatten)]
    s3: super::S3Options,
    #[command(flatten)]
    pub(crate) database: Database,
}

struct Schedule {
    client: Client,
    place: Place,
    /// The name of the change feed.
    feed: String,
    keys: Vec<EncryptionKey>,
    interval: Duration,
    retention: Duration,
    output: Output,
}

pub(crate) async fn run(
    arguments: &Arguments,
    client: &Client,
    keys: Vec<EncryptionKey>,
    output: Output,
) -> Result<(), Failure> {
    let schedule = Arc::new(Schedule::open(arguments, client, keys, output).await?);
    schedule.active_feed().await?;
    if arguments.once {
        return schedule.back_up().await.and(schedule.store_feed().await);
    }

    let (mut signals, pause) = (StopSignals::catch()?, arguments.feed_every.min(arguments.every));
    // Both block, and the feed must not wait for a backup.
    let (backups, segments) = (schedule.clone(), schedule);
    thread::spawn(move || repeat(pause, || block_on(backups.back_up())));
    thread::spawn(move || repeat(pause, || block_on(segments.store_feed())));
    signals.wait().await;
    Ok(())
}

fn repeat(interval: Duration, work: impl Fn() -> Result<(), Failure>) {
    let mut pause = interval;
    loop {
        pause = match work().map_err(Failure::report) {
            Ok(()) => interval,
            Err(_) => MAX_PAUSE.min(2 * pause),
        };
        thread::sleep(pause);
    }
}

impl Schedule {
    /// Ties a new place to the database. The record precedes the first backup, which so has it.
    async fn open(
        arguments: &Arguments,
        client: &Client,
        keys: Vec<EncryptionKey>,
        output: Output,
    ) -> Result<Self, Failure> {
        require_operator_records(client).await?;
        let place = Place::new(&arguments.place, arguments.s3)?;
        place.prepare()?;
        let mark = place.list(MARK)?.into_iter().map(|it| it.0).min();
        let feed =
            mark.clone().unwrap_or(format!("{MARK}{:016x}", getrandom::u64().map_err(failed)?));
        let (interval, retention) = (arguments.every, arguments.keep);
        let schedule =
            Self { client: client.clone(), place, feed, keys, interval, retention, output };
        if mark.is_none() && Object::list(&schedule.place, BACKUP)?.is_empty() {
            schedule.write_record(unix_us(SystemTime::now()), None).await?;
            schedule.place.put(&schedule.feed, &[][..], 0)?;
        }
        Ok(schedule)
    }

    async fn write_record(&self, since_us: u64, bytes: Option<u64>) -> Result<(), Failure> {
        let (key, value) = (
            BackupRecord::key_of(&self.feed),
            json_line(&BackupRecord {
                feed: self.feed.clone(),
                place: self.place.to_string(),
                is_encrypted: !self.keys.is_empty(),
                interval_s: self.interval.as_secs(),
                since_s: since_us / 1_000_000,
                bytes,
            }),
        );
        if self.client.get(&key).await?.is_none_or(|stored| stored.value != value) {
            // A full database needs its backups too.
            self.client.internal().making_room().put(key, value).await?;
        }
        Ok(())
    }

    /// Returns the feed. Creates it after a restore, and if it has expired.
    async fn active_feed(&self) -> Result<ChangeFeedInfo, Failure> {
        let Self { client, feed: name, place, .. } = self;
        // The backups of a new, empty cluster would displace those of the lost one.
        let Some(stored) = client.get(BackupRecord::key_of(name)).await? else {
            return Err(usage(format!(
                "{place} belongs to another database: restore from it first, or name another place"
            )));
        };
        let record: BackupRecord = serde_json::from_slice(&stored.value).map_err(failed)?;
        if record.is_encrypted == self.keys.is_empty() {
            return Err(usage("to begin or to end the encryption of backups, name another place"));
        }
        match client.change_feeds().await.map_err(failed)?.into_iter().find(|it| it.name == *name) {
            Some(feed) if feed.state == ChangeFeedState::Active => return Ok(feed),
            Some(feed) => {
                let since = Dated(feed.position_ts);
                self.output.step(format_args!(
                    "warning: no time from {since} until the next backup can be restored"
                ))?;
                client.delete_change_feed(name).await.map_err(failed)?;
            }
            None => {}
        }
        client.create_change_feed(name, .., ChangeFeedOptions::new()).await.map_err(failed)
    }

    /// Writes a backup if one is due, and then applies the retention.
    async fn back_up(&self) -> Result<(), Failure> {
        let feed = self.active_feed().await?;
        let now_ts = feed.position_ts.saturating_add_us(feed.lag.as_micros() as u64);
        let ago = |it: Duration| now_ts.saturating_sub_us(it.as_micros() as u64);
        let last = Object::list(&self.place, BACKUP)?.pop();
        if last.as_ref().is_some_and(|it| it.feed_ts > feed.created_ts) {
            return Err(failed(format!("a restored database has taken over {}", self.place)));
        }
        let prune = || Contents::read(&self.place)?.prune(ago(self.retention));
        if let Some(last) =
            last.filter(|it| it.feed_ts == feed.created_ts && it.end_ts > ago(self.interval))
        {
            return self.write_record(last.end_ts.physical_us(), Some(last.bytes)).await;
        }
        // The place may be full. The second try reports an error.
        _ = prune();
        let in_temp = |error| failed(format!("cannot keep the backup in TMPDIR: {error}"));
        let file = tempfile::tempfile().map_err(in_temp)?;
        create_stream(&self.client, &[], file.try_clone().map_err(in_temp)?, &self.keys)
            .await
            .map_err(|error| match error {
                BackupError::Io { source, .. } => in_temp(source),
                other => failed(other),
            })?;
        let at_ts = verify(&[path_of(&file)], &self.keys).await.map_err(failed)?.at_ts;
        let (name, bytes) = (
            Object::name_of(BACKUP, at_ts, feed.created_ts),
            file.metadata().map_err(in_temp)?.len(),
        );
        self.place.put(&name, File::open(path_of(&file)).map_err(in_temp)?, bytes)?;
        // A rule of the bucket may delete old objects.
        let pruned = self.place.put(&self.feed, &[][..], 0).and_then(|()| prune());
        self.write_record(at_ts.physical_us(), Some(bytes)).await?;
        let json = json!({ "name": name, "at_ts": at_ts.to_string(), "bytes": bytes });
        pruned.and(
            self.output.result(
                format!("stored the backup of {}: {}", Dated(at_ts), HumanBytes(bytes)),
                &json,
            ),
        )
    }

    /// Stores the transactions up to the present.
    async fn store_feed(&self) -> Result<(), Failure> {
        let mut feed = match self.client.open_change_feed(&self.feed).await {
            // The next backup begins a new feed.
            Err(error @ ChangeFeedError::HistoryLost { .. }) => {
                self.client.delete_change_feed(&self.feed).await.map_err(failed)?;
                return Err(failed(error));
            }
            opened => opened.map_err(failed)?.with_system_keys(),
        };
        while feed.seen_ts() < feed.opened_ts() {
            let (mut info, mut encoder) = (feed.info(), FeedLines::default());
            // Another process may have acknowledged more.
            info.position_ts = feed.seen_ts();
            let mut lines = encoder.header(&info, true);
            while feed.seen_ts() < feed.opened_ts() && lines.len() < SEGMENT_BYTES {
                let transactions = feed.next_transactions().await.map_err(failed)?;
                lines += &encoder.batch(&transactions, feed.seen_ts());
            }
            // This fails if they may be writes of a restore, whose beginning deletes the feed.
            feed.acknowledge(info.position_ts).await.map_err(failed)?;
            let name = Object::name_of(SEGMENT, feed.seen_ts(), info.created_ts);
            let name = format!("{name}-{}", info.position_ts);
            let stored = segment::encode(&name, &lines, &self.keys).map_err(failed)?;
            self.place.put(&name, &stored[..], stored.len() as u64)?;
            feed.acknowledge(feed.seen_ts()).await.map_err(failed)?;
        }
        Ok(())
    }
}

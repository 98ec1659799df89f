//! `palisade feed`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use palisade::{
    ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, ChangeFeedState, Client, ClientError,
    Rejection, Timestamp,
};
use palisade_backup::{Dated, FeedFile, FeedFileError, FeedLines};
use serde_json::{Value, json};

use crate::{
    Failure,
    database::{Access, Database},
    escape::{escape, strings},
    failed,
    key_arguments::{Selection, Spelling},
    lifetime,
    output::{Output, print_bytes, print_error},
    time,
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
    /// Create a change feed. The database keeps all changes until they are read
    Create {
        /// 1 to 64 ASCII letters, digits, dots, hyphens and underscores
        name: String,
        #[command(flatten)]
        selection: Selection,
        /// Begin after this timestamp or date, which the retention or another feed must still keep
        #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
        after: Option<Timestamp>,
        /// The feed expires once its position is older than this
        #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = lifetime::parse)]
        max_age: Duration,
        #[command(flatten)]
        spelling: Spelling,
        #[command(flatten)]
        database: Database,
    },
    /// Write the transactions after the position as JSON lines, and acknowledge them
    Read {
        /// The name of the feed
        name: String,
        /// Append to this file, exactly once. With a backup, it restores any point in time
        #[arg(long = "output", short = 'o', value_name = "FILE")]
        file: Option<PathBuf>,
        /// End at the present, instead of waiting for more
        #[arg(long)]
        until_now: bool,
        /// Acknowledge nothing, so that the next read has the same transactions
        #[arg(long, conflicts_with = "file")]
        peek: bool,
        #[command(flatten)]
        database: Database,
    },
    /// List the change feeds with their lag; exit status 1 if one has expired
    List {
        #[command(flatten)]
        database: Database,
    },
    /// Delete a change feed, and release its history
    Delete {
        /// The name of the feed
        name: String,
        #[command(flatten)]
        database: Database,
    },
}

pub(crate) async fn run(Arguments { command, output }: Arguments) -> Result<(), Failure> {
    match command {
        Command::Create { name, selection, after, max_age, spelling, database } => {
            let (span, options) = (selection.span(spelling)?, ChangeFeedOptions::new());
            let options = after.map_or(options, |ts| options.after(ts)).max_age(max_age);
            let create = async |client: &Client| {
                client.create_change_feed(&name, span.bounds(), options).await.map_err(explain)
            };
            let feed = database.with(Access::Delete, create).await?;
            let text = format!("created the change feed {name}, after {}", Dated(feed.position_ts));
            output.result(text, &to_json(&feed))
        }
        Command::Read { name, file, until_now, peek, database } => {
            let read = async |client: &Client| match &file {
                Some(path) => append(client, &name, path, until_now).await,
                None => print(client, &name, until_now, peek).await,
            };
            database.with(Access::Read, read).await
        }
        Command::List { database } => {
            let list = async |client: &Client| client.change_feeds().await.map_err(failed);
            print_list(&database.with(Access::Read, list).await?, output)
        }
        Command::Delete { name, database } => {
            let delete =
                async |client: &Client| client.delete_change_feed(&name).await.map_err(explain);
            database.with(Access::Delete, delete).await?;
            output.result(format_args!("deleted the change feed {name}"), &json!({ "name": name }))
        }
    }
}

/// Describes the error of a creation or a deletion.
fn explain(error: ChangeFeedError) -> Failure {
    match error {
        ChangeFeedError::Invalid(rule) => Failure::Usage(rule.to_owned()),
        ChangeFeedError::Client(ClientError::Rejected(Rejection::NotPermitted)) => {
            failed(format!("this needs the rights to read and write all keys: {error}"))
        }
        other => failed(other),
    }
}

async fn append(client: &Client, name: &str, path: &Path, until_now: bool) -> Result<(), Failure> {
    let mut file = FeedFile::open(client, name, path).await.map_err(failed)?;
    print_error(format_args!("appending the transactions after {}", Dated(file.end_ts())));
    loop {
        match file.append_next().await {
            Ok(_) if until_now && file.has_caught_up() => break,
            Ok(_) => {}
            Err(FeedFileError::Feed(error)) => pause_after(error, until_now).await?,
            Err(error) => return Err(failed(error)),
        }
    }
    print_error(format_args!(
        "{} has all transactions up to {}",
        path.display(),
        Dated(file.end_ts())
    ));
    Ok(())
}

async fn print(client: &Client, name: &str, until_now: bool, peek: bool) -> Result<(), Failure> {
    let mut feed = client.open_change_feed(name).await.map_err(failed)?;
    let mut lines = FeedLines::default();
    let mut flow = print_bytes(lines.header(&feed.info(), false).as_bytes())?;
    while flow.is_continue() && !(until_now && feed.seen_ts() >= feed.opened_ts()) {
        let result = match feed.next_transactions().await {
            Ok(transactions) => {
                flow = print_bytes(lines.batch(&transactions, feed.seen_ts()).as_bytes())?;
                if peek || flow.is_break() {
                    Ok(())
                } else {
                    feed.acknowledge(feed.seen_ts()).await
                }
            }
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            pause_after(error, until_now).await?;
        }
    }
    Ok(())
}

/// Lets a reader that follows the feed outlast an outage. One that a script waits for fails.
async fn pause_after(error: ChangeFeedError, until_now: bool) -> Result<(), Failure> {
    if until_now || !error.is_retryable() {
        return Err(failed(error));
    }
    print_error(format_args!("warning: {error}; the feed continues"));
    tokio::time::sleep(RETRY_PAUSE).await;
    Ok(())
}

fn print_list(feeds: &[ChangeFeedInfo], output: Output) -> Result<(), Failure> {
    let lines: Vec<_> = feeds.iter().map(to_text).collect();
    let text = if feeds.is_empty() { "no change feeds".to_owned() } else { lines.join("\n") };
    output.result(text, &feeds.iter().map(to_json).collect::<Vec<_>>())?;
    feeds.iter().try_for_each(|ChangeFeedInfo { name, state, .. }| match state {
        ChangeFeedState::Expired => Err(failed(format!("the change feed {name} has expired"))),
        ChangeFeedState::Lost => Err(failed(format!("the change feed {name} has lost changes"))),
        _ => Ok(()),
    })
}

fn state_of(feed: &ChangeFeedInfo) -> &'static str {
    match feed.state {
        ChangeFeedState::Active => "active",
        ChangeFeedState::Expired => "expired",
        ChangeFeedState::Lost => "lost",
        _ => "incomplete",
    }
}

pub(crate) fn to_text(feed: &ChangeFeedInfo) -> String {
    let seconds = |it: Duration| humantime::format_duration(Duration::from_secs(it.as_secs()));
    let keys = match (escape(&feed.span.begin), feed.span.end.as_deref().map(escape)) {
        (from, None) if from.is_empty() => "all keys".to_owned(),
        (from, None) => format!("keys from \"{from}\""),
        (from, Some(to)) => format!("keys from \"{from}\" to \"{to}\""),
    };
    let (name, state, position_ts) = (&feed.name, state_of(feed), Dated(feed.position_ts));
    let (lag, max_age) = (seconds(feed.lag), seconds(feed.max_age));
    format!("{name}: {state}, {keys}, position {position_ts}, lag {lag} of at most {max_age}")
}

pub(crate) fn to_json(feed: &ChangeFeedInfo) -> Value {
    let end = feed.span.end.as_deref();
    let ([from, to], escaped) = strings([&feed.span.begin, end.unwrap_or_default()]);
    json!({
        "name": feed.name,
        "state": state_of(feed),
        "from": from,
        "to": end.map(|_| to),
        "escaped": escaped,
        "created_ts": feed.created_ts.to_string(),
        "position_ts": feed.position_ts.to_string(),
        "lag_s": feed.lag.as_secs(),
        "max_age_s": feed.max_age.as_secs(),
    })
}

//! `palisade watch`.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use palisade::{DataChange, Span, Timestamp, Watch, WatchEvent};
use palisade_backup::Dated;
use serde_json::{Value, json};

use super::formats::{
    json::{JsonRow, strings},
    text,
};
use crate::{
    Failure,
    connection::Connection,
    escape::escape,
    failed,
    key_arguments::{Selection, Spelling},
    output::{Output, json_line, print_bytes, print_error},
    time,
};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Arguments {
    /// Only this key
    #[arg(conflicts_with = "selection")]
    key: Option<OsString>,
    #[command(flatten)]
    selection: Selection,
    /// Begin after this timestamp or date, which must lie within the cluster's retention
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    after: Option<Timestamp>,
    /// Stop after this many changes
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, selection, after, limit, spelling, connection, output } = arguments;
    let span = match key {
        Some(key) => Span::key(&spelling.key(&key)?),
        None => selection.span(spelling)?,
    };
    let client = connection.open_for_data().await?.with_timeout(connection.call_timeout());
    let watch = match after {
        Some(seen_ts) => client.watch_after(span.bounds(), seen_ts),
        None => client.watch(span.bounds()).await,
    };
    let mut watch = watch.map_err(failed)?;
    print_error(format_args!("watching the changes after {}", Dated(watch.seen_ts())));
    let mut left = limit.unwrap_or(usize::MAX);
    while left > 0 {
        let mut lines = String::new();
        for event in next_changes(&mut watch).await?.iter().take(left) {
            lines += &if output.json { json_line(&to_json(event)) } else { to_text(&event.change) };
            lines.push('\n');
            left -= 1;
        }
        if print_bytes(lines.as_bytes())?.is_break() {
            break;
        }
    }
    Ok(())
}

/// Returns the next changes. Outlasts an outage, unless the cluster has dropped changes meanwhile.
async fn next_changes(watch: &mut Watch) -> Result<Vec<WatchEvent>, Failure> {
    loop {
        match watch.next_changes().await {
            Err(error) if error.is_retryable() => {
                print_error(format_args!("warning: {error}; the watch continues"));
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result.map_err(failed),
        }
    }
}

fn to_text(change: &DataChange) -> String {
    match change {
        DataChange::Put { key, value } => format!("put\t{}", text::line(key, value)),
        DataChange::Delete { key } => format!("delete\t{}", escape(key)),
        DataChange::DeleteSpan(Span { begin, end }) => {
            format!("delete-span\t{}", text::line(begin, end.as_deref().unwrap_or_default()))
        }
    }
}

fn to_json(WatchEvent { change, commit_ts }: &WatchEvent) -> Value {
    let (kind, mut fields) = match change {
        DataChange::Put { key, value } => ("put", json!(JsonRow::new(key, value, None))),
        DataChange::Delete { key } => ("delete", json!(JsonRow::of_key(key))),
        DataChange::DeleteSpan(Span { begin, end }) => {
            let ([from, to], escaped) = strings([begin, end.as_deref().unwrap_or_default()]);
            let to = end.is_some().then_some(to);
            ("delete-span", json!({ "from": from, "to": to, "escaped": escaped }))
        }
    };
    fields["type"] = kind.into();
    fields["commit_ts"] = commit_ts.to_string().into();
    fields
}

//! `palisade delete`.

use std::ffi::OsString;

use clap::Args;
use palisade::{Client, Commit, Span, Timestamp};
use serde_json::json;

use super::condition::{Condition, commit_if};
use crate::{
    Failure,
    database::{Access, Database},
    key_arguments::{Selection, Spelling},
    output::{Output, print_error},
    usage,
};

/// A span is deleted without reading it, so the count of its keys ends here.
const MAX_COUNTED_KEYS: usize = 100_000;

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Arguments {
    /// The key. It need not exist
    #[arg(required_unless_present_any = ["selection", "all"], conflicts_with = "selection")]
    key: Option<OsString>,
    #[command(flatten)]
    selection: Selection,
    /// Delete all keys of the database
    #[arg(long, conflicts_with_all = ["key", "selection"])]
    all: bool,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, selection, all: _, condition, spelling, database, output } = arguments;
    // An unset variable in a script would widen the selection.
    if let Some(flag) = selection.empty_flag() {
        let advice = "give it a value or leave it out, or use --all to delete all keys";
        return Err(Failure::Usage(format!("{flag} is empty: {advice}")));
    }
    let expected = condition.expected(spelling)?;
    if let Some(key) = key {
        let key = spelling.key(&key)?;
        let delete = async |client: &Client| {
            commit_if(client, Commit::new().delete(&key), &key, expected).await
        };
        let commit_ts = database.with(Access::Delete, delete).await?.commit_ts;
        return output.result("OK", &json!({ "commit_ts": commit_ts.to_string() }));
    }
    if expected.is_some() {
        return Err(usage("a condition needs a single key"));
    }
    let span = selection.span(spelling)?;
    let delete = async |client: &Client| {
        let commit_ts = client.clear_span(span.bounds()).await?.commit_ts;
        Ok((commit_ts, count_before(client, &span, commit_ts).await))
    };
    let (commit_ts, count) = database.with(Access::Delete, delete).await?;
    let exact = count.filter(|it| *it <= MAX_COUNTED_KEYS);
    if count.is_some() && !output.json {
        let count = exact.map_or(format!("over {MAX_COUNTED_KEYS}"), |it| it.to_string());
        print_error(format_args!("deleted keys: {count}"));
    }
    output.result("OK", &json!({ "commit_ts": commit_ts.to_string(), "deleted": exact }))
}

/// Returns `None` if the keys can't be read, as by a user who may only write them.
async fn count_before(client: &Client, span: &Span, commit_ts: Timestamp) -> Option<usize> {
    let scan = client.snapshot_at(commit_ts.previous()).scan(span.bounds()).across_ranges();
    let (mut scan, mut count) = (scan.limit(MAX_COUNTED_KEYS + 1), 0);
    while let Some(page) = scan.next_page().await.ok()? {
        count += page.len();
    }
    Some(count)
}

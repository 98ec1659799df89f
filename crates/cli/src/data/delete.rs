//! `palisade delete`.

use std::ffi::OsString;

use clap::Args;
use palisade::Commit;
use serde_json::json;

use super::keys::{Selection, Spelling};
use crate::{
    Failure,
    database::{Access, Database},
    failed,
    output::Output,
};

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
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, selection, all, spelling, database, output } = arguments;
    let span = selection.span(spelling)?;
    let commit = match key {
        Some(key) => Commit::new().delete(spelling.key(&key)?),
        // An unset variable in a script gives an empty prefix.
        None if span.begin.is_empty() && span.end.is_none() && !all => {
            let advice = "this selects all keys: use --all to delete them";
            return Err(Failure::Usage(advice.to_owned()));
        }
        None => Commit::new().delete_span(span.bounds()),
    };
    let committed =
        database.with(Access::Delete, async |client| client.commit(commit).await.map_err(failed));
    output.result("OK", &json!({ "commit_ts": committed.await?.commit_ts.to_string() }))
}

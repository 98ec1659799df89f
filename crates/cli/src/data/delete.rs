//! `palisade delete`.

use std::ffi::OsString;

use clap::Args;
use palisade::Commit;
use serde_json::json;

use crate::{
    Failure,
    database::{Access, Database},
    failed,
    key_arguments::{Selection, Spelling},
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
    // An unset variable in a script would widen the selection.
    if let Some(flag) = selection.empty_flag() {
        let advice = "give it a value or leave it out, or use --all to delete all keys";
        return Err(Failure::Usage(format!("{flag} is empty: {advice}")));
    }
    let commit = match key {
        Some(key) => Commit::new().delete(spelling.key(&key)?),
        None if all => Commit::new().clear_span(..),
        None => Commit::new().clear_span(selection.span(spelling)?.bounds()),
    };
    let committed =
        database.with(Access::Delete, async |client| client.commit(commit).await.map_err(failed));
    output.result("OK", &json!({ "commit_ts": committed.await?.commit_ts.to_string() }))
}

//! `palisade scan`.

use std::ffi::OsString;

use clap::Args;
use palisade::{Client, Row};
use serde_json::json;

use super::{
    formats::{json::JsonRow, text},
    increment::digits,
    read_time::ReadTime,
    typed_rows::TypedTable,
};
use crate::{
    Failure,
    database::{Access, Database},
    escape::escape,
    key_arguments::{Selection, Spelling},
    output::{Output, json_line, print_bytes},
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Short for --prefix
    #[arg(value_name = "PREFIX", conflicts_with = "prefix")]
    bare_prefix: Option<OsString>,
    #[command(flatten)]
    selection: Selection,
    /// Stop after this many keys
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Begin with the last key
    #[arg(long)]
    reverse: bool,
    /// Print no values
    #[arg(long)]
    keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with = "keys_only")]
    count: bool,
    /// Print the values as the numbers that `increment` keeps
    #[arg(long)]
    counters: bool,
    /// Print the rows of this typed table of a Rust program, with keys and values as JSON
    #[arg(long, value_name = "TABLE", conflicts_with_all = ["bare_prefix", "selection", "counters"])]
    typed: Option<String>,
    #[command(flatten)]
    time: ReadTime,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    arguments.selection.prefix = arguments.bare_prefix.take().or(arguments.selection.prefix);
    let span = arguments.selection.span(arguments.spelling)?;
    let print = async |client: &Client| {
        let (snapshot, explain) =
            (arguments.time.snapshot(client), |it| arguments.time.explain(it));
        let table = match &arguments.typed {
            Some(name) => Some(TypedTable::open(&snapshot, name).await?),
            None => None,
        };
        let scan = table
            .as_ref()
            .map_or_else(|| snapshot.scan(span.bounds()), |it| snapshot.scan_prefix(&it.prefix));
        let scan = scan.across_ranges().limit(arguments.limit.unwrap_or(usize::MAX));
        let mut scan = if arguments.reverse { scan.backward() } else { scan };
        if arguments.count {
            let mut count = 0;
            while let Some(page) = scan.next_page().await.map_err(explain)? {
                count += page.len();
            }
            return arguments.output.result(count, &json!({ "count": count }));
        }
        while let Some(page) = scan.next_page().await.map_err(explain)? {
            let mut lines = String::new();
            for mut row in page {
                if arguments.counters {
                    row.value = digits(&row.key, &row.value)?;
                }
                lines += &table.as_ref().map_or_else(
                    || arguments.line(&row),
                    |it| arguments.typed_line(it.decode(&row)),
                );
                lines.push('\n');
            }
            if print_bytes(lines.as_bytes())?.is_break() {
                break;
            }
        }
        Ok(())
    };
    arguments.database.with(Access::Read, print).await
}

impl Arguments {
    fn typed_line(&self, [key, value]: [String; 2]) -> String {
        match (self.output.json, self.keys_only) {
            (true, true) => format!(r#"{{"key":{key}}}"#),
            (true, false) => format!(r#"{{"key":{key},"value":{value}}}"#),
            (false, true) => key,
            (false, false) => format!("{key}\t{value}"),
        }
    }

    fn line(&self, Row { key, value, version_ts }: &Row) -> String {
        match (self.output.json, self.keys_only) {
            (true, true) => json_line(&JsonRow::of_key(key)),
            (true, false) => json_line(&JsonRow::new(key, value, Some(*version_ts))),
            (false, true) => escape(key),
            (false, false) => text::line(key, value),
        }
    }
}

//! `palisade get`.

use std::{
    ffi::OsString,
    io::{self, IsTerminal},
};

use clap::Args;
use palisade::Client;

use super::{formats::json::JsonRow, increment::digits, read_time::ReadTime};
use crate::{
    Failure,
    database::{Access, Database},
    escape::{escape, is_control},
    failed,
    key_arguments::Spelling,
    output::{Output, print_bytes, print_line},
};

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Arguments {
    /// The key
    key: OsString,
    /// Print exactly the bytes of the value, without a line break after them
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Print the value as the number that `increment` keeps
    #[arg(long)]
    counter: bool,
    /// Print this for an absent key, so that exit status 1 always means a failure
    #[arg(long, value_name = "VALUE")]
    default: Option<OsString>,
    #[command(flatten)]
    time: ReadTime,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, raw, counter, default, time, spelling, database, output } = arguments;
    let key = spelling.key(&key)?;
    let read = async |client: &Client| match time.at {
        Some(_) => time.snapshot(client).get(&key).await.map_err(|error| time.explain(error)),
        None => Ok(client.get(&key).await?),
    };
    let (value, version_ts) = match (database.with(Access::Read, read).await?, default) {
        (Some(found), _) if counter => (digits(&key, &found.value)?, Some(found.version_ts)),
        (Some(found), _) => (found.value, Some(found.version_ts)),
        (None, Some(default)) => (spelling.bytes("--default", &default)?, None),
        (None, None) => {
            output.json_result(&serde_json::Value::Null)?;
            return Err(failed(format!("the key \"{}\" is absent", escape(&key))));
        }
    };
    if output.json {
        output.json_result(&JsonRow::new(&key, &value, version_ts))
    } else if raw {
        print_bytes(&value).map(drop)
    } else if spelling.escaped || (io::stdout().is_terminal() && !is_printable(&value)) {
        print_line(format_args!("{}", escape(&value)))
    } else {
        print_bytes(&[&value[..], b"\n"].concat()).map(drop)
    }
}

fn is_printable(value: &[u8]) -> bool {
    let is_plain = |line: &str| line.split('\t').all(|part| !part.contains(is_control));
    str::from_utf8(value).is_ok_and(|text| text.lines().all(is_plain))
}

//! `palisade get`.

use std::{
    ffi::OsString,
    io::{self, IsTerminal},
};

use clap::Args;
use palisade::Versioned;

use super::formats::json::JsonRow;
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
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, raw, spelling, database, output } = arguments;
    let key = spelling.key(&key)?;
    let found = database.with(Access::Read, async |client| client.get(&key).await.map_err(failed));
    let Some(Versioned { value, version_ts }) = found.await? else {
        output.json_result(&serde_json::Value::Null)?;
        return Err(failed(format!("the key \"{}\" is absent", escape(&key))));
    };
    if output.json {
        output.json_result(&JsonRow::new(&key, &value, Some(version_ts)))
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

//! `palisade increment`.

use std::ffi::OsString;

use clap::Args;
use palisade::{Arithmetic, Bytes, Client, ClientError, Commit};
use serde_json::json;

use crate::{
    Failure,
    database::{Access, Database},
    escape::escape,
    failed,
    key_arguments::Spelling,
    output::Output,
};

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Arguments {
    /// The key of the counter. An absent one counts as 0
    key: OsString,
    /// The number to add, which may be negative
    #[arg(default_value_t = 1)]
    number: i64,
    /// Only if the result is at least this; otherwise exit status 3
    #[arg(long, value_name = "N")]
    min: Option<i64>,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, number, min, spelling, database, output } = arguments;
    let key = spelling.key(&key)?;
    let commit = match min {
        Some(least) => Commit::new().add_bounded(&key, number, least),
        None => Commit::new().compute(&key, Arithmetic::Add(number)),
    };
    let add = async |client: &Client| {
        client.commit_returning(commit).await.map_err(|error| match error {
            ClientError::ConditionFailed { .. } => {
                Failure::Unmet("the result would be below --min".to_owned())
            }
            other => other.into(),
        })
    };
    let results = database.with(Access::Write, add).await?;
    let value = results.get(&key).expect("the commit has computed it");
    output.result(
        value,
        &json!({ "value": value, "commit_ts": results.committed.commit_ts.to_string() }),
    )
}

/// Returns the number that a counter holds.
pub(super) fn counter(key: &[u8], value: &[u8]) -> Result<i64, Failure> {
    value.try_into().map(i64::from_be_bytes).map_err(|_| {
        let (key, bytes) = (escape(key), value.len());
        failed(format!("the key \"{key}\" holds no counter: it has {bytes} bytes, and not 8"))
    })
}

/// Returns the digits of a counter.
pub(super) fn digits(key: &[u8], value: &[u8]) -> Result<Bytes, Failure> {
    Ok(counter(key, value)?.to_string().into())
}

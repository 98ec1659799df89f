//! `palisade put`.

use std::{
    ffi::{OsStr, OsString},
    io::{self, IsTerminal, Read},
    os::unix::ffi::OsStrExt,
    time::Duration,
};

use clap::Args;
use palisade::{Bytes, Commit, Expiry, LeaseId, MAX_VALUE_BYTES};
use serde_json::json;

use super::condition::{Condition, commit_if};
use crate::{
    Failure,
    database::{Access, Database},
    failed,
    file_argument::is_stream,
    interruptible,
    key_arguments::{Spelling, check_value},
    lifetime,
    output::{Output, print_error},
};

/// The largest value in the escaped form, and the end of its line.
const MAX_INPUT_BYTES: usize = 4 * MAX_VALUE_BYTES + 2;

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Arguments {
    /// The key
    key: OsString,
    /// The value, or `-` for all bytes of standard input. A dash is `-e '\x2d'` [default: -]
    value: Option<OsString>,
    /// Delete the key after this time, such as 10s or 12h. A later write replaces or removes it
    #[arg(long, value_name = "DURATION", value_parser = lifetime::parse)]
    ttl: Option<Duration>,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID", conflicts_with = "ttl")]
    lease: Option<LeaseId>,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, value, ttl, lease, condition, spelling, database, output } = arguments;
    let key = spelling.key(&key)?;
    let value = match value.filter(|value| !is_stream(value.as_ref())) {
        Some(value) => spelling.bytes("the value", &value)?,
        None => read_value(spelling)?,
    };
    check_value(&value).map_err(Failure::Usage)?;
    let expected = condition.expected(spelling)?;
    let write = match ttl.map(Expiry::After).or(lease.map(Expiry::Lease)) {
        Some(expiry) => Commit::new().put_expiring(&key, value, expiry),
        None => Commit::new().put(&key, value),
    };
    interruptible(database.with(Access::Write, async |client| {
        let committed = commit_if(client, write, &key, expected).await?;
        output.result("OK", &json!({ "commit_ts": committed.commit_ts.to_string() }))
    }))
}

/// Reads standard input. Stops once the value is known to be too long.
fn read_value(spelling: Spelling) -> Result<Bytes, Failure> {
    if io::stdin().is_terminal() {
        print_error(format_args!("Type the value, and end it with Ctrl-D:"));
    }
    let mut input = Vec::new();
    let read = io::stdin().take(MAX_INPUT_BYTES as u64 + 1).read_to_end(&mut input);
    read.map_err(|error| failed(format!("cannot read standard input: {error}")))?;
    if input.is_empty() {
        // An unset variable or a failed command in a script would erase the stored value.
        let advice = "standard input is empty: give a value, or '' for an empty one";
        return Err(Failure::Usage(advice.to_owned()));
    }
    if !spelling.escaped || input.len() > MAX_INPUT_BYTES {
        return Ok(input.into());
    }
    let line = input.strip_suffix(b"\r\n").or_else(|| input.strip_suffix(b"\n")).unwrap_or(&input);
    spelling.bytes("the value", OsStr::from_bytes(line))
}

//! `palisade ttl`.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use palisade::{ClientError, Expiry};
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
    /// The key
    key: OsString,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { key, spelling, database, output } = arguments;
    let key = spelling.key(&key)?;
    let found = database.with(Access::Read, async |client| {
        let read = async {
            // In this order, a key that expires in between is not reported as lasting.
            let expiry = client.expiry(&key).await?;
            let has_value = expiry.is_some() || client.get(&key).await?.is_some();
            Ok::<_, ClientError>(has_value.then_some(expiry))
        };
        read.await.map_err(failed)
    });
    let Some(expiry) = found.await? else {
        output.json_result(&serde_json::Value::Null)?;
        return Err(failed(format!("the key \"{}\" is absent", escape(&key))));
    };
    let (text, ttl_ms, lease) = match expiry {
        Some(Expiry::After(left)) => {
            let ttl_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            let text = humantime::format_duration(Duration::from_millis(ttl_ms)).to_string();
            (text, Some(ttl_ms), None)
        }
        Some(Expiry::Lease(lease)) => (format!("lease {lease}"), None, Some(lease.to_string())),
        _ => ("no expiry".to_owned(), None, None),
    };
    output.result(text, &json!({ "ttl_ms": ttl_ms, "lease": lease }))
}

//! The condition of a put or a delete.

use std::ffi::OsString;

use clap::Args;
use palisade::{Bytes, Client, ClientError, Commit, Committed, Expected, Timestamp};

use crate::{Failure, escape::escape, key_arguments::Spelling};

#[derive(Debug, Args)]
#[group(id = "condition", multiple = false)]
pub(super) struct Condition {
    /// Only if the key is absent; otherwise exit status 3
    #[arg(long)]
    if_absent: bool,
    /// Only if the key has this value; otherwise exit status 3
    #[arg(long, value_name = "VALUE")]
    if_value: Option<OsString>,
    /// Only if the key has this `version_ts`, from `get --json`; otherwise exit status 3
    #[arg(long, value_name = "TIMESTAMP", value_parser = version)]
    if_version: Option<Timestamp>,
}

fn version(text: &str) -> Result<Timestamp, &'static str> {
    Timestamp::from_text(text).ok_or("a version is written as 1790000000000000.0000")
}

impl Condition {
    pub(super) fn expected(&self, spelling: Spelling) -> Result<Option<Expected>, Failure> {
        Ok(match (&self.if_value, self.if_version) {
            (Some(value), _) => Some(Expected::Value(spelling.bytes("--if-value", value)?)),
            (_, Some(version_ts)) => Some(Expected::Version(version_ts)),
            _ => self.if_absent.then_some(Expected::Absent),
        })
    }
}

/// Commits the write of a key, if that key is as expected.
pub(super) async fn commit_if(
    client: &Client,
    write: Commit,
    key: &Bytes,
    expected: Option<Expected>,
) -> Result<Committed, Failure> {
    let Some(expected) = expected else { return Ok(client.commit(write).await?) };
    client.commit(write.expect(key, expected.clone())).await.map_err(|error| match error {
        ClientError::ConditionFailed { .. } => unmet(key, &expected),
        other => other.into(),
    })
}

pub(super) fn unmet(key: &[u8], expected: &Expected) -> Failure {
    let cause = match expected {
        Expected::Absent => "exists",
        Expected::Value(_) => "does not have the expected value",
        Expected::Version(_) => "does not have the expected version",
    };
    Failure::Unmet(format!("the key \"{}\" {cause}", escape(key)))
}

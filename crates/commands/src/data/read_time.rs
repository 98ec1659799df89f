//! The time of a read.

use std::time::SystemTime;

use clap::Args;
use palisade::{Client, ClientError, Snapshot, Timestamp};
use palisade_backup::Dated;

use crate::{Failure, failed, lifetime::unix_us, time};

/// The clock of this machine may lag that of the cluster by so much.
const MAX_LEAD_US: u64 = 60_000_000;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct ReadTime {
    /// Read the data of this time, such as '2min ago', within the retention
    #[arg(long, value_name = "TIME", value_parser = past, allow_hyphen_values = true)]
    pub(super) at: Option<Timestamp>,
}

fn past(text: &str) -> Result<Timestamp, String> {
    match time::parse(text)? {
        at_ts if at_ts.physical_us() <= unix_us(SystemTime::now()) + MAX_LEAD_US => Ok(at_ts),
        at_ts => Err(format!("{} lies in the future", Dated(at_ts))),
    }
}

impl ReadTime {
    pub(super) fn snapshot(self, client: &Client) -> Snapshot {
        self.at.map_or_else(|| client.snapshot(), |at_ts| client.snapshot_at(at_ts))
    }

    pub(super) fn explain(self, error: ClientError) -> Failure {
        match (self.at, error) {
            (Some(at_ts), ClientError::SnapshotTooOld { .. }) => failed(format!(
                "the data of {} is no longer kept: `retention_s` sets for how long it is",
                Dated(at_ts)
            )),
            (_, other) => other.into(),
        }
    }
}

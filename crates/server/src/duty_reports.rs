//! What the thread of the duties and the shards report to each other.

use std::time::Duration;

use palisade_client::{ChangeFeedInfo, ChangeFeedState};
use palisade_shard::Shard;
use palisade_wire::{ClusterVersion, Duty, Lapse};

use crate::BackupRecord;

/// A cluster whose reaper is further behind is not healthy.
const MAX_EXPIRY_LAG: Duration = Duration::from_secs(60);

/// What a shard knows of the need for the duties.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Needs {
    /// True if the shard leads range 0, and the cluster's version has expiry and change feeds.
    pub(crate) is_due: bool,
    /// True if its replicas show that there are no such records.
    pub(crate) has_no_expiries: bool,
    pub(crate) has_no_feeds: bool,
}

impl Needs {
    pub(crate) fn of(shard: &Shard) -> Self {
        let is_finalized = shard.versions().cluster >= ClusterVersion::RECORDED_VERSIONS;
        let is_due = is_finalized && shard.leads_control_plane() && !shard.is_draining();
        let (has_no_expiries, has_no_feeds) =
            (shard.has_no_expiries(), shard.has_no_change_feeds());
        Self { is_due, has_no_expiries, has_no_feeds }
    }
}

/// How far the duties have come. The default is that of a node which does not have them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) expiry_lag: Duration,
    pub(crate) feeds: Vec<ChangeFeedInfo>,
    pub(crate) backups: Vec<BackupRecord>,
}

impl Progress {
    pub(crate) fn lapses(&self) -> impl Iterator<Item = Lapse> {
        let expiry = (self.expiry_lag > MAX_EXPIRY_LAG).then(|| {
            let lag_s = self.expiry_lag.as_secs();
            Duty::Expiry
                .lapse(format!("the deletes of expired keys and leases are {lag_s} s behind"))
        });
        let feeds = self.feeds.iter().filter_map(|ChangeFeedInfo { name, state, .. }| {
            let problem = match state {
                ChangeFeedState::Expired => "has expired",
                ChangeFeedState::Lost => "has lost changes",
                _ => return None,
            };
            Some(Duty::ChangeFeeds.lapse(format!("the change feed {name:?} {problem}")))
        });
        expiry.into_iter().chain(feeds)
    }
}

//! The messages in a shard's mailbox.

use palisade_control::MapUpdate;
use palisade_shard::{RangeEnvelope, Shard};
use palisade_wire::{ClusterVersion, LoginRefusal, ShardId, TokenHash};

use crate::{access::login::Login, metrics::ShardReport};

/// A message between the shards of one node, or from its other threads.
#[derive(Debug)]
pub(crate) enum ShardCommand {
    /// Send a report.
    Report(tokio::sync::oneshot::Sender<ShardReport>),
    /// Show that the shard works.
    Ping(tokio::sync::oneshot::Sender<()>),
    /// Look up the user and the rights of a token.
    CheckToken(TokenHash, tokio::sync::oneshot::Sender<Result<Login, LoginRefusal>>),
    /// State whether this node is to run the reaper.
    ReaperDuty(tokio::sync::oneshot::Sender<ReaperDuty>),
    /// A range or a node has changed.
    Install(MapUpdate),
    /// A message from one range to another.
    Relay(Box<RangeEnvelope>),
    /// Run a turn: a part of a table was read, or the ceiling of timestamps has risen.
    Wake,
    /// This other shard of the node is refused.
    FollowRefusal(ShardId),
    /// This other shard of the node has checked its log.
    SiblingChecked(ShardId),
    /// Answer the pending requests, and stop.
    Drain,
}

/// What a shard knows of the need for a reaper.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReaperDuty {
    /// True if the shard leads range 0, and the cluster's version has expiry.
    pub(crate) is_due: bool,
    /// True if its replica of the records shows that there are none.
    pub(crate) has_no_expiries: bool,
}

impl ReaperDuty {
    pub(crate) fn of(shard: &Shard) -> Self {
        let is_finalized = shard.versions().cluster >= ClusterVersion::RECORDED_VERSIONS;
        let is_due = is_finalized && shard.leads_control_plane() && !shard.is_draining();
        Self { is_due, has_no_expiries: shard.has_no_expiries() }
    }
}

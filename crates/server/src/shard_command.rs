//! The messages in a shard's mailbox.

use palisade_map::MapUpdate;
use palisade_shard::RangeEnvelope;
use palisade_wire::{LoginRefusal, ShardId, TokenHash};

use crate::{
    access::login::Login,
    duty_reports::{Needs, Progress},
    metrics::ShardReport,
};

/// A message between the shards of one node, or from its other threads.
#[derive(Debug)]
pub(crate) enum ShardCommand {
    /// Send a report.
    Report(tokio::sync::oneshot::Sender<ShardReport>),
    /// Show that the shard works.
    Ping(tokio::sync::oneshot::Sender<()>),
    /// Look up the user and the rights of a token.
    CheckToken(TokenHash, tokio::sync::oneshot::Sender<Result<Login, LoginRefusal>>),
    /// Take in the progress of the node's duties, if there is one, and state which are needed.
    Duties(Option<Progress>, tokio::sync::oneshot::Sender<Needs>),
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

//! The messages in a shard's mailbox.

use palisade_map::MapUpdate;
use palisade_shard::RangeEnvelope;
use palisade_sync::{Pipe, Sender, pipe};
use palisade_wire::{LoginRefusal, ShardId, TokenHash};

use crate::{
    access::login::Login,
    duty_reports::{Needs, Progress},
    metrics::ShardReport,
};

/// The writes that a pipe holds in each direction: at most 1 MiB.
const PIPE_WRITES: usize = 16;

/// A message between the shards of one node, or from its other threads.
#[derive(Debug)]
pub(crate) enum ShardCommand {
    /// Send a report.
    Report(tokio::sync::oneshot::Sender<ShardReport>),
    /// Serve a client in this process.
    Connect(Box<Pipe>),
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

/// Returns a new pipe to a shard, or `None` if that has ended or its mailbox is full.
pub(crate) fn open_pipe(shards: &[Sender<ShardCommand>], shard: ShardId) -> Option<Pipe> {
    let (ours, theirs) = pipe(PIPE_WRITES);
    shards.get(usize::from(shard.0))?.try_send(ShardCommand::Connect(Box::new(theirs))).ok()?;
    Some(ours)
}

/// Sends [`ShardCommand::Drain`] to each shard that has not ended. While a mailbox is full, calls
/// `wait`, and tries again if that returns true. The replay of range 0 after a start can fill one.
pub(crate) fn send_drain(shards: &[Sender<ShardCommand>], mut wait: impl FnMut() -> bool) {
    let mut unsent: Vec<_> = shards.iter().collect();
    loop {
        unsent.retain(|to| to.try_send(ShardCommand::Drain).is_err_and(|it| it.is_retryable()));
        if unsent.is_empty() || !wait() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_sync::{Receiver, mailbox};

    use super::*;

    fn take(receiver: &mut Receiver<ShardCommand>) -> Vec<ShardCommand> {
        let mut commands = Vec::new();
        receiver.drain(&mut commands, usize::MAX);
        commands
    }

    #[test]
    fn drain_waits_for_a_full_mailbox_and_delays_no_other_shard() {
        let ((to_full, mut full), (to_ended, _), (to_idle, mut idle)) =
            (mailbox(1), mailbox(1), mailbox(1));
        to_full.try_send(ShardCommand::Wake).unwrap();
        send_drain(&[to_full, to_ended, to_idle], || {
            assert!(matches!(take(&mut idle)[..], [ShardCommand::Drain]));
            assert!(matches!(take(&mut full)[..], [ShardCommand::Wake]));
            true
        });
        assert!(matches!(take(&mut full)[..], [ShardCommand::Drain]));
        assert!(take(&mut idle).is_empty());
    }

    #[test]
    fn drain_gives_up_on_a_mailbox_that_stays_full() {
        let (sender, _receiver) = mailbox(1);
        sender.try_send(ShardCommand::Wake).unwrap();
        let mut waits = 0;
        send_drain(&[sender], || {
            waits += 1;
            waits < 3
        });
        assert_eq!(waits, 3);
    }
}

//! Asks the shards of the node, from the thread of the HTTP endpoint.

use std::{sync::Arc, time::Duration};

use palisade_sync::{Sender, Watermark};
use palisade_wire::{LoginRefusal, TokenHash};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use crate::{access::login::Login, metrics::ShardReport, shard_command::ShardCommand};

/// How long to wait for the answers of all shards.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The shards of a node, as the endpoint sees them.
pub(crate) struct Shards {
    pub(crate) senders: Vec<Sender<ShardCommand>>,
    /// Above 0 once the shards have opened their logs.
    pub(crate) opened: Arc<Watermark>,
}

impl Shards {
    pub(super) fn have_opened(&self) -> bool {
        self.opened.get() > 0
    }

    /// Fails with the number of a shard that does not answer.
    pub(super) async fn ping(&self) -> Result<(), usize> {
        ask(&self.senders, ShardCommand::Ping).await.map(drop)
    }

    /// Returns the reports of all shards, or the number of one that does not answer.
    pub(super) async fn reports(&self) -> Result<Vec<ShardReport>, usize> {
        ask(&self.senders, ShardCommand::Report).await
    }

    /// Looks a token up in the policy of the first shard.
    pub(super) async fn login(&self, token: TokenHash) -> Result<Login, LoginRefusal> {
        if !self.have_opened() {
            return Err(LoginRefusal::UsersUnknown);
        }
        let answers = ask(&self.senders[..1], |reply| ShardCommand::CheckToken(token, reply)).await;
        answers.map_err(|_| LoginRefusal::UsersUnknown)?.remove(0)
    }
}

/// Returns the answers of all shards to a command, or the number of one that does not answer.
async fn ask<T>(
    shards: &[Sender<ShardCommand>],
    command: impl Fn(oneshot::Sender<T>) -> ShardCommand,
) -> Result<Vec<T>, usize> {
    let deadline = Instant::now() + REPORT_TIMEOUT;
    let asked: Vec<_> = shards
        .iter()
        .map(|shard| {
            let (sender, receiver) = oneshot::channel();
            // Fails if the mailbox is full or the shard has ended. Then there is no answer.
            let _ = shard.try_send(command(sender));
            receiver
        })
        .collect();
    let mut answers = Vec::with_capacity(asked.len());
    for (at, answer) in asked.into_iter().enumerate() {
        let answer = timeout_at(deadline, answer).await;
        answers.push(answer.ok().and_then(Result::ok).ok_or(at)?);
    }
    Ok(answers)
}

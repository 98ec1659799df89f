//! The thread that finishes the writes and repairs for which a quorum does not wait.

use std::thread;

use async_channel::{Receiver, Sender, bounded};
use futures_lite::{StreamExt, future};
use futures_util::{future::BoxFuture, stream::FuturesUnordered};
use palisade_client::ClientError;

/// The limit on the jobs in the queue, and on the running jobs of each replica. A replica that
/// hangs therefore takes no room from the others.
const MAX_JOBS: usize = 1024;

enum Message {
    /// A job, and the position of the replica for which it waits.
    Job(usize, BoxFuture<'static, ()>),
    /// Asks to drop the sender once no job is running.
    Flush(Sender<()>),
}

/// A handle of the thread, which abandons its jobs once the last clone is dropped.
#[derive(Clone, Debug)]
pub(super) struct Background(Sender<Message>);

impl Background {
    pub(super) fn start(replicas: usize) -> Result<Self, ClientError> {
        let (sender, messages) = bounded(MAX_JOBS);
        thread::Builder::new()
            .name("palisade-quorum".into())
            .spawn(move || future::block_on(serve(messages, replicas)))
            .map_err(|error| ClientError::NoResources(error.to_string()))?;
        Ok(Self(sender))
    }

    /// Runs a job, unless there are too many. A later read or sync then repairs the replica.
    pub(super) fn run(&self, position: usize, job: BoxFuture<'static, ()>) {
        drop(self.0.try_send(Message::Job(position, job)));
    }

    /// Waits until no job is running.
    pub(super) async fn flush(&self) {
        let (sender, dropped) = bounded(1);
        drop(self.0.send(Message::Flush(sender)).await);
        while dropped.recv().await.is_ok() {}
    }
}

enum Event {
    Received(Message),
    /// A job of the replica at this position has ended.
    Finished(usize),
    Closed,
}

/// Polls every job that it accepts, because a job that waited in a queue could hold locks.
async fn serve(messages: Receiver<Message>, replicas: usize) {
    let (mut jobs, mut counts) = (FuturesUnordered::new(), vec![0; replicas]);
    let mut flushes = Vec::new();
    loop {
        let finished = async {
            match jobs.next().await {
                Some(position) => Event::Finished(position),
                None => future::pending().await,
            }
        };
        let received = async { messages.recv().await.map_or(Event::Closed, Event::Received) };
        match future::or(finished, received).await {
            Event::Received(Message::Job(position, job)) if counts[position] < MAX_JOBS => {
                counts[position] += 1;
                jobs.push(async move {
                    job.await;
                    position
                });
            }
            Event::Received(Message::Job(..)) => {}
            Event::Received(Message::Flush(sender)) => flushes.push(sender),
            Event::Finished(position) => counts[position] -= 1,
            Event::Closed => return,
        }
        if jobs.is_empty() {
            flushes.clear();
        }
    }
}

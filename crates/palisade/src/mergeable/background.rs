//! The thread that finishes the writes and repairs for which a quorum does not wait.

use std::thread;

use async_channel::{Receiver, Sender, bounded};
use futures_lite::{StreamExt, future};
use futures_util::{future::BoxFuture, stream::FuturesUnordered};
use palisade_client::ClientError;

/// The limit on the jobs in the queue, and on the running jobs of each replica. A replica that
/// hangs therefore takes no room from the others.
const MAX_JOBS: usize = 1024;

/// Work that waits for only one replica.
pub(super) struct Job {
    /// The position of that replica.
    pub(super) position: usize,
    /// Returns the jobs that follow from it.
    pub(super) work: BoxFuture<'static, Vec<Job>>,
}

enum Message {
    Job(Job),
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
    pub(super) fn run(&self, job: Job) {
        drop(self.0.try_send(Message::Job(job)));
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
    /// A job of the replica at this position has ended, and these jobs follow from it.
    Finished(usize, Vec<Job>),
    Closed,
}

/// Polls every job that it accepts, because a job that waited in a queue could hold locks.
async fn serve(messages: Receiver<Message>, replicas: usize) {
    let (mut jobs, mut counts) = (FuturesUnordered::new(), vec![0; replicas]);
    let mut flushes = Vec::new();
    loop {
        let finished = async {
            match jobs.next().await {
                Some((position, following)) => Event::Finished(position, following),
                None => future::pending().await,
            }
        };
        let received = async { messages.recv().await.map_or(Event::Closed, Event::Received) };
        let new_jobs = match future::or(finished, received).await {
            Event::Received(Message::Job(job)) => vec![job],
            Event::Received(Message::Flush(sender)) => {
                flushes.push(sender);
                Vec::new()
            }
            Event::Finished(position, following) => {
                counts[position] -= 1;
                following
            }
            Event::Closed => return,
        };
        for Job { position, work } in new_jobs {
            if counts[position] < MAX_JOBS {
                counts[position] += 1;
                jobs.push(async move { (position, work.await) });
            }
        }
        if jobs.is_empty() {
            flushes.clear();
        }
    }
}

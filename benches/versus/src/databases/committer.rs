//! Group commit for a database that has none: one thread writes the puts of all callers.

use std::{
    iter,
    sync::mpsc::{Sender, SyncSender, channel, sync_channel},
    thread::{self, JoinHandle},
};

use anyhow::{Context, anyhow};
use fjall::KvPair;

pub(super) const SETTINGS: &str = "One thread writes all waiting puts, and syncs once.";

/// Receives the result of a put.
type Reply = SyncSender<Result<(), String>>;

pub(super) struct Committer {
    /// Both are `None` only during the drop.
    puts: Option<Sender<(KvPair, Reply)>>,
    thread: Option<JoinHandle<()>>,
}

impl Committer {
    /// Starts the thread. `write` makes the rows of all waiting puts durable.
    pub(super) fn start(
        write: impl Fn(Vec<KvPair>) -> anyhow::Result<()> + Send + 'static,
    ) -> Self {
        let (puts, waiting) = channel();
        let thread = thread::spawn(move || {
            for first in &waiting {
                let (rows, replies): (_, Vec<Reply>) =
                    iter::once(first).chain(waiting.try_iter()).unzip();
                let result = write(rows).map_err(|error| format!("{error:#}"));
                for reply in replies {
                    reply.send(result.clone()).expect("the caller waits for its reply");
                }
            }
        });
        Self { puts: Some(puts), thread: Some(thread) }
    }

    /// Returns once a row is durable.
    pub(super) fn put(&self, row: KvPair) -> anyhow::Result<()> {
        let (reply, result) = sync_channel(1);
        self.puts.as_ref().expect("it is not dropped").send((row, reply))?;
        result.recv().context("the committer has panicked")?.map_err(|error| anyhow!(error))
    }
}

impl Drop for Committer {
    /// Waits for the thread, which keeps the database open.
    fn drop(&mut self) {
        self.puts = None;
        // The puts have reported a panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

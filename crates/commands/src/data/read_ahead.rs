//! Parses the next rows of an import on a thread, while the previous ones are committed.
//!
//! The queued rows always fit into one commit. That bounds the memory, and lets the rows of a slow
//! pipe be committed as they arrive.

use std::{io, sync::Arc, thread};

use palisade::{MAX_COMMIT_BYTES, MAX_COMMIT_PARTS};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
};

use super::formats::{
    reader::Reader,
    record::{InputError, Record},
};

/// A row, the end of the input, or the error that ends it.
type Item = Result<Option<Record>, InputError>;

pub(super) struct ReadAhead {
    items: mpsc::Receiver<Item>,
    /// Has a permit for each byte that may still be queued.
    room: Arc<Semaphore>,
}

/// The rows of one commit.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) records: Vec<Record>,
    /// How the input ends after these rows, or `None` if it continues.
    pub(super) end: Option<Result<(), InputError>>,
}

impl ReadAhead {
    /// Starts the thread. It is never joined, so that Ctrl-C does not wait for input.
    pub(super) fn start(mut reader: Reader) -> io::Result<Self> {
        let (sender, items) = mpsc::channel(MAX_COMMIT_PARTS);
        let room = Arc::new(Semaphore::new(MAX_COMMIT_BYTES));
        let queue = Self { items, room: room.clone() };
        let read = async move {
            loop {
                let item = reader.next();
                let Ok(Some(record)) = &item else { return sender.send(item).await };
                let bytes = u32::try_from(permits(record)).expect("a commit is far below 4 GiB");
                room.acquire_many(bytes).await.expect("it is never closed").forget();
                sender.send(item).await?;
            }
        };
        let runtime = Handle::current();
        thread::Builder::new().name("import".to_owned()).spawn(move || runtime.block_on(read))?;
        Ok(queue)
    }

    /// Waits for input, and returns all of it. Must not be called after the end.
    pub(super) async fn next(&mut self) -> Batch {
        let (mut items, mut batch) = (Vec::new(), Batch::default());
        let received = self.items.recv_many(&mut items, MAX_COMMIT_PARTS).await;
        assert!(received > 0, "the thread reports the end of the input before it ends");
        for item in items {
            match item {
                Ok(Some(record)) => batch.records.push(record),
                end => batch.end = Some(end.map(drop)),
            }
        }
        self.room.add_permits(batch.records.iter().map(permits).sum());
        batch
    }
}

/// Returns the room that a row takes in the queue. A large row takes all of it.
fn permits(record: &Record) -> usize {
    record.bytes().min(MAX_COMMIT_BYTES)
}

//! The thread that makes the calls of one file, in the order of their requests.
//!
//! A request owns its buffer, so its future may be dropped at any time. The thread closes the file
//! once the queue has no sender. One thread for each file keeps a slow call, such as the closing of
//! a large file, from delaying the files of other statements.

use std::{sync::Arc, thread};

use palisade_sql_values::error::{Error, Result};
use tokio::sync::{mpsc, oneshot};

use super::directory::SpillDirectory;

const STACK_BYTES: usize = 256 << 10;

enum Request {
    Write { offset: u64, block: Vec<u8>, reply: oneshot::Sender<Result<()>> },
    Read { offset: u64, buffer: Vec<u8>, reply: oneshot::Sender<Result<Vec<u8>>> },
}

/// The queue of a thread. It holds one request for each future that has been polled.
#[derive(Debug)]
pub(super) struct FileThread(mpsc::UnboundedSender<Request>);

impl FileThread {
    pub(super) fn start(directory: Arc<SpillDirectory>) -> Result<Self> {
        let (sender, requests) = mpsc::unbounded_channel();
        thread::Builder::new()
            .name("palisade-spill".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || serve(&directory, requests))
            .map_err(|cause| {
                error!(InsufficientResources, "cannot start a thread for a temporary file: {cause}")
            })?;
        Ok(Self(sender))
    }

    pub(super) async fn write(&self, offset: u64, block: Vec<u8>) -> Result<()> {
        let (reply, answer) = oneshot::channel();
        _ = self.0.send(Request::Write { offset, block, reply });
        answer.await.unwrap_or_else(|_| Err(lost_thread()))
    }

    pub(super) async fn read(&self, offset: u64, sealed_bytes: usize) -> Result<Vec<u8>> {
        let (reply, answer) = oneshot::channel();
        // The budget of memory counts only what a thread of SQL has allocated.
        let buffer = vec![0; sealed_bytes];
        _ = self.0.send(Request::Read { offset, buffer, reply });
        answer.await.unwrap_or_else(|_| Err(lost_thread()))
    }
}

fn lost_thread() -> Error {
    error!(Io, "the thread of a temporary file has ended in a panic")
}

fn serve(directory: &SpillDirectory, mut requests: mpsc::UnboundedReceiver<Request>) {
    let mut created = directory.create();
    while let Some(request) = requests.blocking_recv() {
        let file = created.as_mut().map_err(|error| error.clone());
        match request {
            Request::Write { offset, block, reply } if !reply.is_closed() => {
                _ = reply.send(file.and_then(|file| file.write(offset, block)));
            }
            Request::Read { offset, buffer, reply } if !reply.is_closed() => {
                _ = reply.send(file.and_then(|file| file.read(offset, buffer)));
            }
            // The future was dropped. So no read can have the id of this write's block.
            Request::Write { .. } | Request::Read { .. } => {}
        }
    }
}

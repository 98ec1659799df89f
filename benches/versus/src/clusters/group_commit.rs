//! Batches the writes of clients that share a connection, for servers that would run them in turn.

use bytes::Bytes;
use palisade_load::Cause;
use tokio::{
    sync::{mpsc, oneshot},
    task::spawn_local,
};

/// The writes of one call, or of several.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) rows: Vec<(Bytes, Bytes)>,
    /// A key, an offset in its value, and the bytes from there on.
    pub(super) patches: Vec<(Bytes, usize, Bytes)>,
}

impl Batch {
    pub(super) fn of_rows(rows: Vec<(Bytes, Bytes)>) -> Self {
        Self { rows, patches: Vec::new() }
    }

    pub(super) fn of_patch(key: Bytes, offset: usize, part: Bytes) -> Self {
        Self { rows: Vec::new(), patches: vec![(key, offset, part)] }
    }
}

type Reply = oneshot::Sender<Result<(), String>>;

#[derive(Clone)]
pub(super) struct GroupCommit(mpsc::UnboundedSender<(Batch, Reply)>);

impl GroupCommit {
    /// Starts a task of this thread. `write` makes all waiting writes durable.
    pub(super) fn start(mut write: impl AsyncFnMut(Batch) -> Result<(), Cause> + 'static) -> Self {
        let (calls, mut queue) = mpsc::unbounded_channel::<(Batch, Reply)>();
        spawn_local(async move {
            let mut waiting = Vec::new();
            while queue.recv_many(&mut waiting, usize::MAX).await > 0 {
                let mut all = Batch::default();
                for (batch, _) in &mut waiting {
                    all.rows.append(&mut batch.rows);
                    all.patches.append(&mut batch.patches);
                }
                let result = write(all).await.map_err(|cause| cause.to_string());
                waiting.drain(..).for_each(|(_, reply)| drop(reply.send(result.clone())));
            }
        });
        Self(calls)
    }

    pub(super) async fn write(&self, batch: Batch) -> Result<(), Cause> {
        let (reply, result) = oneshot::channel();
        self.0.send((batch, reply)).map_err(|_| "the writer has ended")?;
        Ok(result.await??)
    }
}

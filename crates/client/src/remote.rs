//! Calls to a cluster: they are queued for the driver, which keeps the connections.

use std::sync::Arc;

use palisade_wire::Outcome;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::{ClientError, driver::Queued, in_process::Command};

/// The handle of the driver: the queue of its calls.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    pub(crate) calls: mpsc::Sender<Queued>,
    /// Notified when a snapshot is opened.
    pub(crate) snapshot_opened: Arc<Notify>,
}

impl Remote {
    pub(crate) async fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        let (reply, answer) = oneshot::channel();
        // The place comes first, so that the large command is not copied into another future.
        let place = self.calls.reserve().await.map_err(|_| ClientError::Closed)?;
        place.send(Queued { command, reply });
        answer.await.map_err(|_| ClientError::Closed)?
    }

    /// Starts a call and ignores its answer. Drops the call if the queue is full.
    pub(crate) fn send(&self, command: Command) {
        // A rollback that is dropped is harmless: idle locks expire.
        let _ = self.calls.try_send(Queued { command, reply: oneshot::channel().0 });
    }

    pub(crate) fn snapshot_opened(&self) {
        self.snapshot_opened.notify_one();
    }
}

//! Calls to a cluster: they are queued for the driver, which keeps the connections.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use palisade_wire::Outcome;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::coop::unconstrained,
};

use super::{dialer::Dialer, driver::Queued, opened_snapshots::OpenedSnapshots};
use crate::{ClientError, FirstRenewal, in_process::Command};

/// The handle of the driver: the queue of its calls.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    pub(crate) calls: mpsc::Sender<Queued>,
    pub(crate) snapshot_opened: Arc<OpenedSnapshots>,
    pub(crate) dialer: Arc<Dialer>,
    /// Closes once each of the first shards was dialed.
    pub(crate) dialed: watch::Receiver<()>,
}

/// A [`Remote`] that does not keep the driver running.
#[derive(Debug)]
pub(crate) struct WeakRemote {
    calls: mpsc::WeakSender<Queued>,
    snapshot_opened: Arc<OpenedSnapshots>,
    dialer: Arc<Dialer>,
    dialed: watch::Receiver<()>,
}

impl WeakRemote {
    pub(crate) fn upgrade(&self) -> Option<Remote> {
        let (snapshot_opened, dialer) = (self.snapshot_opened.clone(), self.dialer.clone());
        let (calls, dialed) = (self.calls.upgrade()?, self.dialed.clone());
        Some(Remote { calls, snapshot_opened, dialer, dialed })
    }
}

type CallResult = Result<Outcome, ClientError>;

/// A call to a cluster. Dropping it cancels the call only while it waits for room in the queue.
pub(crate) enum RemoteCall {
    Queued(oneshot::Receiver<CallResult>),
    /// The queue was full. Boxed, because this is rare.
    Delayed(Pin<Box<dyn Future<Output = CallResult> + Send + Sync>>),
}

impl Future for RemoteCall {
    type Output = CallResult;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CallResult> {
        // Once a task of tokio has used its budget, a channel is pending until the task yields. A
        // caller that blocks in such a task would wait for ever.
        match self.get_mut() {
            Self::Queued(answer) => Pin::new(&mut unconstrained(answer))
                .poll(cx)
                .map(|answer| answer.map_err(|_| ClientError::Closed)?),
            Self::Delayed(call) => Pin::new(&mut unconstrained(call)).poll(cx),
        }
    }
}

impl Remote {
    /// Queues a call: at once, or when the queue has room.
    pub(crate) fn start(&self, command: Box<Command>) -> RemoteCall {
        let (reply, answer) = oneshot::channel();
        if let Ok(place) = self.calls.try_reserve() {
            place.send(Queued { command, reply });
            return RemoteCall::Queued(answer);
        }
        let calls = self.calls.clone();
        RemoteCall::Delayed(Box::pin(async move {
            calls.send(Queued { command, reply }).await.map_err(|_| ClientError::Closed)?;
            answer.await.map_err(|_| ClientError::Closed)?
        }))
    }

    /// Starts a call and ignores its answer. Drops the call if the queue is full.
    pub(crate) fn send(&self, command: Command) {
        // A rollback that is dropped is harmless: idle locks expire.
        let _ =
            self.calls.try_send(Queued { command: Box::new(command), reply: oneshot::channel().0 });
    }

    pub(crate) fn downgrade(&self) -> WeakRemote {
        let Self { calls, snapshot_opened, dialer, dialed } = self.clone();
        WeakRemote { calls: calls.downgrade(), snapshot_opened, dialer, dialed }
    }

    pub(crate) fn snapshot_opened(&self, renewal: FirstRenewal) {
        self.snapshot_opened.of(renewal).notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use futures_lite::future::{block_on, poll_once};
    use palisade_router::Call;

    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the deadline is not used")]
    fn call_waits_for_room_in_order_and_ends_with_driver() {
        let (calls, mut driver) = mpsc::channel(1);
        let (_, dialed) = watch::channel(());
        let remote =
            Remote { calls, snapshot_opened: Arc::default(), dialer: Arc::default(), dialed };
        let start = || {
            let deadline = Instant::now();
            let mut call = remote.start(Box::new(Command {
                call: Call::Topology,
                deadline,
                timeout_us: 0,
                is_restore: false,
            }));
            assert_eq!(block_on(poll_once(&mut call)), None);
            call
        };
        let (first, mut second) = (start(), start());
        let unanswered = driver.try_recv().unwrap();
        let third = start();
        assert!(driver.try_recv().is_err(), "the third call took the room of the second");
        assert_eq!(block_on(poll_once(&mut second)), None);
        driver.try_recv().unwrap().reply.send(Ok(Outcome::Kept)).unwrap();
        assert_eq!(block_on(second), Ok(Outcome::Kept));
        drop((driver, unanswered));
        assert_eq!(block_on(first), Err(ClientError::Closed));
        assert_eq!(block_on(third), Err(ClientError::Closed));
    }
}

//! The connections of all threads, and what ends their statements early.

use std::{cell::Cell, collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use palisade_sql::{Code, Error};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

/// The connections that have logged in, at most.
pub(crate) const MAX_CONNECTIONS: usize = 1000;

/// The secret of each connection, and the signal that cancels its statement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connections(Arc<Mutex<BTreeMap<u32, Entry>>>);

type Entry = (u32, Arc<Notify>);

/// A place among the connections, until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    all: Connections,
    pub(crate) process_id: u32,
    pub(crate) secret: u32,
    signal: Arc<Notify>,
}

impl Connections {
    pub(crate) fn register(&self) -> Result<Registration, Error> {
        let (mut all, secret, signal) = (self.0.lock(), rand::random(), Arc::<Notify>::default());
        if all.len() >= MAX_CONNECTIONS {
            return Err(Error::new(
                Code::TooManyConnections,
                format!("too many clients: the limit is {MAX_CONNECTIONS}"),
            ));
        }
        let process_id = (rand::random_range(1..1 << 30)..)
            .find(|id| !all.contains_key(id))
            .expect("few are taken");
        all.insert(process_id, (secret, signal.clone()));
        Ok(Registration { all: self.clone(), process_id, secret, signal })
    }

    /// Has no effect on a connection that runs no statement.
    pub(crate) fn cancel(&self, process_id: u32, secret: u32) {
        if let Some((_, signal)) = self.0.lock().get(&process_id).filter(|it| it.0 == secret) {
            signal.notify_waiters();
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.process_id);
    }
}

impl Registration {
    /// Waits for a cancel request, or for a timeout that begins at the first poll.
    pub(crate) async fn stop_after(&self, timeout: Option<Duration>) -> Error {
        self.stop(timeout, &Cell::new(Some(Instant::now()))).await
    }

    /// Waits for a cancel request, or for the timeout. `since` is `None` while the portal pauses.
    pub(crate) async fn stop(
        &self,
        timeout: Option<Duration>,
        since: &Cell<Option<Instant>>,
    ) -> Error {
        loop {
            let deadline = || Some(since.get().unwrap_or_else(Instant::now) + timeout?);
            let cause = tokio::select! {
                () = self.signal.notified() => "user request",
                () = sleep_until_any(deadline()) => "statement timeout",
            };
            if since.get().is_some()
                && (cause == "user request" || deadline() <= Some(Instant::now()))
            {
                return Error::new(Code::Canceled, format!("canceling statement due to {cause}"));
            }
        }
    }
}

async fn sleep_until_any(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

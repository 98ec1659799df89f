//! What stops a statement early: a cancel request, its timeout, or the end of its connection.

use std::{cell::Cell, future::pending, rc::Rc, sync::Arc, time::Duration};

use palisade_sql::{Code, Error};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use crate::ending::{Ending, Urgency};

pub(crate) struct Interruption {
    pub(crate) cancellation: Arc<Notify>,
    pub(crate) ending: Rc<Ending>,
}

impl Interruption {
    /// Like [`Interruption::wait`], with a timeout that begins at the first poll.
    pub(crate) async fn wait_from_now(&self, timeout: Option<Duration>) -> Error {
        self.wait(timeout, &Cell::new(Some(Instant::now()))).await
    }

    /// Returns the error with which the statement ends. `since` is `None` while its portal pauses.
    pub(crate) async fn wait(
        &self,
        timeout: Option<Duration>,
        since: &Cell<Option<Instant>>,
    ) -> Error {
        let canceled =
            |cause| Error::new(Code::Canceled, format!("canceling statement due to {cause}"));
        let deadline = || Some(since.get().unwrap_or_else(Instant::now) + timeout?);
        loop {
            tokio::select! {
                biased;
                cause = self.ending.decided(Urgency::Now) => return cause,
                () = self.cancellation.notified() => if since.get().is_some() {
                    return canceled("user request");
                },
                () = sleep_until_any(deadline()) => {
                    if since.get().is_some() && deadline() <= Some(Instant::now()) {
                        return canceled("statement timeout");
                    }
                }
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

//! What stops a statement early: a cancel request, its timeout, or the end of its connection.

use std::{future::pending, rc::Rc, sync::Arc, time::Duration};

use palisade_sql::{Activity, Code, Error, Session};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::ending::{Ending, Urgency};

pub(crate) struct Interruption {
    activity: Arc<Activity>,
    pub(crate) ending: Rc<Ending>,
    /// The time at which `transaction_timeout` ends the session.
    transaction_deadline: Option<Instant>,
}

impl Interruption {
    pub(crate) fn new(activity: Arc<Activity>, ending: Rc<Ending>) -> Self {
        Self { activity, ending, transaction_deadline: None }
    }

    /// Starts, keeps or stops the timer of `transaction_timeout`, before a statement or a wait for
    /// the client. A transaction that gets a limit on its way has that time from then on.
    pub(crate) fn follow_transaction(&mut self, session: &Session, runs_statement: bool) {
        let limit = session.settings().timeout("transaction_timeout");
        self.transaction_deadline = limit.and_then(|limit| {
            let from_now = Instant::now() + limit;
            if session.is_between_transactions() {
                runs_statement.then_some(from_now)
            } else {
                self.transaction_deadline.or(Some(from_now))
            }
        });
    }

    /// Waits for an end of the connection that is at least so urgent.
    pub(crate) async fn ended(&self, least: Urgency) -> Error {
        let Some(deadline) = self.transaction_deadline else {
            return self.ending.decided(least).await;
        };
        if let Ok(cause) = timeout_at(deadline, self.ending.decided(least)).await {
            return cause;
        }
        let message = "terminating connection due to transaction timeout";
        let cause = Error::new(Code::TransactionTimeout, message);
        self.ending.decide(Urgency::Now, cause.clone());
        cause
    }

    /// Returns the error with which a statement ends. Its timeout begins at the first poll.
    pub(crate) async fn wait_from_now(&self, timeout: Option<Duration>) -> Error {
        self.wait(timeout.map(|timeout| Instant::now() + timeout)).await
    }

    /// Returns the error with which a statement ends.
    pub(crate) async fn wait(&self, deadline: Option<Instant>) -> Error {
        let canceled =
            |cause| Error::new(Code::Canceled, format!("canceling statement due to {cause}"));
        tokio::select! {
            biased;
            cause = self.ended(Urgency::Now) => cause,
            () = self.activity.cancelled() => canceled("user request"),
            () = sleep_until_any(deadline) => canceled("statement timeout"),
        }
    }
}

async fn sleep_until_any(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

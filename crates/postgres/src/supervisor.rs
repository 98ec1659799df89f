//! Ends a session whose client has left, whose user may log in no more, whose data is restored,
//! or whose node stops, and one that another session terminates.
//!
//! ```text
//! shutdown   0 s ─────────────────── 3 s ─────────────────── 6 s ─────────── 8 s
//!            sessions end once they  statements and open     open commits    the node goes on
//!            are outside of a        transactions end        get 40003       without waiting
//!            transaction
//! ```

use std::{
    future::{pending, poll_fn},
    pin::{Pin, pin},
    time::Duration,
};

use palisade_sql::{Activity, Code, Error};
use tokio::{sync::watch, time::sleep};

use crate::{
    account::Account,
    ending::{Ending, Urgency},
    socket::SharedSocket,
};

/// The time between two checks of the client and of its user.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time that a shutdown leaves to open transactions, then to their commits, and then to the
/// release of their locks.
const TRANSACTION_TIME: Duration = Duration::from_secs(3);
const COMMIT_TIME: Duration = Duration::from_secs(3);
const RELEASE_TIME: Duration = Duration::from_secs(2);

pub(crate) const SHUTDOWN_TIME: Duration =
    TRANSACTION_TIME.saturating_add(COMMIT_TIME).saturating_add(RELEASE_TIME);

pub(crate) struct Supervisor<'a> {
    pub(crate) ending: &'a Ending,
    pub(crate) socket: &'a SharedSocket,
    pub(crate) account: &'a Account,
    pub(crate) activity: &'a Activity,
    /// True once the listener shuts down.
    pub(crate) is_stopping: &'a mut watch::Receiver<bool>,
}

impl Supervisor<'_> {
    /// Runs the loop of a connection until that returns, or until a shutdown gives it up.
    pub(crate) async fn run(
        self,
        mut connection: Pin<&mut impl Future<Output = Result<(), Error>>>,
    ) -> Result<(), Error> {
        let Self { ending, socket, account, activity, is_stopping } = self;
        let mut termination = pin!(follow_termination(ending, activity));
        let mut checks = pin!(check_client(ending, socket, account));
        let mut shutdown = pin!(follow_shutdown(ending, is_stopping));
        // The connection is polled last, so that it sees each decision.
        poll_fn(|cx| {
            let _ = checks.as_mut().poll(cx);
            let _ = termination.as_mut().poll(cx);
            let given_up = shutdown.as_mut().poll(cx);
            let ended = connection.as_mut().poll(cx);
            if ended.is_ready() { ended } else { given_up.map(Err) }
        })
        .await
    }
}

/// Never returns.
async fn check_client(ending: &Ending, socket: &SharedSocket, account: &Account) {
    let mut had_left = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        // A client may send a short statement and close its side at once.
        if had_left {
            ending.decide(Urgency::Now, Error::new(Code::ConnectionFailure, "the client has left"));
        }
        had_left = socket.is_closed();
        if let Some(refusal) = account.refusal() {
            ending.decide(Urgency::Now, refusal);
        }
    }
}

/// Never returns.
async fn follow_termination(ending: &Ending, activity: &Activity) {
    activity.termination.notified().await;
    let message = "terminating connection due to administrator command";
    ending.decide(Urgency::Now, Error::new(Code::AdminShutdown, message));
    pending::<()>().await;
}

/// Returns the error for a connection that has not ended in time.
async fn follow_shutdown(ending: &Ending, is_stopping: &mut watch::Receiver<bool>) -> Error {
    is_stopping
        .wait_for(|is_stopping| *is_stopping)
        .await
        .map(drop)
        .expect("the worker has a sender");
    let cause =
        Error::new(Code::AdminShutdown, "terminating connection because the node shuts down");
    ending.decide(Urgency::WhenIdle, cause.clone());
    sleep(TRANSACTION_TIME).await;
    ending.decide(Urgency::Now, cause);
    sleep(COMMIT_TIME).await;
    Error::new(
        Code::CompletionUnknown,
        "the node shuts down, and the transaction may have committed",
    )
}

//! The queue in which sessions wait to begin a transaction, after their last ones have failed.
//!
//! Transactions that conflict with each other fail more often the more of them run at once, and
//! their retries take the CPU from the one that could commit. In turns, nearly all commit. This is
//! the *adaptive transaction scheduling* of Yoo and Lee (2008). It only delays, so no guarantee
//! depends on it.

use std::time::{Duration, Instant};

use tokio::sync::{Mutex, oneshot};

use crate::environment::Environment;

/// The next turn begins after this time at the latest, because a client may leave its transaction
/// open, or may wait for the next one.
const MAX_TURN: Duration = Duration::from_millis(50);

/// A turn, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    _until_dropped: oneshot::Sender<()>,
}

#[derive(Debug)]
struct LastTurn {
    ended: oneshot::Receiver<()>,
    deadline: Instant,
}

/// The mutex serves its waiters in their order.
#[derive(Debug, Default)]
pub(crate) struct RetryQueue(Mutex<Option<LastTurn>>);

impl RetryQueue {
    /// Waits for the end of all earlier turns. The future may be dropped.
    pub(crate) async fn next_turn(&self, environment: &Environment) -> Turn {
        let mut last = self.0.lock().await;
        if let Some(LastTurn { ended, deadline }) = &mut *last {
            environment.timeout_at(*deadline, ended).await;
        }
        let (sender, ended) = oneshot::channel();
        *last = Some(LastTurn { ended, deadline: environment.now() + MAX_TURN });
        Turn { _until_dropped: sender }
    }
}

//! Decides whether a session waits for a [turn](Turn) before it begins a transaction.

use std::time::Duration;

use palisade_sql_plan::settings::Settings;
use palisade_sql_values::error::{Code, Error};

use crate::store::{Store, Turn};

/// A session takes turns after so many serialization failures without a commit between them.
const FAILURES_BEFORE_TURNS: u8 = 2;

/// It begins without a turn after this time, or after half of its `statement_timeout`.
const MAX_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Contention {
    /// Those since the last commit.
    failures: u8,
    turn: Option<Turn>,
}

impl Contention {
    pub(super) fn needs_turn(&self) -> bool {
        self.failures >= FAILURES_BEFORE_TURNS
    }

    /// The future may be dropped.
    pub(super) async fn wait_for_turn(&mut self, store: &Store, settings: &Settings) {
        let timeout = settings.timeout("statement_timeout").unwrap_or(Duration::MAX);
        let Store { environment, retry_queue, .. } = store;
        let deadline = environment.now() + MAX_WAIT.min(timeout / 2);
        self.turn = environment.timeout_at(deadline, retry_queue.next_turn(environment)).await;
    }

    pub(super) fn note_error(&mut self, error: &Error) {
        if error.code == Code::SerializationFailure {
            self.failures = self.failures.saturating_add(1);
        }
    }

    pub(super) fn note_commit(&mut self) {
        self.failures = 0;
    }

    pub(super) fn end_turn(&mut self) {
        self.turn = None;
    }
}

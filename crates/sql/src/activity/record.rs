//! What one session shows to others, and the signals that they send to it.

use std::mem;

use palisade_access::{KeySet, Rights, SessionViewer, SqlDatabases};
use palisade_sql_plan::{catalog::Catalog, settings::Settings};
use palisade_sql_values::types::truncate_name;
use palisade_wire::{SessionDetails, SessionState, SqlSession};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The bytes of a statement that others see, at most.
const MAX_STATEMENT_BYTES: usize = 1023;

/// What the opener of a session knows about it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Admission {
    /// No other session of the process may have it.
    pub process_id: u32,
    /// That of its cancel requests. `None` if nothing waits for its signals.
    pub secret: Option<u32>,
    /// True if its user was an administrator at its login.
    pub administers: bool,
    /// True if it has logged in as a user of the cluster, whose rights may change.
    pub has_token: bool,
}

impl Admission {
    /// Returns that of a session without a connection, which takes no signals.
    pub fn unconnected(process_id: u32) -> Self {
        Self { process_id, secret: None, administers: true, has_token: false }
    }
}

/// The part of a session that other threads reach.
#[derive(Debug, Default)]
pub struct Activity {
    pub(crate) admission: Admission,
    /// It has its details.
    shown: Mutex<SqlSession>,
    /// True from a cancel request for a running statement until that has seen it, or has ended. It
    /// is locked after `shown`.
    is_cancelled: Mutex<bool>,
    cancellation: Notify,
    /// Keeps a request until it is awaited.
    pub termination: Notify,
}

/// Shows a wait for an advisory lock until it is dropped.
pub(crate) struct ShownWait<'a>(&'a Activity);

impl Activity {
    pub(crate) fn new(
        admission: Admission,
        catalog: &Catalog,
        settings: &Settings,
        now_us: i64,
    ) -> Self {
        let details = SessionDetails {
            client: settings.addresses.map(|ends| ends.client),
            started_us: now_us,
            state_since_us: now_us,
            ..SessionDetails::default()
        };
        let shown = SqlSession {
            process_id: admission.process_id,
            database_id: catalog.keys.0,
            database: catalog.database.clone(),
            user: settings.user.clone(),
            details: Some(details),
            ..SqlSession::default()
        };
        Self { admission, shown: shown.into(), ..Self::default() }
    }

    /// `is_first` states that the statement begins a transaction.
    pub(crate) fn show_statement(&self, text: &str, is_first: bool, now_us: i64) {
        let mut shown = self.shown.lock();
        shown.is_in_transaction = true;
        let details = shown.details.get_or_insert_default();
        (details.state, details.state_since_us) = (SessionState::Active, now_us);
        details.statement_since_us = Some(now_us);
        if is_first || details.transaction_since_us.is_none() {
            details.transaction_since_us = Some(now_us);
        }
        details.statement.clear();
        details.statement.push_str(&text[..text.floor_char_boundary(MAX_STATEMENT_BYTES)]);
    }

    /// `is_in_transaction` states that it may still have locks on rows.
    pub(crate) fn show_idle(&self, state: SessionState, is_in_transaction: bool, now_us: i64) {
        let mut shown = self.shown.lock();
        shown.is_in_transaction = is_in_transaction;
        let details = shown.details.get_or_insert_default();
        (details.state, details.state_since_us) = (state, now_us);
        details.transaction_since_us.take_if(|_| !is_in_transaction);
        *self.is_cancelled.lock() = false;
    }

    /// Cancels what the session is doing. A running statement need not wait at this moment.
    pub(super) fn cancel(&self) {
        let shown = self.shown.lock();
        let state = shown.details.as_ref().map(|details| details.state);
        *self.is_cancelled.lock() = state == Some(SessionState::Active);
        drop(shown);
        self.cancellation.notify_waiters();
    }

    /// Waits for a cancel request, unless one has arrived since the session was last idle.
    pub async fn cancelled(&self) {
        let notified = self.cancellation.notified();
        if !mem::take(&mut *self.is_cancelled.lock()) {
            notified.await;
            *self.is_cancelled.lock() = false;
        }
    }

    pub(crate) fn show_application(&self, name: &str) {
        truncate_name(name).clone_into(&mut self.shown.lock().application);
    }

    pub(crate) fn show_advisory_locks(&self, names: Vec<i128>) {
        self.shown.lock().advisory_locks = names;
    }

    pub(crate) fn show_wait(&self, name: i128) -> ShownWait<'_> {
        self.shown.lock().awaited_lock = Some(name);
        ShownWait(self)
    }

    /// Returns what a viewer sees of it, if anything.
    pub(super) fn seen_by(&self, viewer: SessionViewer<'_>) -> Option<SqlSession> {
        let mut session = self.shown.lock().clone();
        if !viewer.may_see_details(&session) {
            session.details = None;
        }
        viewer.may_see(&session).then_some(session)
    }

    pub(super) fn takes_signals_of(&self, viewer: SessionViewer<'_>) -> bool {
        viewer.may_signal(&self.shown.lock())
    }

    /// Lets its user look at the sessions of this process. Only a node knows all rights of a user.
    /// The session itself shows that it may read its own database.
    pub(crate) fn as_viewer<T>(
        &self,
        administers: bool,
        look: impl FnOnce(SessionViewer<'_>) -> T,
    ) -> T {
        let SqlSession { user, database_id, .. } = self.shown.lock().clone();
        let read = KeySet::of_prefixes([SqlDatabases::prefix_of(database_id)]);
        let rights = Rights { read, administers, ..Rights::default() };
        look(SessionViewer { user: Some(&user), rights: &rights })
    }
}

impl Drop for ShownWait<'_> {
    fn drop(&mut self) {
        self.0.shown.lock().awaited_lock = None;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn cancel_request_reaches_a_statement_that_waits_later_and_no_other() {
        let activity = Activity::default();
        let is_cancelled = || activity.cancelled().now_or_never().is_some();
        activity.show_statement("SELECT 1", true, 0);
        activity.cancel();
        assert!(is_cancelled() && !is_cancelled());
        activity.cancel();
        activity.show_idle(SessionState::Idle, false, 0);
        activity.cancel();
        activity.show_statement("SELECT 2", true, 0);
        assert!(!is_cancelled());
    }
}

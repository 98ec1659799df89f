//! The sessions on the web page that wait for locks, and those that they wait for.
//!
//! The page shows no statement of theirs, because that may have the data of users.

use std::{collections::BTreeSet, sync::Arc};

use palisade_client::Client;
use palisade_sql::{Sessions, UNIX_EPOCH_US, cluster_sessions};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::spawn_local;

const SHOWN_SESSIONS: usize = 100;

/// The result of the last fetch. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Waits(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    rows: Vec<Value>,
    is_fetching: bool,
}

impl Waits {
    /// Returns the last result at once, and begins the next fetch.
    pub(crate) fn refresh(&self, client: &Client) -> Vec<Value> {
        let mut state = self.0.lock();
        if !std::mem::replace(&mut state.is_fetching, true) {
            let (waits, client) = (self.clone(), client.clone());
            spawn_local(async move {
                let rows = rows_of(&cluster_sessions(&client).await.unwrap_or_default());
                *waits.0.lock() = State { rows, is_fetching: false };
            });
        }
        state.rows.clone()
    }
}

/// Those that do not wait come first, because they hold up the others.
fn rows_of(sessions: &Sessions) -> Vec<Value> {
    let blockers_of = |id| sessions.blockers_of(id);
    let blocking =
        BTreeSet::from_iter(sessions.iter().flat_map(|session| blockers_of(session.process_id)));
    let (roots, waiting): (Vec<_>, Vec<_>) =
        sessions.iter().partition(|session| blockers_of(session.process_id).is_empty());
    let roots = roots.into_iter().filter(|session| blocking.contains(&session.process_id));
    let now_us = palisade_clock::read_wall_us() as i64 + UNIX_EPOCH_US;
    let rows = roots.chain(waiting).take(SHOWN_SESSIONS).map(|session| {
        let details = session.details.as_ref();
        let since_us = details.and_then(|details| details.transaction_since_us);
        json!({
            "process_id": session.process_id,
            "blockers": blockers_of(session.process_id),
            "user": session.user,
            "database": session.database,
            "application": session.application,
            "state": details.map(|details| details.state.name()),
            "transaction_us": since_us.map(|since_us| (now_us - since_us).max(0)),
        })
    });
    rows.collect()
}

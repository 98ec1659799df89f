//! The functions that see and signal other sessions.

use std::{rc::Rc, time::Duration};

use palisade_sql_plan::system::Sessions;
use palisade_sql_values::{error::Result, types::Value};

use super::execution::Execution;
use crate::activity::Activity;

impl Execution<'_> {
    /// Returns the sessions as the statement has first seen them.
    pub(super) async fn sessions(&self, own: &Activity) -> Result<Rc<Sessions>> {
        if let Some(known) = &self.caches.borrow().sessions {
            return Ok(known.clone());
        }
        let store = self.transaction.borrow().store.clone();
        let sessions = Rc::new(Box::pin(store.sessions(own)).await?);
        Ok(self.caches.borrow_mut().sessions.insert(sessions).clone())
    }

    /// Answers `pg_blocking_pids`, or whether one of some sessions is among those.
    pub(super) async fn blockers(&self, own: &Activity, arguments: &[Value]) -> Result<Value> {
        let sessions = self.sessions(own).await?;
        let blockers = sessions.blockers_of(arguments[0].int() as u32).iter().copied();
        let mut blockers = blockers.map(Value::from);
        Ok(match arguments.get(1) {
            Some(wanted) => blockers.any(|blocker| wanted.array().contains(&blocker)).into(),
            None => blockers.collect(),
        })
    }

    /// Answers `pg_cancel_backend`, or `pg_terminate_backend` with its second argument.
    pub(super) async fn signal(&self, own: &Activity, arguments: &[Value]) -> Result<Value> {
        let (process_id, limit_ms) = (arguments[0].int() as u32, arguments.get(1).map(Value::int));
        let Ok(limit) = u64::try_from(limit_ms.unwrap_or(0)).map(Duration::from_millis) else {
            fail!(OutOfRange, "\"timeout\" must not be negative")
        };
        let store = self.transaction.borrow().store.clone();
        let is_signalled = store.signal(own, process_id, limit_ms.is_some()).await?;
        Ok((is_signalled && (limit.is_zero() || store.await_end(own, process_id, limit).await?))
            .into())
    }
}

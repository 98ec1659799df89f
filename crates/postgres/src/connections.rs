//! The sessions of all threads: their limits, and the keys that cancel their statements.

use std::{collections::BTreeMap, sync::Arc};

use palisade_sql::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The sessions at most, without the reserved ones.
pub(crate) const MAX_SESSIONS: usize = 1000;

/// The further sessions that only administrators get.
pub(crate) const RESERVED_SESSIONS: usize = 10;

/// The limits that apply to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The listener asks for no password, so a name means nothing.
    Unknown,
    User(String),
    Administrator,
}

/// Clones share the sessions.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    /// By their process ids.
    sessions: Arc<Mutex<BTreeMap<u32, Entry>>>,
    max_per_user: Option<usize>,
}

#[derive(Debug)]
struct Entry {
    owner: Owner,
    secret: u32,
    cancellation: Arc<Notify>,
}

/// A place among the sessions, until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    all: Connections,
    pub(crate) process_id: u32,
    pub(crate) secret: u32,
    /// Notified by each cancel request.
    pub(crate) cancellation: Arc<Notify>,
}

impl Connections {
    pub(crate) fn new(max_per_user: Option<usize>) -> Self {
        Self { sessions: Arc::default(), max_per_user }
    }

    pub(crate) fn register(&self, owner: Owner) -> Result<Registration, Error> {
        let mut sessions = self.sessions.lock();
        let refused = |message| Err(Error::new(Code::TooManyConnections, message));
        let reserved = if owner == Owner::Administrator { RESERVED_SESSIONS } else { 0 };
        if sessions.len() >= MAX_SESSIONS + reserved {
            return refused(format!("too many clients: the limit is {}", MAX_SESSIONS + reserved));
        }
        if let (Owner::User(name), Some(limit)) = (&owner, self.max_per_user)
            && sessions.values().filter(|entry| entry.owner == owner).count() >= limit
        {
            return refused(format!(
                "too many connections for user \"{name}\": sql.connections_per_user is {limit}"
            ));
        }
        let process_id = (rand::random_range(1..1 << 30)..)
            .find(|id| !sessions.contains_key(id))
            .expect("few are taken");
        let (secret, cancellation) = (rand::random(), Arc::<Notify>::default());
        sessions.insert(process_id, Entry { owner, secret, cancellation: cancellation.clone() });
        Ok(Registration { all: self.clone(), process_id, secret, cancellation })
    }

    /// Has no effect on a connection that runs no statement.
    pub(crate) fn cancel(&self, process_id: u32, secret: u32) {
        let sessions = self.sessions.lock();
        if let Some(entry) = sessions.get(&process_id).filter(|entry| entry.secret == secret) {
            entry.cancellation.notify_waiters();
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.all.sessions.lock().remove(&self.process_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_one_user_nor_all_keep_an_administrator_out() {
        let connections = Connections::new(Some(600));
        let fill = |owner: Owner| {
            Vec::from_iter(std::iter::from_fn(|| connections.register(owner.clone()).ok()))
        };
        let user = |name: &str| Owner::User(name.to_owned());
        let all = [user("web"), user("reports"), Owner::Unknown, Owner::Administrator].map(fill);
        assert_eq!(all.each_ref().map(Vec::len), [600, 400, 0, RESERVED_SESSIONS]);
        drop(all);
        assert_eq!(fill(Owner::Unknown).len(), MAX_SESSIONS);
    }
}

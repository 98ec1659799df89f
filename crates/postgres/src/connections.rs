//! The sessions of all threads: their limits, and their process ids.

use std::{collections::BTreeMap, iter, ops::Range, sync::Arc};

use palisade_sql::{Admission, Code, Error};
use parking_lot::Mutex;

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
    sessions: Arc<Mutex<BTreeMap<u32, Owner>>>,
    process_ids: Range<u32>,
    max_per_user: Option<usize>,
}

/// A place among the sessions, until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    all: Connections,
    pub(crate) process_id: u32,
    pub(crate) secret: u32,
    owner: Owner,
}

impl Connections {
    pub(crate) fn new(process_ids: Range<u32>, max_per_user: Option<usize>) -> Self {
        Self { sessions: Arc::default(), process_ids, max_per_user }
    }

    pub(crate) fn register(&self, owner: Owner) -> Result<Registration, Error> {
        let mut sessions = self.sessions.lock();
        let refused = |message| Err(Error::new(Code::TooManyConnections, message));
        let reserved = if owner == Owner::Administrator { RESERVED_SESSIONS } else { 0 };
        if sessions.len() >= MAX_SESSIONS + reserved {
            return refused(format!("too many clients: the limit is {}", MAX_SESSIONS + reserved));
        }
        if let (Owner::User(name), Some(limit)) = (&owner, self.max_per_user)
            && sessions.values().filter(|other| **other == owner).count() >= limit
        {
            return refused(format!(
                "too many connections for user \"{name}\": sql.connections_per_user is {limit}"
            ));
        }
        let process_id = iter::repeat_with(|| rand::random_range(self.process_ids.clone()))
            .find(|id| !sessions.contains_key(id))
            .expect("few are taken");
        sessions.insert(process_id, owner.clone());
        Ok(Registration { all: self.clone(), process_id, secret: rand::random(), owner })
    }
}

impl Registration {
    pub(crate) fn admission(&self) -> Admission {
        Admission {
            process_id: self.process_id,
            secret: Some(self.secret),
            administers: !matches!(self.owner, Owner::User(_)),
            has_token: self.owner != Owner::Unknown,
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
        let connections = Connections::new(1..10_000, Some(600));
        let fill = |owner: Owner| {
            Vec::from_iter(iter::from_fn(|| connections.register(owner.clone()).ok()))
        };
        let user = |name: &str| Owner::User(name.to_owned());
        let all = [user("web"), user("reports"), Owner::Unknown, Owner::Administrator].map(fill);
        assert_eq!(all.each_ref().map(Vec::len), [600, 400, 0, RESERVED_SESSIONS]);
        drop(all);
        assert_eq!(fill(Owner::Unknown).len(), MAX_SESSIONS);
    }
}

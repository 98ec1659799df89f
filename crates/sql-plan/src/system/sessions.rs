//! The sessions of the cluster, and who waits for whom.

use std::collections::BTreeMap;

use palisade_sql_values::types::Oid;
use palisade_wire::{SessionState, SqlSession, WaitGraph};

/// The sessions that one user may see. The nodes report them at slightly different moments.
#[derive(Debug, Default)]
pub struct Sessions {
    /// By their process ids.
    all: BTreeMap<u32, SqlSession>,
    /// The process ids of those that a session waits for. 0 stands for any other transaction.
    blockers: BTreeMap<u32, Vec<u32>>,
}

impl Sessions {
    /// Of two reports about one session, the later one counts.
    pub fn new(reports: impl IntoIterator<Item = SqlSession>, graph: &WaitGraph) -> Self {
        let all =
            BTreeMap::from_iter(reports.into_iter().map(|report| (report.process_id, report)));
        let held = all.values().flat_map(|session| {
            session
                .advisory_locks
                .iter()
                .map(|name| ((session.database_id, *name), session.process_id))
        });
        let holders = BTreeMap::from_iter(held);
        let advisory = all.values().filter_map(|session| {
            let holder = holders.get(&(session.database_id, session.awaited_lock?))?;
            Some((session.process_id, *holder))
        });
        let of_keys = graph.waits().map(|wait| (wait.waiter.label(), wait.blocker.label()));
        let mut blockers = BTreeMap::<_, Vec<_>>::new();
        for (waiter, blocker) in of_keys.chain(advisory) {
            if waiter != blocker && all.contains_key(&waiter) {
                let known = blockers.entry(waiter).or_default();
                known.extend((!known.contains(&blocker)).then_some(blocker));
            }
        }
        Self { all, blockers }
    }

    /// Returns all of them, in the order of their process ids.
    pub fn iter(&self) -> impl Iterator<Item = &SqlSession> {
        self.all.values()
    }

    /// Returns the process ids of those that hold a lock which a session waits for, or wait before
    /// it. 0 stands for a transaction that is not one of SQL.
    pub fn blockers_of(&self, process_id: u32) -> &[u32] {
        self.blockers.get(&process_id).map_or(&[], Vec::as_slice)
    }

    /// Returns PostgreSQL's type and name of what a session waits for.
    pub(super) fn wait_event(&self, session: &SqlSession) -> Option<(&'static str, &'static str)> {
        match session.details.as_ref()?.state {
            SessionState::Active if session.awaited_lock.is_some() => Some(("Lock", "advisory")),
            SessionState::Active => {
                self.blockers.contains_key(&session.process_id).then_some(("Lock", "transactionid"))
            }
            _ => Some(("Client", "ClientRead")),
        }
    }

    /// Returns the locks of a session, each with true if it is granted.
    pub(super) fn locks<'a>(
        &'a self,
        session: &'a SqlSession,
    ) -> impl Iterator<Item = (Locked, bool)> {
        let advisory = |name: &i128| Locked::Advisory(session.database_id, *name);
        let own = session.is_in_transaction.then_some(Locked::Transaction(session.process_id));
        let held = own.into_iter().chain(session.advisory_locks.iter().map(advisory));
        let first_blocker = self.blockers_of(session.process_id).first().copied();
        let awaited = session.awaited_lock.as_ref().map(advisory);
        let awaited = awaited.or(first_blocker.map(Locked::Transaction));
        held.map(|locked| (locked, true)).chain(awaited.map(|locked| (locked, false)))
    }
}

/// The object of a lock. As in PostgreSQL, a wait for a row shows as one for its holder.
#[derive(Clone, Copy)]
pub(super) enum Locked {
    /// The process id of its session serves as its id.
    Transaction(u32),
    /// With its database.
    Advisory(Oid, i128),
}

impl Locked {
    pub(super) fn transaction(self) -> Option<u32> {
        if let Self::Transaction(id) = self { Some(id) } else { None }
    }

    /// Returns the database, the two halves of the key, and the number of arguments that name it.
    pub(super) fn advisory(self) -> Option<[u32; 4]> {
        let Self::Advisory(database, name) = self else { return None };
        Some([database, (name >> 32) as u32, name as u32, if name >> 64 == 1 { 2 } else { 1 }])
    }
}

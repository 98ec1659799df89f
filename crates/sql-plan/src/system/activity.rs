//! The sessions of the cluster, and who waits for whom.

use std::collections::BTreeMap;

use palisade_sql_values::{
    error::Result,
    types::{Oid, Type, Value},
};
use palisade_wire::{SessionDetails, SessionState, SqlSession, WaitGraph};

use super::declaration::{NULL, Source, SystemTable, system_table};
use crate::catalog::builtin::OWNER;

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable { needs_sessions: true, ..PG_STAT_ACTIVITY },
    SystemTable { needs_sessions: true, ..PG_LOCKS },
];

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
        let all = BTreeMap::from_iter(reports.into_iter().map(|it| (it.process_id, it)));
        let held = all.values().flat_map(|session| {
            session.advisory_locks.iter().map(|it| ((session.database_id, *it), session.process_id))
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

    /// Returns true if one of them has this process id.
    pub fn contains(&self, process_id: u32) -> bool {
        self.all.contains_key(&process_id)
    }

    /// Returns the process ids of those that hold a lock which a session waits for, or wait before
    /// it. 0 stands for a transaction that is not one of SQL.
    pub fn blockers_of(&self, process_id: u32) -> &[u32] {
        self.blockers.get(&process_id).map_or(&[], Vec::as_slice)
    }

    /// Returns PostgreSQL's type and name of what a session waits for.
    fn wait_event(&self, session: &SqlSession) -> Option<(&'static str, &'static str)> {
        match session.details.as_ref()?.state {
            SessionState::Active if session.awaited_lock.is_some() => Some(("Lock", "advisory")),
            SessionState::Active => {
                self.blockers.contains_key(&session.process_id).then_some(("Lock", "transactionid"))
            }
            _ => Some(("Client", "ClientRead")),
        }
    }

    fn locks<'a>(&'a self, session: &'a SqlSession) -> impl Iterator<Item = (Locked, bool)> {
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
enum Locked {
    /// The process id of its session serves as its id.
    Transaction(u32),
    /// With its database.
    Advisory(Oid, i128),
}

impl Locked {
    fn transaction(self) -> Option<u32> {
        if let Self::Transaction(id) = self { Some(id) } else { None }
    }

    /// Returns the database, the two halves of the key, and the number of arguments that name it.
    fn advisory(self) -> Option<[u32; 4]> {
        let Self::Advisory(database, name) = self else { return None };
        Some([database, (name >> 32) as u32, name as u32, if name >> 64 == 1 { 2 } else { 1 }])
    }
}

const PG_STAT_ACTIVITY: SystemTable = system_table!(12222 pg_stat_activity |source|
    for (session, details) in source.sessions.iter().map(|it| (it, it.details.as_ref())) => {
        datid: Oid = session.database_id,
        datname: Name = &*session.database,
        pid: Int4 = session.process_id,
        leader_pid: Int4 = NULL,
        usesysid: Oid = (session.user == source.namespace.settings.user).then_some(OWNER),
        usename: Name = &*session.user,
        application_name: Text = &*session.application,
        client_addr: Inet = client_host(source, details)?,
        client_hostname: Text = NULL,
        client_port: Int4 = details.and_then(|it| Some(u32::from(it.client?.port()))),
        backend_start: Timestamptz = details.map(|it| it.started_us),
        xact_start: Timestamptz = details.and_then(|it| it.transaction_since_us),
        query_start: Timestamptz = details.and_then(|it| it.statement_since_us),
        state_change: Timestamptz = details.map(|it| it.state_since_us),
        wait_event_type: Text = source.sessions.wait_event(session).map(|(kind, _)| kind),
        wait_event: Text = source.sessions.wait_event(session).map(|(_, name)| name),
        state: Text = details.map(|it| it.state.name()),
        backend_xid: Xid = NULL,
        backend_xmin: Xid = NULL,
        query_id: Int8 = NULL,
        query: Text = details.map_or("<insufficient privilege>", |it| &it.statement),
        backend_type: Text = details.map(|_| "client backend"),
    }
);

const PG_LOCKS: SystemTable = system_table!(12073 pg_locks |source|
    for (session, (locked, is_granted)) in source.sessions.iter().flat_map(|session| {
        source.sessions.locks(session).map(move |lock| (session, lock))
    }) => {
        locktype: Text = locked.transaction().map_or("advisory", |_| "transactionid"),
        database: Oid = locked.advisory().map(|[database, ..]| database),
        relation: Oid = NULL,
        page: Int4 = NULL,
        tuple: Int2 = NULL,
        virtualxid: Text = NULL,
        transactionid: Xid = locked.transaction(),
        classid: Oid = locked.advisory().map(|[_, high, ..]| high),
        objid: Oid = locked.advisory().map(|[.., low, _]| low),
        objsubid: Int2 = locked.advisory().map(|[.., arguments]| arguments),
        virtualtransaction: Text = format!("{}/0", session.process_id),
        pid: Int4 = session.process_id,
        mode: Text = match (locked, is_granted) {
            (Locked::Transaction(_), false) => "ShareLock",
            _ => "ExclusiveLock",
        },
        granted: Bool = is_granted,
        fastpath: Bool = false,
        waitstart: Timestamptz = NULL,
    }
);

fn client_host(source: &Source<'_>, details: Option<&SessionDetails>) -> Result<Value> {
    let text = details.and_then(|it| Some(it.client?.ip().to_canonical().to_string()));
    text.map_or(Ok(NULL), |text| source.namespace.cast(&text.into(), Type::Text, Type::Inet))
}

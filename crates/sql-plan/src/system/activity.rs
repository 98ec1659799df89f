//! The tables that show the [sessions](super::Sessions) of the cluster, and their locks.

use super::{
    declaration::{NULL, SystemTable, system_table},
    sessions::Locked,
};
use crate::{catalog::builtin::OWNER, functions::host};

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable { needs_sessions: true, ..PG_STAT_ACTIVITY },
    SystemTable { needs_sessions: true, ..PG_LOCKS },
];

const PG_STAT_ACTIVITY: SystemTable = system_table!(12222 pg_stat_activity |source|
    for (session, details) in source.sessions.iter().map(|one| (one, one.details.as_ref())) => {
        datid: Oid = session.database_id,
        datname: Name = &*session.database,
        pid: Int4 = session.process_id,
        leader_pid: Int4 = NULL,
        usesysid: Oid = (session.user == source.namespace.settings.user).then_some(OWNER),
        usename: Name = &*session.user,
        application_name: Text = &*session.application,
        client_addr: Inet = host(details.and_then(|shown| shown.client), source.namespace)?,
        client_hostname: Text = NULL,
        client_port: Int4 = details.and_then(|shown| Some(u32::from(shown.client?.port()))),
        backend_start: Timestamptz = details.map(|shown| shown.started_us),
        xact_start: Timestamptz = details.and_then(|shown| shown.transaction_since_us),
        query_start: Timestamptz = details.and_then(|shown| shown.statement_since_us),
        state_change: Timestamptz = details.map(|shown| shown.state_since_us),
        wait_event_type: Text = source.sessions.wait_event(session).map(|(kind, _)| kind),
        wait_event: Text = source.sessions.wait_event(session).map(|(_, name)| name),
        state: Text = details.map(|shown| shown.state.name()),
        backend_xid: Xid = NULL,
        backend_xmin: Xid = NULL,
        query_id: Int8 = NULL,
        query: Text = details.map_or("<insufficient privilege>", |shown| &shown.statement),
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

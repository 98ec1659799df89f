//! Reaches the sessions of all nodes. Before cluster version 22, a process knows only its own.

use std::time::Duration;

use futures_util::future::join;
use palisade_access::{Grant, SessionViewer};
use palisade_client::{Client, ClientError};
use palisade_sql_plan::{
    catalog::Oid,
    system::{Sessions, StatementRecord},
};
use palisade_sql_values::error::Result;
use palisade_wire::{ClusterVersion, SessionReply, SessionRequest, WaitGraph, process_ids};

use super::{databases::Store, errors::of_client};
use crate::activity::{Activity, Admission};

/// The pause between two looks at a session that is to end.
const ENDING_PAUSE: Duration = Duration::from_millis(20);

async fn knows_sessions(client: &Client) -> Result<bool, ClientError> {
    client.internal().has_version(ClusterVersion::SQL_SESSIONS).await
}

/// Returns the sessions of the nodes that answer within a second, as far as a client may see them.
///
/// # Errors
///
/// The version of the cluster can't be read.
pub async fn cluster_sessions(client: &Client) -> Result<Sessions, ClientError> {
    if !knows_sessions(client).await? {
        return Ok(Sessions::default());
    }
    let (client, shards) = (client.internal(), client.internal().shards().await?);
    let (sessions, graph) = join(client.sql_sessions(), client.lock_waits(&shards)).await;
    Ok(Sessions::new(sessions?, &graph))
}

/// Passes a cancel request of the protocol to the node of its session. As in PostgreSQL, its sender
/// learns nothing.
pub async fn cancel_in_cluster(client: &Client, process_id: u32, secret: u32) {
    if knows_sessions(client).await == Ok(true) {
        let request = SessionRequest::Cancel { process_id, secret };
        _ = client.internal().ask_node_of(process_id, request).await;
    }
}

impl Store {
    /// Returns true if the user of a session administers the cluster. A session outlasts the
    /// revocation of that right.
    async fn administers(&self, own: &Activity) -> bool {
        let Admission { administers, has_token, .. } = own.admission;
        if !administers || !has_token {
            return administers;
        }
        let identity = self.client.internal().whoami().await;
        identity.is_ok_and(|identity| identity.grants.contains(&Grant::Administer))
    }

    /// Returns the sessions that the user of one of them may see.
    pub(crate) async fn sessions(&self, own: &Activity) -> Result<Sessions> {
        let list = |viewer: SessionViewer<'_>| self.shared.sessions.seen_by(viewer, 0, usize::MAX);
        let local = own.as_viewer(self.administers(own).await, list);
        if !knows_sessions(&self.client).await.map_err(of_client)? {
            return Ok(Sessions::new(local, &WaitGraph::from_iter([])));
        }
        let graph = self.wait_graph(self.environment.now());
        let (remote, graph) = join(self.client.internal().sql_sessions(), graph).await;
        Ok(Sessions::new(local.into_iter().chain(remote.map_err(of_client)?), &graph))
    }

    /// Returns the totals of this process's statements that the user of a session may see.
    pub(crate) async fn statements(&self, own: &Activity, user: &str) -> Vec<StatementRecord> {
        let sees_all = self.administers(own).await;
        self.shared.statement_times.of_user((!sees_all).then_some(user))
    }

    /// Returns the session that holds an advisory lock in the database of another one.
    pub(crate) async fn advisory_holder(&self, own: &Activity, lock: (Oid, i128)) -> Option<u32> {
        let (sessions, (database, name)) = (self.sessions(own).await.ok()?, lock);
        let mut others = sessions.iter().filter(|session| session.database_id == database);
        Some(others.find(|session| session.advisory_locks.contains(&name))?.process_id)
    }

    /// Sends a request to the process of a session. A node gets it also from its own sessions,
    /// because it audits signals.
    async fn ask(
        &self,
        own: &Activity,
        process_id: u32,
        request: SessionRequest,
    ) -> Result<SessionReply> {
        let is_of_node = !process_ids(None).contains(&process_id);
        if is_of_node && knows_sessions(&self.client).await.map_err(of_client)? {
            return self
                .client
                .internal()
                .ask_node_of(process_id, request)
                .await
                .map_err(of_client);
        }
        let administers = self.administers(own).await;
        Ok(own.as_viewer(administers, |viewer| self.shared.sessions.answer(request, viewer)))
    }

    /// Cancels the statement of a session, or ends it. Returns false if it does not exist.
    pub(crate) async fn signal(
        &self,
        own: &Activity,
        process_id: u32,
        terminates: bool,
    ) -> Result<bool> {
        if process_id == own.admission.process_id && !terminates {
            fail!(Canceled, "canceling statement due to user request");
        }
        let reply =
            self.ask(own, process_id, SessionRequest::Signal { process_id, terminates }).await?;
        match reply {
            SessionReply::Signalled if process_id == own.admission.process_id => {
                fail!(AdminShutdown, "terminating connection due to administrator command")
            }
            SessionReply::Denied => fail!(
                InsufficientPrivilege,
                "only an administrator may signal the session of another user"
            ),
            reply => Ok(reply == SessionReply::Signalled),
        }
    }

    /// Returns false if a session may still exist after some time.
    pub(crate) async fn await_end(
        &self,
        own: &Activity,
        process_id: u32,
        limit: Duration,
    ) -> Result<bool> {
        let began = self.environment.now();
        let request = SessionRequest::List { after: process_id.saturating_sub(1) };
        loop {
            if let Ok(SessionReply::Listed { sessions, .. }) =
                self.ask(own, process_id, request).await
                && sessions.first().is_none_or(|session| session.process_id != process_id)
            {
                return Ok(true);
            }
            if self.environment.now() - began >= limit {
                return Ok(false);
            }
            self.environment.sleep(ENDING_PAUSE).await;
        }
    }
}

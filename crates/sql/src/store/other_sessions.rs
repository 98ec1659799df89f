//! Reaches the sessions of all nodes. Before cluster version 22, a process knows only its own.

use std::time::Duration;

use futures_util::future::join;
use palisade_client::{Client, ClientError};
use palisade_sql_plan::system::Sessions;
use palisade_sql_values::error::Result;
use palisade_wire::{ClusterVersion, SessionReply, SessionRequest, WaitGraph, process_ids};

use super::{databases::Store, errors::of_client};
use crate::activity::Activity;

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
        _ = client.internal().ask_about_session(process_id, request).await;
    }
}

impl Store {
    /// Returns the sessions that the user of one of them may see.
    pub(crate) async fn sessions(&self, own: &Activity) -> Result<Sessions> {
        let local = own.as_viewer(|viewer| self.shared.sessions.seen_by(viewer, 0, usize::MAX));
        if !knows_sessions(&self.client).await.map_err(of_client)? {
            return Ok(Sessions::new(local, &WaitGraph::from_iter([])));
        }
        let graph = self.wait_graph(self.environment.now());
        let (remote, graph) = join(self.client.internal().sql_sessions(), graph).await;
        Ok(Sessions::new(local.into_iter().chain(remote.map_err(of_client)?), &graph))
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
        // A node also audits the signals among its own sessions.
        let request = SessionRequest::Signal { process_id, terminates };
        let is_of_node = !process_ids(None).contains(&process_id);
        let reply = if is_of_node && knows_sessions(&self.client).await.map_err(of_client)? {
            self.client
                .internal()
                .ask_about_session(process_id, request)
                .await
                .map_err(of_client)?
        } else {
            own.as_viewer(|viewer| self.shared.sessions.answer(request, viewer))
        };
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

    /// Returns false if a session still exists after some time.
    pub(crate) async fn await_end(
        &self,
        own: &Activity,
        process_id: u32,
        limit: Duration,
    ) -> Result<bool> {
        let began = self.environment.now();
        while self.sessions(own).await?.contains(process_id) {
            if self.environment.now() - began >= limit {
                return Ok(false);
            }
            self.environment.sleep(ENDING_PAUSE).await;
        }
        Ok(true)
    }
}

//! The calls that list and signal the sessions of SQL at all nodes. They need cluster version 22.

use std::time::Duration;

use futures_util::future::join_all;
use palisade_router::Call;
use palisade_wire::{
    Outcome, PeerAddress, SessionReply, SessionRequest, ShardId, SqlSession, process_ids,
};

use super::internal::InternalClient;
use crate::{ClientError, error::unexpected};

/// How long a node may take for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl InternalClient<'_> {
    /// Returns the sessions that the client may see, without those of nodes that do not answer.
    ///
    /// # Errors
    ///
    /// The client is closed. Not retryable.
    pub async fn sql_sessions(self) -> Result<Vec<SqlSession>, ClientError> {
        let of_nodes = self.first_shards().await?.map(|at| self.sessions_at(at));
        Ok(join_all(of_nodes).await.concat())
    }

    /// Sends a request to the node of a session.
    ///
    /// # Errors
    ///
    /// That node has not answered within a second. The session may have got the signal.
    pub async fn ask_node_of(
        self,
        process_id: u32,
        request: SessionRequest,
    ) -> Result<SessionReply, ClientError> {
        let has_it = |at: &PeerAddress| process_ids(Some(at.node)).contains(&process_id);
        for at in self.first_shards().await?.filter(has_it) {
            match self.ask_about_sessions(at, request).await? {
                SessionReply::NotFound => {}
                reply => return Ok(reply),
            }
        }
        Ok(SessionReply::NotFound)
    }

    async fn first_shards(self) -> Result<impl Iterator<Item = PeerAddress>, ClientError> {
        Ok(self.shards().await?.into_iter().filter(|at| at.shard == ShardId(0)))
    }

    async fn sessions_at(self, at: PeerAddress) -> Vec<SqlSession> {
        let mut all: Vec<SqlSession> = Vec::new();
        loop {
            let after = all.last().map_or(0, |session| session.process_id);
            let reply = self.ask_about_sessions(at, SessionRequest::List { after }).await;
            let Ok(SessionReply::Listed { sessions, has_more }) = reply else { return all };
            all.extend(sessions);
            if !has_more || all.last().is_none_or(|last| last.process_id <= after) {
                return all;
            }
        }
    }

    async fn ask_about_sessions(
        self,
        at: PeerAddress,
        request: SessionRequest,
    ) -> Result<SessionReply, ClientError> {
        match self.0.with_timeout(ANSWER_TIMEOUT).call(Call::SqlSessions(at, request)).await? {
            Outcome::SqlSessions(reply) => Ok(reply),
            other => Err(unexpected(&other)),
        }
    }
}

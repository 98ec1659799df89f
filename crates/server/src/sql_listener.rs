//! What a node needs of the listener for SQL in its process.

use std::sync::Arc;

use palisade_access::SessionViewer;
use palisade_wire::{SessionReply, SessionRequest};

use crate::web::SqlOverview;

/// Answers a request about the sessions of a node. It runs on a shard's thread, so it must be
/// brief.
pub type SqlSessions = Arc<dyn Fn(SessionRequest, SessionViewer<'_>) -> SessionReply + Send + Sync>;

/// The calls by which a node reaches its listener for SQL.
pub struct SqlListener {
    /// For its web page.
    pub overview: SqlOverview,
    /// For its clients.
    pub sessions: SqlSessions,
}

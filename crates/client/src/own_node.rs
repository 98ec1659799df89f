//! The node in whose process a client runs. The client reaches its shards through pipes.
//!
//! A pipe only replaces the socket. TLS, the login and the frames are the same, so a shard checks
//! rights, revocations, leases and clocks as for any other client.

use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};

use palisade_sync::Pipe;
use palisade_wire::{NodeId, PeerAddress, ShardId};

/// The node of this process. No part of the public API.
#[derive(Clone)]
pub struct OwnNode {
    node: NodeId,
    open_pipe: Arc<dyn Fn(ShardId) -> Option<Pipe> + Send + Sync>,
}

// A `ClientBuilder` has both traits, and a panic leaves no state in the function.
impl UnwindSafe for OwnNode {}
impl RefUnwindSafe for OwnNode {}

impl OwnNode {
    /// `open_pipe` returns a new pipe to a shard, or `None` if that can't take one now.
    pub fn new(
        node: NodeId,
        open_pipe: impl Fn(ShardId) -> Option<Pipe> + Send + Sync + 'static,
    ) -> Self {
        Self { node, open_pipe: Arc::new(open_pipe) }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.node
    }

    /// Returns a new pipe to a shard, or `None` if that needs a socket.
    pub(crate) fn connect(&self, at: PeerAddress) -> Option<Pipe> {
        (at.node == self.node).then(|| (self.open_pipe)(at.shard))?
    }
}

impl fmt::Debug for OwnNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnNode").field(&self.node).finish()
    }
}

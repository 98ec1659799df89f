//! The messages between the shards of a database.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use palisade_client::ClientError;
use palisade_clock::Timestamp;
use palisade_map::MapUpdate;
use palisade_shard::RangeEnvelope;
use palisade_wire::{PeerAddress, Request, Response, ShardId};

/// A message from one shard to another.
#[derive(Debug)]
pub(crate) enum Message {
    /// A request of the router of a shard.
    Request { from: ShardId, request: Request },
    /// The answer to such a request.
    Response { from: PeerAddress, response: Response },
    /// A message between ranges.
    Relayed(Box<RangeEnvelope>),
    /// Changes of the range map, from shard 0.
    Install(Arc<[MapUpdate]>),
    /// The client reads at this timestamp: all shards must keep its versions. Shard 0 passes it on.
    KeepVersions(Timestamp),
    /// Replies that wait for the ceiling of timestamps may leave.
    CeilingRaised,
    /// A shard has stopped, and the whole database with it.
    Stopped(ClientError),
}

/// Delivers a message to a shard.
type Deliver = Box<dyn Fn(ShardId, Message) + Send + Sync>;

/// The way from one shard to the others.
#[derive(Clone)]
pub(crate) struct Neighbours {
    /// Number of shards of the database.
    shards: u16,
    deliver: Arc<OnceLock<Deliver>>,
}

impl Neighbours {
    pub(crate) fn new(shards: u16) -> Self {
        Self { shards, deliver: Arc::default() }
    }

    /// Begins to deliver messages. A thread that sends one holds the lock of its shard, so
    /// `deliver` must not wait for that of another.
    pub(crate) fn connect(&self, deliver: impl Fn(ShardId, Message) + Send + Sync + 'static) {
        assert!(self.deliver.set(Box::new(deliver)).is_ok(), "shards are connected once");
    }

    /// Sends a message to another shard. Drops it while the database opens.
    pub(crate) fn send(&self, to: ShardId, message: Message) {
        if let Some(deliver) = self.deliver.get() {
            deliver(to, message);
        }
    }

    /// Returns all shards.
    pub(crate) fn all(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shards).map(ShardId)
    }
}

impl fmt::Debug for Neighbours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Neighbours").field("shards", &self.shards).finish_non_exhaustive()
    }
}

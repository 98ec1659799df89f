//! The shards of a database, which its callers run.

use std::sync::{Arc, OnceLock, Weak};

use palisade_client::Command;
use palisade_clock::Timestamp;
use palisade_router::{Call, Locks};
use palisade_sync::GroupCommit;
use palisade_wal::TableReader;
use palisade_wire::ShardId;

use crate::{
    clock::Clock,
    local_shard::{LocalShard, RENEWAL_US},
    machine::{EmbeddedMachine, Request},
    messages::{Message, Neighbours},
    routes::{FirstKey, Routes},
};

/// All shards of a database.
pub(crate) struct Shards {
    routes: Routes,
    clock: Clock,
    /// By number.
    pub(crate) all: Vec<SharedShard>,
}

/// A shard that its callers run.
pub(crate) struct SharedShard {
    pub(crate) machine: GroupCommit<EmbeddedMachine>,
    /// `None` for a database in memory.
    pub(crate) tables: Option<TableReader>,
}

/// The shards, once they serve and until the database closes.
#[derive(Clone, Default)]
pub(crate) struct Served(Arc<OnceLock<Weak<Shards>>>);

impl Shards {
    pub(crate) fn now_ts(&self) -> Timestamp {
        Timestamp::from_physical_us(self.clock.time_us())
    }

    /// Shares the shards of a database, and begins to deliver their messages.
    pub(crate) fn share(
        (routes, clock): (Routes, Clock),
        machines: Vec<EmbeddedMachine>,
        neighbours: &Neighbours,
        served: &Served,
    ) -> Arc<Self> {
        let shared = |machine: EmbeddedMachine| {
            let tables = machine.shard().and_then(LocalShard::table_reader);
            SharedShard { machine: GroupCommit::new(machine), tables }
        };
        let all = machines.into_iter().map(shared).collect();
        let shards = Arc::new(Self { routes, clock, all });
        let receivers = served.clone();
        neighbours.connect(move |to, message| {
            if let Some(shards) = receivers.get() {
                shards.post(to, message);
            }
        });
        // Other threads may run a shard from here on, and no change of the map may be dropped.
        assert!(served.0.set(Arc::downgrade(&shards)).is_ok(), "shards begin to serve once");
        shards
    }

    /// Returns true if versions at a timestamp may be collected before the next renewal.
    pub(crate) fn may_lose_versions(&self, at_ts: Timestamp) -> bool {
        let now = self.clock.now_for_read();
        now.wall.has_passed(at_ts.saturating_add_us(RENEWAL_US / 2))
    }

    /// Cancels the reads that a transaction rolls back or withdraws, in all shards but the first
    /// one, where that call begins.
    pub(crate) fn cancel_reads(&self, locks: &Locks, rollback: &Command) {
        for shard in &self.all[1..] {
            let none = Locks { tokens: Vec::new(), unanswered: Vec::new(), ..locks.clone() };
            let Command { deadline, timeout_us, .. } = *rollback;
            let call = match &rollback.call {
                Call::Withdraw(_, numbers) => Call::Withdraw(none, numbers.clone()),
                _ => Call::Rollback(none),
            };
            shard.machine.post(Request::Call(Command {
                call,
                deadline,
                timeout_us,
                is_restore: false,
            }));
        }
    }

    /// Leaves a message for a shard. Does not wait for its lock.
    pub(crate) fn post(&self, to: ShardId, message: Message) {
        self.all[usize::from(to.0)].machine.post(Request::Message(message));
    }

    /// Returns the shard that holds a key, or held it a moment ago.
    pub(crate) fn of_key(&self, first: FirstKey<'_>) -> &SharedShard {
        match &self.all[..] {
            [only] => only,
            all => &all[usize::from(self.routes.shard_of(first).0)],
        }
    }

    /// Returns the shard in which a call begins. It passes on what other shards must do.
    pub(crate) fn of_call(&self, call: &Call) -> &SharedShard {
        FirstKey::of_call(call).map_or(&self.all[0], |first| self.of_key(first))
    }
}

impl Served {
    pub(crate) fn get(&self) -> Option<Arc<Shards>> {
        self.0.get()?.upgrade()
    }
}

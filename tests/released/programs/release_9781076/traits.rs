//! The types of the public fields, and the traits that types implement or that programs do.

use std::{
    cmp::Reverse,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
    time::{Duration, SystemTime},
};

use palisade::{
    backup::{BackupError, FeedFileError},
    mergeable::{self, Replica, ReplicaClient, SyncReport, Transfer},
    recipes::{election::*, lock::*, membership::*, outbox::*, queue::*, saga::*, *},
    *,
};
use serde::{Deserialize, Serialize};

/// Builds only if each struct has these fields with these types.
macro_rules! fields {
    ($($name:ident { $($field:ident: $type:ty),* })*) => {
        $(const _: fn($name) = |value| { $(let _: $type = value.$field;)* };)*
    };
}

fields! {
    ChangeFeedInfo {
        name: String, span: Span, created_ts: Timestamp, position_ts: Timestamp, lag: Duration,
        max_age: Duration, state: ChangeFeedState
    }
    CommittedTransaction { commit_ts: Timestamp, changes: Vec<DataChange> }
    Compaction {
        nodes: Vec<NodeCompaction>, unreachable_nodes: Vec<NodeId>, outdated_nodes: Vec<NodeId>
    }
    NodeCompaction {
        node: NodeId, before_bytes: u64, after_bytes: u64, retained_bytes: u64, is_complete: bool
    }
    Leader { value: Bytes, token: u64 }
    Member { id: Bytes, value: Bytes }
    Message { id: MessageId, payload: Bytes, deliveries: u64, receipt: Receipt }
    DeadLetter { id: MessageId, payload: Bytes, deliveries: u64 }
    QueueCounts { visible: u64, hidden: u64, dead: u64 }
    Event { key: Bytes, payload: Bytes, commit_ts: Timestamp, failures: u64 }
    OutboxStatus { pending: u64, failures: u64, last_error: Option<String> }
    SagaStatus {
        id: String, state: SagaState, input: Bytes, outputs: Vec<(String, Bytes)>,
        step: Option<String>, attempts: u64, last_error: Option<String>, failure: Option<String>
    }
    SyncReport { sent: Transfer, received: Transfer, compared_bytes: u64 }
    Transfer { keys: u64, bytes: u64 }
}

/// Builds only if each type has the bounds.
macro_rules! implement {
    ($([$($bounds:tt)*] for $($name:ty),*;)*) => {
        $(const _: fn() = || {
            fn check<T: $($bounds)*>() {}
            $(check::<$name>();)*
        };)*
    };
}

implement! {
    [Key + StableName] for Reverse<u8>, (u8, i16, u32, i64, f64, String), Option<Bytes>;
    [Key + Value + StableName] for char, Duration, SystemTime, IpAddr, Ipv4Addr, Ipv6Addr, bool,
        [u8; 2], Option<u8>, (u8, String);
    [Value + StableName] for (), serde_json::Value, Stored;
    [From<ClientError>] for ChangeFeedError, RecipeError, StepError, mergeable::Error;
    [From<RecipeError>] for Error, StepError;
    [From<ChangeFeedError>] for Error, FeedFileError;
    [From<BackupError>] for FeedFileError;
    [From<Lease> + From<BlockingLease> + std::ops::Deref<Target = Lease>] for SharedLease;
    [FromStr] for LeaseId, Token;
    [RecipeClient + ReplicaClient + TableClient] for Client, BlockingClient;
    [Clone + Send + Sync + 'static] for Election, Fence, Inbox, Lock, Membership, Outbox, Queue,
        Replica, Saga, Saga<BlockingClient>, Selection<u8, u8>;
    [Send + 'static] for LockGuard, Leadership, Registration, LockGuard<BlockingClient>;
}

#[derive(Serialize, Deserialize)]
struct Stored;

impl SerdeValue for Stored {
    const NAME: &str = "Stored";
    const FORMAT: SerdeFormat = SerdeFormat::Postcard;
}

struct Named;

impl StableName for Named {
    fn stable_name() -> String {
        "Named".to_owned()
    }
}

/// One function serves both clients, with these bounds alone.
fn open_table<D: TableClient>(db: &D) -> D::Output<Table<u8, u8, D>> {
    Table::open(db, "table")
}

fn send<'a, C: RecipeClient>(
    queue: &'a Queue<C>,
    tx: &'a mut C::Transaction,
) -> C::Reply<'a, bool> {
    queue.send_in(tx, "job")
}

fn flush<D: ReplicaClient>(quorum: &mergeable::Quorum<D>) -> D::Reply<'_, ()> {
    quorum.flush()
}

/// This enum is exhaustive.
fn id(change: MemberChange) -> Bytes {
    match change {
        MemberChange::Joined(Member { id, .. }) | MemberChange::Left { id } => id,
    }
}

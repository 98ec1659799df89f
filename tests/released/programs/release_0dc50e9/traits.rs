//! The traits that the exported types implement. Nothing here runs.

use std::{
    error::Error as StdError,
    fmt::{Debug, Display},
    hash::Hash,
    ops::Deref,
    panic::{RefUnwindSafe, UnwindSafe},
    str::FromStr,
    sync::Arc,
};

use palisade::{backup::*, *};
use palisade_client::{
    ClientState, Command, Generation, InProcess, NodeDescriptor, NodeLocation, Placement,
    router::{CallId, Locks, ReadMode, Router, RouterConfig, RouterEffect, RouterInput, ScanSpan},
};
use serde::{Serialize, de::DeserializeOwned};

/// Builds only if each type has the bounds.
macro_rules! implement {
    ([$($bounds:tt)*] for $($name:ty),* $(,)?) => {
        const _: fn() = || {
            fn check<T: $($bounds)*>() {}
            $(check::<$name>();)*
        };
    };
}

trait Plain: Clone + Debug + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static {}

impl<T> Plain for T where
    T: Clone + Debug + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static
{
}

implement! {
    [Plain] for Commit, Condition, DataChange, EncryptionKey, Expected, NewValue, Row, Span,
    StorageOptions, Versioned, WatchEvent, Write,
}
implement! {
    [Plain + Copy] for AccessKey, Arithmetic, Backend, ClientStats, CommitProtocol, Committed,
    Generation, Prefix<&'static str>, Summary,
}
implement! {
    [Plain + Serialize + DeserializeOwned] for Change, NodeAddress, NodeDescriptor, NodeStatus,
    Placement, RangeDescriptor, RangeMap, RangeStatus, ShardStatus, StorageStatus, Topology,
}
implement! {
    [Plain + Copy + Serialize + DeserializeOwned] for Admission, BoundSource, Compression,
    NodeLocation, NodeProblem, Role,
}
implement! {
    [Plain + Copy + Ord + Hash + Serialize + DeserializeOwned] for Mode, NodeId, PeerAddress,
    RangeId, ShardId, Timestamp,
}
implement! { [Ord] for Generation, NodeProblem }
implement! {
    [Default] for Backend, BoundSource, ClientOptions, ClientState, ClientStats, Commit,
    CommitProtocol, Compression, Generation, NodeId, PeerAddress, Placement, RangeId, ShardId,
    StorageOptions, StorageStatus, Timestamp,
}
implement! {
    [Display] for Cause, Change, Mode, NodeId, NodeProblem, PeerAddress, RangeId, StorageStatus,
    Timestamp,
}
implement! { [FromStr] for AccessKey, EncryptionKey }
implement! { [Copy + Debug + Send + Sync + Unpin + UnwindSafe] for ClientOptions }

implement! { [Plain + Copy + StdError] for InvalidKey, NoEntropy, Refusal, Rejection, ReplayError }
implement! {
    [StdError + Send + Sync + Unpin + 'static] for BackupError, ClientError, DataDirError,
    EmbeddedError, Error, ShardError, SplitKeysError, WalError,
}
implement! { [Clone + Eq + Send + Sync] for Cause, ClientError }
implement! { [Deref<Target = dyn StdError + Send + Sync>] for Cause }
implement! { [From<ClientError>] for BackupError, Error }
implement! { [From<EmbeddedError>] for Error }
implement! {
    [From<DataDirError> + From<SplitKeysError> + From<WalError> + From<ReplayError>
    + From<ShardError>] for EmbeddedError
}

implement! {
    [Clone + Debug + Send + Sync + Unpin + 'static] for BlockingClient, BlockingSnapshot, Client,
    Scan, Snapshot, Table<String, u64>, Table<(u32, String), Bytes, BlockingClient>,
}
implement! {
    [Debug + Send + Sync + Unpin] for BlockingTransaction, BlockingTransactionScan<'_>,
    BlockingWatch, Restore, Transaction, TransactionScan<'_>, Watch,
}
implement! { [From<Client>] for BlockingClient }
implement! { [Debug + Send + Iterator<Item = Result<Row, ClientError>>] for BlockingScan }
implement! {
    [Debug + Send + Unpin + futures_lite::Stream<Item = Result<Row, ClientError>>] for Rows
}

implement! {
    [BytesLike] for Bytes, &Bytes, Box<[u8]>, String, &String, &str, Vec<u8>, &Vec<u8>, &[u8],
    [u8; 2], &[u8; 2],
}
implement! {
    [KeySpan] for Prefix<&str>, std::ops::Range<&str>, std::ops::RangeFrom<Bytes>,
    std::ops::RangeFull, std::ops::RangeInclusive<String>, std::ops::RangeTo<&[u8]>,
    std::ops::RangeToInclusive<Vec<u8>>, (std::ops::Bound<Bytes>, std::ops::Bound<Bytes>),
}

// The interface for drivers. Its messages are those of the internal crates.
implement! {
    [Send] for Arc<dyn InProcess>, CallId, Command, Locks, ReadMode, Router, RouterConfig,
    RouterEffect, RouterInput, ScanSpan, palisade_client::router::Call,
}

/// The futures of calls can be spawned.
const _: fn(&Client, &Change) = |client, change| {
    fn send(_: impl Future + Send) {}
    send(open("mem:"));
    send(Client::connect(&[], ClientOptions::default()));
    send(client.put("key", "value"));
    send(client.compare_and_set("key", Expected::Absent, "value"));
    send(client.commit(Commit::new()));
    send(client.add("key", 1));
    send(client.get("key"));
    send(client.get_many(["key"]));
    send(client.scan(..).all());
    send(client.watch(..));
    send(client.begin().commit());
    send(client.fetch_topology());
    send(client.status());
    send(client.change_ranges(change));
};

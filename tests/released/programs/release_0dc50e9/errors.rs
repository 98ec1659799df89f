//! The errors, with all their variants.

use std::{error::Error as _, io, path::PathBuf, time::Duration};

use palisade::{
    Bytes, Cause, ClientError, DataDirError, EmbeddedError, Error, NoEntropy, PeerAddress, RangeId,
    Refusal, Rejection, ReplayError, ShardError, SplitKeysError, Timestamp, WalError,
    backup::BackupError,
};

/// Returns a line for each rejection: its name, and what a caller may do next.
pub(crate) fn rejections() -> Vec<String> {
    let all = variants! {
        Rejection: NotServing { hint: Some(PeerAddress::default()) }, NotHere, Overloaded, Draining,
        Unknown, LogFull, StateTooLarge, KeySize { bytes: 1_u32 }, ValueSize { bytes: 2_u32 },
        CommitSize { parts: 3_u32, bytes: 4_u32 }, WrongRange, Expired, LifetimeTooLong, IdReused,
        TooManyOutcomes, InvalidChange, NotNow, ClockUncertain, Aborted, Locked, LockHeld,
        Collected, NotYet, Damaged, NotConfigured, NotPermitted, Restoring,
    };
    let line = |rejection: Rejection| {
        let error = ClientError::Rejected(rejection);
        assert_eq!(error.source().and_then(|source| source.downcast_ref()), Some(&rejection));
        let (retryable, unknown) = (rejection.is_retryable(), rejection.is_outcome_unknown());
        assert_eq!((error.is_retryable(), error.is_outcome_unknown()), (retryable, unknown));
        format!("{rejection:?} {} retryable={retryable} unknown={unknown}", rejection.name())
    };
    all.map(line).into()
}

/// Builds the errors of calls.
pub(crate) fn of_calls() {
    let refusals = variants! {
        Refusal: OtherCluster { cluster_id: 17_u64 }, OtherAddress,
        OtherVersion { theirs: 18_u8, ours: 19_u8 }, KeyNeeded, UnknownKey, NoProof, Removed,
        WrongProof,
    };
    assert!(refusals[0].to_string().contains("17"));
    let retryable = [
        ClientError::Deadline { after: Duration::ZERO, reason: "", outcome_unknown: false },
        ClientError::Aborted,
        ClientError::TooManyCalls,
        ClientError::Unreachable { addresses: String::new() },
        ClientError::NodeDown,
    ];
    assert!(retryable.iter().all(|error| error.is_retryable() && !error.is_outcome_unknown()));
    let certain = [
        ClientError::ConditionFailed { condition: 0_usize },
        ClientError::NotInteger { write: 0_usize },
        ClientError::SnapshotTooOld { at_ts: Timestamp::ZERO },
        ClientError::WatchTooOld { after_ts: Timestamp::ZERO },
        ClientError::Refused(refusals[0]),
        ClientError::NoEntropy(String::new()),
        ClientError::WrongType { table: String::new(), key: Some(Bytes::new()) },
    ];
    assert!(certain.iter().all(|error| !error.is_retryable() && !error.is_outcome_unknown()));
    let unknown = [
        ClientError::Protocol(String::new()),
        ClientError::Stopped { cause: Cause::new("the disk failed"), outcome_unknown: true },
        ClientError::Closed,
    ];
    assert!(unknown.iter().all(|error| !error.is_retryable() && error.is_outcome_unknown()));
}

/// Builds the errors of opening and of backups.
pub(crate) fn of_storage() {
    let (path, text, io) = (PathBuf::new, String::new, || io::Error::other("failed"));
    let [_, in_use, foreign, ..] = variants! {
        DataDirError: Io { action: "", path: path(), source: io() }, InUse { path: path() },
        Foreign { path: path(), found: text(), expected: text() },
        WrongKey { path: path(), given: 1_usize }, NotEncrypted { path: path() },
        NoEntropy(NoEntropy), Damaged { path: path(), reason: text() },
    };
    let [wal, ..] = variants! {
        WalError: Io { action: "", path: path(), source: io() },
        Corrupt { path: path(), offset: 1_u64, what: "" }, Foreign { path: path(), what: "" },
        NotAuthentic { path: path(), offset: 1_u64 }, NoEntropy(NoEntropy), NotReady, Poisoned,
        Full { limit_bytes: 1_u64 },
    };
    let [gap] = variants!(ReplayError: Gap { range: RangeId(1), index: 2_u64, expected: 1_u64 });
    // Some of its variants hold types that have no public name.
    let _ = |error: ShardError| match error {
        ShardError::Command(error) => error.to_string(),
        ShardError::Table(table) => format!("{} {} {}", table.range, table.slot, table.what),
        ShardError::TableFile(error) => WalError::to_string(&error),
        ShardError::LostLog | ShardError::OthersNotNamed => text(),
        ShardError::ShapeChanged(shape) => shape.recorded + &shape.configured + shape.setting,
    };
    variants! {
        BackupError: Io { action: "", path: path(), source: io() },
        Damaged { path: path(), what: "" }, WrongOrder { path: path() }, WrongKey { path: path() },
        NotEncrypted { path: path() }, NotEmpty, Differs { key: Bytes::new() },
        Client(ClientError::Closed),
    };

    assert!(Error::Embedded(EmbeddedError::DataDir(in_use)).is_retryable());
    assert!(Error::Name { name: text(), source: io() }.is_retryable());
    assert!(Error::Client(ClientError::Closed).is_outcome_unknown());
    assert!(!Error::Address { address: text() }.is_retryable());
    assert!(!Error::Feature { address: text(), feature: "remote" }.is_retryable());
    let lasting = [
        EmbeddedError::SplitKeys(SplitKeysError::Invalid),
        EmbeddedError::SplitKeys(SplitKeysError::Changed { path: path() }),
        EmbeddedError::SplitKeys(SplitKeysError::Damaged { path: path() }),
        EmbeddedError::SplitKeys(SplitKeysError::DataDir(foreign)),
        EmbeddedError::Wal(wal),
        EmbeddedError::Replay(gap),
        EmbeddedError::Shard(ShardError::LostLog),
        EmbeddedError::Thread(io()),
        EmbeddedError::Client(ClientError::Closed),
    ];
    assert!(!lasting.iter().any(EmbeddedError::is_retryable));
}

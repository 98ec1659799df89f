//! Limits on sizes and durations.

/// Maximum length of a key, in bytes. A key has at least one byte.
pub const MAX_KEY_BYTES: usize = 4 * 1024;

/// Maximum length of a value, in bytes. A value may be empty.
///
/// A value above 1 MiB needs cluster version 20, and a log limit of 23 MiB plus five times its size
/// for each shard. A client of release 2 can't read it.
pub const MAX_VALUE_BYTES: usize = 16 * 1024 * 1024;

/// Maximum length of a value in a request or an entry, in bytes, and of any value at cluster
/// version 19. A *large* value exceeds it, and is staged in pieces.
pub const MAX_PIECE_BYTES: usize = 1024 * 1024;

/// Maximum number of conditions and writes of a transaction or a commit, counted together.
pub const MAX_TRANSACTION_PARTS: usize = 1 << 20;

/// Maximum total size of all keys and values of a transaction or a commit, in bytes: 256 MiB, and
/// 32 bytes for each key.
pub const MAX_TRANSACTION_BYTES: usize = (256 << 20) + 32 * MAX_TRANSACTION_PARTS;

/// Maximum number of conditions and writes that commit in one step, counted together. A larger
/// commit is staged first, which needs cluster version 20.
pub const MAX_COMMIT_PARTS: usize = 1024;

/// Maximum number of chunks of a transaction in one range.
pub const MAX_CHUNKS: u16 = 8 * 1024;

/// Maximum total size of the keys and values that commit in one step, in bytes.
pub const MAX_COMMIT_BYTES: usize = MAX_KEY_BYTES + MAX_PIECE_BYTES;

/// Limit on the participants of a commit, besides its coordinator.
pub const MAX_PARTICIPANTS: usize = 1023;

/// [`MAX_PARTICIPANTS`] at cluster version 19.
pub const MAX_OLDEST_PARTICIPANTS: usize = 63;

/// Maximum size of a transaction's part in one of several ranges, in bytes: its writes, and the
/// keys and spans that it has read.
pub const MAX_PREPARE_BYTES: usize = MAX_ENTRY_BYTES / 4 * 3;

/// Number of locks of a transaction in one range at which they are replaced by a few spans. It has
/// one for each read of a key, and for each page of a scan.
pub const MAX_LOCKS: usize = 16 * 1024;

/// A transaction without a request for this long loses its locks, in microseconds.
pub const MAX_IDLE_US: u64 = 4_000_000;

/// How long a read lease lasts from its grant or renewal, in microseconds. A writer must outwait
/// it within the 3 s of a voting.
pub const READ_LEASE_US: u64 = 2_000_000;

/// Number of leased keys at which a range grants no read lease on another one.
pub const MAX_READ_LEASES: usize = 256;

/// Maximum length of a key with a read lease, in bytes.
pub const MAX_LEASED_KEY_BYTES: usize = 1024;

/// Terms, log indexes and other counts in messages are below this.
pub const MAX_COUNT: u64 = 1 << 62;

/// Maximum size of a replicated entry, or of a part of a snapshot, in bytes.
pub const MAX_ENTRY_BYTES: usize = 2 * 1024 * 1024;

/// Maximum length of a frame's payload, in bytes. Large enough for a batch of entries that includes
/// one of the largest size.
pub const MAX_FRAME_BYTES: usize = 4 * 1024 * 1024;

/// The same for a response to a client. A page may end with a value of the largest size.
pub(crate) const MAX_RESPONSE_BYTES: usize = MAX_FRAME_BYTES + MAX_VALUE_BYTES;

/// How long a snapshot stays readable while its client renews it, in microseconds (one minute).
///
/// This is the default of `max_snapshot_age_s` in memory, in `StorageOptions`, and for databases
/// that release 1 or 2 created. All other databases default to an hour.
pub const MAX_SNAPSHOT_AGE_US: u64 = 60 * 1_000_000;

/// The default of `max_snapshot_age_s` in a new cluster or directory, in seconds (one hour).
pub const DEFAULT_SNAPSHOT_AGE_S: u64 = 60 * 60;

/// How far in the future a commit may expire, in microseconds (15 minutes). A range may have to
/// remember the outcome for that long.
pub const MAX_LIFETIME_US: u64 = 15 * 60 * 1_000_000;

const _: () = assert!(MAX_FRAME_BYTES > 2 * MAX_COMMIT_BYTES);
const _: () = assert!(MAX_ENTRY_BYTES > MAX_COMMIT_BYTES + 64 * MAX_COMMIT_PARTS);

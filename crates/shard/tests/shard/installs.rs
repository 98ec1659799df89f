//! Large commits in a shard with little room, or with a damaged file.

use std::ops::Range;

use palisade_clock::Timestamp;
use palisade_shard::{ShardConfig, ShardLog, ShardTables, TICK_US};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, LockClaim, Operation, Outcome, RangeId, Rejection,
    SessionId, StageRequest, TxnId,
};

use crate::support::{
    alone::{Alone, LIMIT_BYTES, TABLE_BYTES, VALUE_BYTES, is_committed, retry, scaled},
    memory_tables::MemoryTables,
};

const SECOND_US: u64 = 1_000_000;

/// This log holds about 400 KB of rows.
const SMALL_LOG_BYTES: u64 = 2 << 20;

/// The clock of the shard starts at 1,000 s.
fn expires_ts() -> Timestamp {
    Timestamp::from_physical_us(1_600_000_000)
}

/// A large commit in one range.
struct Large {
    range: RangeId,
    txn: TxnId,
    chunks: u16,
    makes_room: bool,
}

impl Large {
    fn new(range: u32, session: u64) -> Self {
        let txn = TxnId { session: SessionId(100 + session), sequence: 1 };
        Self { range: RangeId(range), txn, chunks: 0, makes_room: false }
    }

    /// Returns a commit in range 1 that only deletes.
    fn removal() -> Self {
        Self { makes_room: true, ..Self::new(1, 1) }
    }

    fn rows(&self, keys: Range<u64>, value_bytes: usize) -> Commit {
        let prefix = if self.range == RangeId(1) { "key" } else { "über" };
        keys.fold(Commit::new(), |it, key| {
            it.put(format!("{prefix} {key:08}"), vec![7; value_bytes])
        })
    }

    fn stage(
        &mut self,
        alone: &mut Alone,
        mut writes: Commit,
        later_bytes: u32,
    ) -> Result<(), Rejection> {
        let Self { range, txn, chunks: number, makes_room } = *self;
        writes.makes_room = makes_room;
        let request = StageRequest { txn, expires_ts: expires_ts(), number, writes, later_bytes };
        ask(alone, &Operation::Stage { range, request }).inspect(|()| self.chunks += 1)
    }

    /// Stages further chunks of eight rows, which take half a slot.
    fn stage_rows(&mut self, alone: &mut Alone, chunks: u16) -> Result<(), Rejection> {
        (0..chunks).try_for_each(|_| {
            let first = 8 * u64::from(self.chunks);
            self.stage(alone, self.rows(first..first + 8, VALUE_BYTES), 0)
        })
    }

    /// Stages further chunks that delete 100 keys each.
    fn stage_deletes(&mut self, alone: &mut Alone, chunks: u16) -> Result<(), Rejection> {
        (0..chunks).try_for_each(|_| {
            let first = 100 * u64::from(self.chunks);
            let delete = |commit: Commit, key| commit.delete(format!("key {key:08}"));
            self.stage(alone, (first..first + 100).fold(Commit::new(), delete), 0)
        })
    }

    fn commit(&self, alone: &mut Alone) -> Result<(), Rejection> {
        let Self { range, txn, chunks, makes_room } = *self;
        let mut commit = Commit::new();
        (commit.staged_chunks, commit.makes_room) = (chunks, makes_room);
        let operation = Operation::CommitDistributed {
            range,
            request: CommitRequest { txn, settled_below: 0, expires_ts: expires_ts(), commit },
            claim: LockClaim { owner: txn, start_ts: None, token: None },
            participants: Vec::new(),
            protocol: CommitProtocol::Parallel,
        };
        ask(alone, &operation)
    }
}

/// Repeats a request while it gets a retryable refusal for lack of room.
fn ask(alone: &mut Alone, operation: &Operation) -> Result<(), Rejection> {
    let mut outcomes = (0..300).map(|_| alone.request(operation.clone()));
    match outcomes.find(|it| *it != Outcome::Rejected(Rejection::LogFull)) {
        Some(Outcome::Rejected(rejection)) => Err(rejection),
        outcome => outcome.map(drop).ok_or(Rejection::LogFull),
    }
}

fn shard(tables: MemoryTables, log_bytes: u64) -> Alone {
    let config = ShardConfig { checkpoint_bytes: 128 << 10, idle_us: SECOND_US, ..scaled(1) };
    Alone::create(config, Some(tables), log_bytes)
}

fn stored_chunks(alone: &Alone) -> usize {
    alone.runtime.shard().views().map(|view| view.staged_chunks().len()).sum()
}

/// Fills the disk, so that the file can't grow and the log has `left_bytes` left.
fn fill_disk(alone: &mut Alone, left_bytes: u64) {
    alone.tables().fill_disk();
    let space = alone.runtime.log().space();
    alone.runtime.log_mut().capacity_bytes = space.end - space.first + left_bytes;
}

#[test]
fn commit_of_five_times_the_memory_stays_within_it() {
    const MEMORY_BYTES: u64 = 24 << 20;
    const CHUNKS: u64 = 1_000;
    let (mut alone, mut large) = (Alone::with_large_log(1, MEMORY_BYTES), Large::new(1, 1));
    let mut most_bytes = 0;
    for first in (0..32 * CHUNKS).step_by(32) {
        large.stage(&mut alone, large.rows(first..first + 32, VALUE_BYTES), 0).unwrap();
        most_bytes = most_bytes.max(alone.runtime.shard().memory_bytes());
    }
    large.commit(&mut alone).unwrap();
    let deadline_us = alone.now_us + 300 * SECOND_US;
    while stored_chunks(&alone) > 0 {
        assert!(alone.now_us < deadline_us, "{} chunks are left", stored_chunks(&alone));
        alone.run_for(TICK_US);
        most_bytes = most_bytes.max(alone.runtime.shard().memory_bytes());
    }
    assert!(alone.get(32 * CHUNKS - 1).is_some());
    assert!(most_bytes < MEMORY_BYTES * 13 / 10, "{most_bytes}");
}

#[test]
fn commit_is_installed_although_the_disk_fills_up_after_its_acknowledgement() {
    let mut alone = shard(MemoryTables::growing(TABLE_BYTES as u64), LIMIT_BYTES);
    let mut large = Large::new(1, 1);
    large.stage_rows(&mut alone, 100).unwrap();
    // A calm shard shrinks its files.
    alone.run_for(5 * SECOND_US);
    let file_bytes = alone.tables().size().bytes;
    assert!(file_bytes > 2 * 800 * VALUE_BYTES as u64, "the file has {file_bytes} bytes");
    large.commit(&mut alone).unwrap();
    fill_disk(&mut alone, 1 << 20);
    alone.run_for(10 * SECOND_US);
    assert_eq!(stored_chunks(&alone), 0);
    assert!(alone.get(799).is_some());
    assert!(alone.tables().size().bytes < file_bytes, "the room is still reserved");
}

#[test]
fn full_disk_refuses_chunks_far_below_the_limit_of_the_log() {
    let mut alone = shard(MemoryTables::new(60), LIMIT_BYTES);
    fill_disk(&mut alone, SMALL_LOG_BYTES);
    assert_eq!(Large::new(1, 1).stage_rows(&mut alone, 70), Err(Rejection::LogFull));
}

#[test]
fn ranges_share_the_room_also_after_a_restart() {
    let (mut alone, mut first) = (shard(MemoryTables::new(100), SMALL_LOG_BYTES), Large::new(1, 1));
    first.stage_rows(&mut alone, 50).unwrap();
    let (mut alone, mut second) = (alone.restart(), Large::new(2, 2));
    assert_eq!(second.stage_rows(&mut alone, 40), Err(Rejection::StateTooLarge));
    let discard =
        Operation::Discard { range: first.range, txn: first.txn, expires_ts: expires_ts() };
    ask(&mut alone, &discard).unwrap();
    alone.run_for(SECOND_US);
    second.stage_rows(&mut alone, 50 - second.chunks).unwrap();
    second.commit(&mut alone).unwrap();
}

#[test]
fn puts_leave_the_room_of_an_install() {
    let (mut alone, mut large) = (shard(MemoryTables::new(100), SMALL_LOG_BYTES), Large::new(2, 1));
    large.stage_rows(&mut alone, 50).unwrap();
    large.commit(&mut alone).unwrap();
    alone.tables().holds_reads = true;
    let puts = (0..).take_while(|put| is_committed(&alone.put(8 * put, 8))).count();
    assert!(puts > 10 && stored_chunks(&alone) > 40, "{puts} puts");
    assert!(alone.storage().tables < 80, "{:?}", alone.storage());
    assert!(is_committed(&alone.delete(0)));
    alone.tables().holds_reads = false;
    alone.run_for(20 * SECOND_US);
    assert_eq!(stored_chunks(&alone), 0);
    assert!(is_committed(&alone.put(0, 8)));
}

/// Returns a shard at its data limit, and one on a full disk. Both refuse values.
fn full_shards() -> [Alone; 2] {
    let mut at_limit = shard(MemoryTables::new(40), SMALL_LOG_BYTES);
    let mut on_full_disk = shard(MemoryTables::new(40), LIMIT_BYTES);
    fill_disk(&mut on_full_disk, SMALL_LOG_BYTES);
    for alone in [&mut at_limit, &mut on_full_disk] {
        let mut key = 0;
        while (0..20).any(|_| is_committed(&alone.put(key, 1))) {
            key += 1;
        }
    }
    [at_limit, on_full_disk]
}

#[test]
fn full_shard_takes_a_large_commit_of_deletes() {
    for mut alone in full_shards() {
        let mut removal = Large::removal();
        removal.stage_deletes(&mut alone, 5).unwrap();
        removal.commit(&mut alone).unwrap();
        alone.run_for(5 * SECOND_US);
        assert_eq!((stored_chunks(&alone), alone.get(499)), (0, None));
        assert!(is_committed(&alone.put(0, 1)));
    }
}

#[test]
fn chunks_of_deletes_leave_the_room_for_their_install_and_for_checkpoints() {
    for mut alone in full_shards() {
        let mut removal = Large::removal();
        removal.stage_deletes(&mut alone, 1_000).unwrap_err();
        assert!(removal.chunks >= 5, "{} chunks", removal.chunks);
        let mut alone = alone.restart();
        retry(|| alone.delete(0));
        removal.commit(&mut alone).unwrap();
        alone.run_for(5 * SECOND_US);
        assert_eq!(stored_chunks(&alone), 0);
        assert!(is_committed(&alone.restart().put(0, 1)));
    }
}

/// Without a file all chunks are dirty. A row without a value is much larger than its write.
#[test]
fn log_takes_as_many_chunks_as_it_can_hold_rows() {
    for (rows, value_bytes) in [(2, VALUE_BYTES), (250, 0)] {
        let (mut alone, mut large) = (Alone::create(scaled(1), None, 1 << 20), Large::new(1, 1));
        let refusal = (0..).find_map(|chunk| {
            let writes = large.rows(chunk * rows..(chunk + 1) * rows, value_bytes);
            large.stage(&mut alone, writes, 0).err()
        });
        assert_eq!(refusal, Some(Rejection::StateTooLarge));
        // This log holds about 160 KB. Each chunk takes 8 KB of rows, and up to 2 KB of footprint.
        assert!((15..=20).contains(&large.chunks), "{} chunks of {rows} rows", large.chunks);
    }
}

#[test]
fn checkpoint_takes_in_no_installed_row_that_exceeds_the_log() {
    const PIECE_BYTES: usize = 32 << 10;
    let (mut alone, mut large) = (shard(MemoryTables::new(1_000), LIMIT_BYTES), Large::new(1, 1));
    for later in (0..80).rev() {
        large.stage(&mut alone, large.rows(0..1, PIECE_BYTES), later * PIECE_BYTES as u32).unwrap();
    }
    alone.run_for(SECOND_US);
    large.commit(&mut alone).unwrap();
    // These chunks begin a checkpoint. The range has no row yet, so its rows go to the record.
    alone.tables().stalls_only_writes = true;
    alone.tables().stall(true);
    Large::new(1, 2).stage_rows(&mut alone, 5).unwrap();
    fill_disk(&mut alone, 2 << 20);
    alone.run_for(2 * SECOND_US);
    alone.tables().stall(false);
    alone.run_for(5 * SECOND_US);
    assert_eq!(alone.get(0).unwrap().len(), 80 * PIECE_BYTES);
    assert!(is_committed(&alone.put(1, 1)));
}

#[test]
fn install_ends_the_poisoning_of_the_keys_of_a_lost_chunk() {
    let (mut alone, mut lost) = (shard(MemoryTables::new(1_000), LIMIT_BYTES), Large::new(1, 1));
    lost.stage_rows(&mut alone, 8).unwrap();
    alone.run_for(SECOND_US);
    alone.tables().unreadable = Some(0);
    lost.commit(&mut alone).unwrap();
    alone.run_for(SECOND_US);
    assert_eq!(alone.try_to_get(1), Err(Rejection::Damaged));

    let mut later = Large::new(1, 2);
    later.stage(&mut alone, later.rows(1..2, 3), 0).unwrap();
    later.commit(&mut alone).unwrap();
    alone.run_for(SECOND_US);
    assert_eq!(alone.try_to_get(1), Ok(Some(vec![7; 3].into())));
    assert_eq!(alone.try_to_get(2), Err(Rejection::Damaged));
}

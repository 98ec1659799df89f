//! How a history uses the file, and gives it back: see `storage/src/history`. The simulator checks
//! its answers.

use palisade_clock::Timestamp;
use palisade_shard::ShardConfig;
use palisade_wire::{
    ChangeFeedPhase, ChangeFeedRecord, ChangeFeedRequest, ChangeFeedStep, Commit, Operation,
    Protection, RangeId, ReadKind, Rejection, SessionId, Span,
};

use crate::support::{
    alone::{Alone, TABLE_BYTES, VALUE_BYTES, full_size, retry, retry_for_timestamp, scaled},
    memory_tables::MemoryTables,
};

const SECOND_US: u64 = 1_000_000;
const DAY_US: u64 = 86_400 * SECOND_US;
const KEYS: u64 = 200;

/// Writes all keys `rounds` times, 800 kB each. Returns the last timestamp of each round.
fn overwrite(alone: &mut Alone, rounds: u8) -> Vec<Timestamp> {
    let mut write = |round: u8, first: u64| {
        let put =
            |commit: Commit, key| commit.put(format!("key {key:08}"), vec![round; VALUE_BYTES]);
        retry_for_timestamp(|| alone.commit((first..first + 8).fold(Commit::new(), put)))
    };
    let round = |round| (0..KEYS).step_by(8).map(|first| write(round, first)).max().unwrap();
    (0..rounds).map(round).collect()
}

/// Returns the round that a read at a timestamp finds.
fn round_at(alone: &mut Alone, at_ts: Timestamp) -> Result<u8, Rejection> {
    alone.read(77, ReadKind::AsOf(at_ts)).map(|value| value.unwrap()[0])
}

#[test]
fn quiet_range_releases_its_history_and_then_writes_nothing() {
    let mut alone = Alone::with_history(MemoryTables::new(10_000), 1, 60 * SECOND_US);
    let rounds = overwrite(&mut alone, 40);
    let mut alone = alone.restart();
    assert_eq!(round_at(&mut alone, rounds[3]), Ok(3));
    assert!(alone.storage().table_bytes > 32 << 20, "{:?}", alone.storage());
    alone.run_for(150 * SECOND_US);
    assert!(alone.storage().table_bytes < 2 << 20, "{:?}", alone.storage());
    assert_eq!(round_at(&mut alone, rounds[3]), Err(Rejection::Collected));
    assert_eq!(
        (round_at(&mut alone, rounds[39]), alone.storage().shortened_histories),
        (Ok(39), 0)
    );
    let before = (alone.tables().writes, alone.end());
    alone.run_for(200 * SECOND_US);
    assert_eq!((alone.tables().writes, alone.end()), before);
}

#[test]
fn history_gives_way_to_the_rows_of_another_range() {
    let mut alone = Alone::with_history(MemoryTables::new(1_500), 1, DAY_US);
    let rounds = overwrite(&mut alone, 80);
    assert_eq!((round_at(&mut alone, rounds[0]), alone.storage().shortened_histories), (Ok(0), 0));
    // Three fifths of the file. The log holds a small part of that.
    for number in 0..1_900_u32 {
        let key = [&[0xff][..], &number.to_be_bytes()].concat();
        retry(|| alone.commit_in(RangeId(2), Commit::new().put(key.clone(), vec![1; 30_000])));
    }
    assert!(alone.storage().shortened_histories > 0);
    assert_eq!(round_at(&mut alone, rounds[0]), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, rounds[79]), Ok(79));
}

#[test]
fn almost_full_file_keeps_the_latest_versions() {
    let mut alone = Alone::with_history(MemoryTables::new(1_500), 1, DAY_US);
    let rounds = overwrite(&mut alone, 200);
    let mut alone = alone.restart();
    assert_eq!(round_at(&mut alone, rounds[0]), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, rounds[150]), Ok(150));
}

/// Overwrites some of 4 MB of rows, whose flushes would wait for 8 MB. Returns the least and the
/// most MiB that the SSTables take once the history has been shortened.
fn sizes_of_a_limited_history_mib(slots: u32, history_limit_bytes: u64) -> (u64, u64) {
    let config = ShardConfig { history_us: DAY_US, history_limit_bytes, ..scaled(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(slots)), 1 << 30);
    (KEYS..1_000).step_by(8).for_each(|first| retry(|| alone.put(first, 8)));
    overwrite(&mut alone, 80);
    (0..60).fold((u64::MAX, 0), |(least, most), _| {
        overwrite(&mut alone, 1);
        let mib = alone.storage().table_bytes >> 20;
        (least.min(mib), most.max(mib))
    })
}

#[test]
fn long_interval_of_flushes_fits_the_limits_of_the_history() {
    let (least_mib, _) = sizes_of_a_limited_history_mib(750, u64::MAX);
    assert!(least_mib >= 24, "{least_mib} of the file's 48 MiB");
    // The rows take 4 to 8 MiB beside the history.
    let (least_mib, most_mib) = sizes_of_a_limited_history_mib(10_000, 12 << 20);
    assert!(least_mib >= 12 && most_mib <= 20, "{least_mib} to {most_mib} MiB");
}

#[test]
fn overwrites_write_half_of_their_size_to_sstables() {
    let mut alone = Alone::with_large_log(1, u64::MAX);
    let put_all = |alone: &mut Alone| {
        (0..125).for_each(|at| retry(|| alone.put(at * 37 % 125 * 8, 8)));
    };
    (0..3).for_each(|_| put_all(&mut alone));
    let before = alone.tables().writes;
    (0..20).for_each(|_| put_all(&mut alone));
    let written_bytes = (alone.tables().writes - before) as usize * TABLE_BYTES;
    let put_bytes = 20 * 1_000 * VALUE_BYTES;
    assert!((put_bytes / 3..put_bytes * 2 / 3).contains(&written_bytes), "{written_bytes}");
}

#[test]
fn only_replica_drops_its_history_up_to_a_damaged_segment() {
    let mut alone = Alone::with_history(MemoryTables::new(10_000), 1, DAY_US);
    let rounds = overwrite(&mut alone, 40);
    alone.run_for(10 * SECOND_US);
    // The tag of a write. The first slots have the first segments.
    let first = alone.tables().beginning_with(&[17]).next();
    alone.tables().unreadable = first;
    let mut reads = (0..KEYS).map(|key| alone.read(key, ReadKind::AsOf(rounds[0])));
    assert!(reads.any(|read| read == Err(Rejection::Damaged)));
    alone.tables().unreadable = None;
    alone.run_for(2 * SECOND_US);
    assert_eq!(round_at(&mut alone, rounds[0]), Err(Rejection::Collected));
    assert_eq!((round_at(&mut alone, rounds[30]), alone.storage().damaged_tables), (Ok(30), 1));
}

#[test]
fn retention_begins_and_ends_with_a_start() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    let before = overwrite(&mut alone, 5);
    alone.history_us = DAY_US;
    let mut alone = alone.restart();
    let kept = overwrite(&mut alone, 20);
    let mut alone = alone.restart();
    assert_eq!(round_at(&mut alone, before[0]), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, kept[0]), Ok(0));
    alone.history_us = 0;
    let mut alone = alone.restart();
    assert_eq!(round_at(&mut alone, kept[0]), Err(Rejection::Collected));
    alone.run_for(10 * SECOND_US);
    assert!(alone.storage().table_bytes < 2 << 20, "{:?}", alone.storage());
}

/// Inserts 160 MB into 64 MiB of memory, with the sizes of production. Returns the virtual time
/// that this takes, and the most memory in use.
fn insert_beside(has_snapshot: bool) -> (u64, u64) {
    let config = ShardConfig { memory_bytes: 64 << 20, ..full_size(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(10_000)), 1 << 30);
    let at_ts = overwrite(&mut alone, 2)[1];
    let (start_us, mut most_bytes) = (alone.now_us, 0);
    for first in (0..40_000).step_by(100) {
        if has_snapshot {
            alone.send(Operation::KeepVersions { at_ts });
        }
        retry(|| alone.put(first, 100));
        most_bytes = most_bytes.max(alone.storage().memory_bytes);
    }
    let took_us = alone.now_us - start_us;
    assert_eq!(
        round_at(&mut alone, at_ts),
        if has_snapshot { Ok(1) } else { Err(Rejection::Collected) }
    );
    alone.run_for(10 * SECOND_US);
    assert_eq!(alone.storage().history_bytes, 0, "the history outlives its reader");
    (took_us, most_bytes)
}

#[test]
fn idle_snapshot_causes_no_write_stall() {
    let ((alone_us, _), (beside_us, most_bytes)) = (insert_beside(false), insert_beside(true));
    assert!(beside_us * 8 / 10 <= alone_us, "{beside_us} us instead of {alone_us}");
    // The writes of the last second take 45 MB, and twice that until the spill is flushed.
    assert!(most_bytes < 100 << 20, "{most_bytes} bytes of memory");
}

#[test]
fn busy_range_fills_the_limit_of_the_histories() {
    let config = ShardConfig { history_us: DAY_US, history_limit_bytes: 32 << 20, ..scaled(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(10_000)), 1 << 30);
    let rounds = overwrite(&mut alone, 80);
    alone.run_for(5 * SECOND_US);
    assert!((16 << 20..34 << 20).contains(&alone.storage().table_bytes), "{:?}", alone.storage());
    assert_eq!(round_at(&mut alone, rounds[0]), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, rounds[72]), Ok(72));
}

/// Overwrites all keys while a backup at `at_ts`, and perhaps a snapshot, renew their protection.
fn overwrite_beside(alone: &mut Alone, rounds: u8, at_ts: Timestamp, snapshot: Option<Timestamp>) {
    for _ in 0..rounds {
        alone.send(Operation::Protect(Protection::Backup { at_ts }));
        snapshot.map(|at_ts| alone.send(Operation::KeepVersions { at_ts }));
        overwrite(alone, 1);
    }
}

#[test]
fn restart_waits_for_a_backup_that_is_older_than_the_retention() {
    let mut alone = Alone::with_history(MemoryTables::new(10_000), 1, 2 * SECOND_US);
    let at_ts = overwrite(&mut alone, 3)[2];
    overwrite_beside(&mut alone, 40, at_ts, None);
    let mut alone = alone.restart();
    alone.run_for(2 * SECOND_US);
    overwrite_beside(&mut alone, 20, at_ts, None);
    assert_eq!(round_at(&mut alone, at_ts), Ok(2));
    alone.run_for(10 * SECOND_US);
    assert_eq!(round_at(&mut alone, at_ts), Err(Rejection::Collected));
}

#[test]
fn almost_full_file_spares_a_backup_before_an_older_snapshot() {
    let config = ShardConfig {
        history_us: DAY_US,
        max_snapshot_age_us: DAY_US,
        memory_bytes: 64 << 20,
        ..scaled(1)
    };
    let mut alone = Alone::create(config, Some(MemoryTables::new(1_500)), 1 << 30);
    let rounds = overwrite(&mut alone, 30);
    overwrite_beside(&mut alone, 130, rounds[25], Some(rounds[1]));
    assert_eq!(round_at(&mut alone, rounds[29]), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, rounds[25]), Ok(25));
}

#[test]
fn large_range_does_not_hide_the_history_that_fills_the_file() {
    let mut alone = Alone::with_tables(MemoryTables::new(1_500), 32 << 20);
    for number in 0..2_000_u32 {
        let key = [&[0xff][..], &number.to_be_bytes()].concat();
        retry(|| alone.commit_in(RangeId(2), Commit::new().put(key.clone(), vec![1; 30_000])));
    }
    alone.run_for(60 * SECOND_US);
    alone.history_us = DAY_US;
    let mut alone = alone.restart();
    let mut rounds = Vec::new();
    for _ in 0..20 {
        rounds.push(overwrite(&mut alone, 4)[3]);
        alone.run_for(2 * SECOND_US);
        assert_eq!(round_at(&mut alone, rounds[rounds.len().saturating_sub(2)]), Ok(3));
    }
    assert_eq!(round_at(&mut alone, rounds[0]), Err(Rejection::Collected));
}

#[test]
fn one_cut_frees_its_slots_before_the_next_one_begins() {
    // Neither range gets a second base, so a cut drops all of its history.
    let config = ShardConfig { history_us: DAY_US, checkpoint_bytes: 8 << 20, ..scaled(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(1_500)), 1 << 30);
    for first in (0..6_000).step_by(12) {
        retry(|| alone.put(first % 1_200, 12));
        retry(|| alone.commit_in(RangeId(2), Commit::new().put(vec![0xff], vec![1; 30_000])));
    }
    alone.run_for(SECOND_US);
    let used_slots = alone.storage().table_bytes / TABLE_BYTES as u64;
    alone.tables().limit_slots = used_slots as u32 / 15 * 17;
    alone.tables().stall(true);
    alone.run_for(SECOND_US / 2);
    alone.tables().stall(false);
    alone.run_for(5 * SECOND_US);
    assert_eq!(alone.storage().shortened_histories, 1);
}

/// Creates a change feed, and returns its position.
fn hold(alone: &mut Alone, created_ts: Timestamp) -> Timestamp {
    hold_for(alone, "feed", created_ts)
}

fn hold_for(alone: &mut Alone, name: &str, created_ts: Timestamp) -> Timestamp {
    let outcome = alone.request(creation(name, created_ts));
    outcome.visible_ts().unwrap_or_else(|| panic!("{outcome:?}"))
}

fn creation(name: &str, created_ts: Timestamp) -> Operation {
    let feed = ChangeFeedRecord {
        name: name.to_owned(),
        span: Span::key(b"key"),
        created_ts,
        max_age_us: DAY_US,
        position_ts: created_ts,
        phase: ChangeFeedPhase::Creating,
    };
    let request = Box::new(ChangeFeedRequest::Change(ChangeFeedStep::Create, feed));
    Operation::ChangeFeed { range: RangeId(1), request }
}

/// The first feed asks for versions that only the memory of this replica has. Its record stays,
/// as after a crash of its client.
#[test]
fn refused_start_of_a_feed_is_not_granted_to_the_next_one() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    let rounds = overwrite(&mut alone, 2);
    let unapplied = alone.operation(SessionId(9), RangeId(1), Commit::new().put("key", "last"));
    alone.send(unapplied);
    let first_ts = hold_for(&mut alone, "refused", rounds[0]);
    assert!(first_ts > rounds[1]);
    overwrite(&mut alone, 1);
    assert_eq!(hold_for(&mut alone, "next", rounds[0]), first_ts);
}

#[test]
fn start_of_a_feed_includes_the_open_batch() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    let rounds = overwrite(&mut alone, 2);
    let put = alone.operation(SessionId(9), RangeId(1), Commit::new().put("key", "last"));
    let (outcomes, _) = alone.request_together(vec![put, creation("refused", rounds[0])]);
    overwrite(&mut alone, 1);
    assert_eq!(Some(hold_for(&mut alone, "next", rounds[0])), outcomes[1].visible_ts());
}

#[test]
fn change_feed_exceeds_the_limit_of_the_histories() {
    let config = ShardConfig { history_us: DAY_US, history_limit_bytes: 4 << 20, ..scaled(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(10_000)), 1 << 30);
    let written_ts = overwrite(&mut alone, 2)[1];
    let position_ts = hold(&mut alone, written_ts);
    overwrite(&mut alone, 30);
    alone.run_for(8 * SECOND_US);
    assert_eq!(round_at(&mut alone, position_ts), Ok(1));
}

#[test]
fn present_rows_come_before_a_change_feed() {
    let mut alone = Alone::with_tables(MemoryTables::new(600), 32 << 20);
    let written_ts = overwrite(&mut alone, 2)[1];
    let position_ts = hold(&mut alone, written_ts);
    let last_ts = overwrite(&mut alone, 60)[59];
    alone.run_for(8 * SECOND_US);
    assert_eq!(round_at(&mut alone, position_ts), Err(Rejection::Collected));
    assert_eq!(round_at(&mut alone, last_ts), Ok(59));
}

/// Restarts at several moments of the spill that begins a hold, while checkpoints become due.
/// Returns how often the state at the position was lost.
fn restarts_that_lose_a_new_hold(config: &ShardConfig) -> usize {
    let config = ShardConfig { checkpoint_bytes: 16 << 10, turn_work: 1_000, ..config.clone() };
    let is_lost = |commits: &u64| {
        let mut alone = Alone::create(config.clone(), Some(MemoryTables::new(10_000)), 1 << 30);
        let written_ts = overwrite(&mut alone, 2)[1];
        let position_ts = hold(&mut alone, written_ts);
        for _ in 0..*commits {
            let commit = Commit::new().put("key 00000077", vec![9; 2 * VALUE_BYTES]);
            retry(|| alone.commit(commit.clone()));
        }
        let mut alone = alone.restart();
        alone.run_for(8 * SECOND_US);
        round_at(&mut alone, position_ts) != Ok(1)
    };
    [0, 4, 8, 12, 16, 24, 60].into_iter().filter(is_lost).count()
}

#[test]
fn new_hold_survives_a_restart_at_any_moment() {
    assert_eq!(restarts_that_lose_a_new_hold(&scaled(1)), 0);
}

#[test]
fn check_detects_a_checkpoint_before_the_history_of_a_hold() {
    use palisade_shard::{StorageFault, TestFault};
    let planted = palisade_base::Planted::new(TestFault::Storage(StorageFault::FlushBeforeHold));
    assert!(restarts_that_lose_a_new_hold(&ShardConfig { planted, ..scaled(1) }) > 0);
}

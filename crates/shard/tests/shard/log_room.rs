//! A log that fills up empties itself, and an idle one is not written to.

use palisade_map::{Change, RangeDescriptor};
use palisade_shard::{IDLE_US, ShardLog};
use palisade_wire::{Commit, Operation, Outcome, RangeId, Rejection};

use crate::support::alone::{Alone, LIMIT_BYTES, VALUE_BYTES, is_committed, scaled};

/// Returns a key of a range, of 24 ranges in all.
fn range_key(range: u32, number: u64) -> Vec<u8> {
    let start = (range - 1) * (1 << 16) / 24;
    let mut key = (start as u16 + 1).to_be_bytes().to_vec();
    key.extend(number.to_be_bytes());
    key
}

/// State sizes from 64 KiB to nearly a quarter of the limit.
const STATES_BYTES: [u64; 5] = [64 << 10, 512 << 10, 1 << 20, 3 << 20, 7 << 19];

#[test]
fn idle_log_is_not_written_to() {
    for state_bytes in STATES_BYTES {
        let mut alone = Alone::new();
        let keys = alone.fill(state_bytes);
        for key in 0..keys {
            // A client retries a put that is refused, until its deadline.
            let written = (0..10).any(|_| is_committed(&alone.put(key, 1)));
            assert!(written, "{state_bytes}: {key}");
        }
        alone.run_for(IDLE_US);
        let end = alone.end();
        alone.run_for(60_000_000);
        assert_eq!(alone.end(), end, "{state_bytes} bytes of state are rewritten while idle");
        let mut alone = alone.restart();
        alone.run_for(10_000_000);
        let end = alone.end();
        alone.run_for(60_000_000);
        assert_eq!(alone.end(), end, "{state_bytes} bytes are rewritten after a restart");
    }
}

#[test]
fn log_empties_itself_under_writes_of_many_times_its_limit() {
    for state_bytes in STATES_BYTES {
        let mut alone = Alone::new();
        let keys = alone.fill(state_bytes);
        let (begin, mut refused, mut commits) = (alone.end(), 0, 0);
        while alone.end() < begin + 5 * LIMIT_BYTES {
            match alone.put(commits * 8 % keys, 8) {
                Outcome::Committed { .. } => commits += 1,
                outcome => {
                    assert_eq!(outcome, Outcome::Rejected(Rejection::LogFull));
                    refused += 1;
                }
            }
            assert!(refused < 1_000, "{state_bytes}: the log stays full");
        }
        assert!(refused * 10 < commits, "{state_bytes}: {refused} refused, {commits} committed");
    }
}

#[test]
fn state_of_a_quarter_of_the_limit_takes_deletes_only() {
    let mut alone = Alone::new();
    let (keys, refusal) = alone.fill_until_refused();
    assert_eq!(refusal, Outcome::Rejected(Rejection::StateTooLarge));
    let state_bytes = alone.state_bytes();
    assert!((15 << 18..LIMIT_BYTES / 4).contains(&state_bytes), "{state_bytes}");
    let mut alone = alone.restart();
    assert_eq!(alone.put(keys, 1), refusal, "after a restart");
    // Deletes work, and make room for values at once.
    for key in 0..keys / 4 {
        let outcome = alone.delete(key);
        assert!(is_committed(&outcome), "{outcome:?}");
    }
    let outcome = alone.put(keys, 8);
    assert!(is_committed(&outcome), "{outcome:?}");
}

#[test]
fn full_disk_takes_deletes_and_then_writes_in_what_they_release() {
    let mut alone = Alone::new();
    let keys = alone.fill(2 << 20);
    alone.run_for(5_000_000);
    let log = alone.runtime.log_mut();
    let space = log.space();
    // The disk is full: the log has the files that were reserved for it.
    log.capacity_bytes = space.end - space.first + log.reserved_bytes;
    let mut refused = 0;
    for key in 0..4 * keys {
        if !is_committed(&alone.put(key % keys, 1)) {
            refused += 1;
        }
    }
    for key in 0..keys {
        // A client retries a delete that is refused, until its deadline.
        let deleted = (0..1_000).any(|_| is_committed(&alone.delete(key)));
        assert!(deleted, "{key} of {keys}, {refused} puts were refused");
    }
    alone.run_for(5_000_000);
    for key in 0..keys / 8 {
        let outcome = alone.put(key, 1);
        assert!(is_committed(&outcome), "{key}: {outcome:?}");
    }
    alone.restart();
}

/// The next file may turn out not to fit the disk.
#[test]
fn commits_stay_within_the_files_that_exist() {
    let mut alone = Alone::new();
    let files_end = alone.end() + (1 << 20);
    alone.runtime.log_mut().files_end = Some(files_end);
    let written = (0..1_000).take_while(|key| is_committed(&alone.put(*key, 1))).count();
    assert!(written > 50 && alone.end() < files_end, "{written} were written");
    alone.runtime.log_mut().files_end = None;
    assert!(is_committed(&alone.put(0, 1)));
}

/// Without that room, no delete could release anything if the disk were full by then.
#[test]
fn commits_leave_room_for_a_rewrite_in_the_files_that_exist() {
    for files_kib in [512, 1_024, 2_048] {
        let mut alone = Alone::new();
        let files_end = alone.end() + (files_kib << 10);
        alone.runtime.log_mut().files_end = Some(files_end);
        let written = (0..1_000).take_while(|key| is_committed(&alone.put(*key, 1))).count();
        let (left_bytes, state_bytes) =
            (files_end.saturating_sub(alone.end()), alone.state_bytes());
        assert!(written > 20 && left_bytes >= state_bytes, "{left_bytes} for {state_bytes}");
    }
}

/// The disk becomes full before the log has the files that it has reserved.
#[test]
fn full_disk_takes_writes_after_deletes_with_any_rest_of_log() {
    let mut stuck = Vec::new();
    for overwritten_percent in [0, 40, 80, 120, 200] {
        for left_kib in (256..1_280).step_by(16) {
            let mut alone = Alone::new();
            let keys = alone.fill(320 << 10);
            (0..keys * overwritten_percent / 100).for_each(|key| drop(alone.put(key % keys, 1)));
            let log = alone.runtime.log_mut();
            log.capacity_bytes = log.space().end - log.space().first + (left_kib << 10);
            alone.run_for(2_000_000);
            // Some of these are refused. Others let a checkpoint begin that barely fits.
            (0..keys / 2).for_each(|key| drop(alone.delete(key)));
            alone.run_for(2_000_000);
            let all = Commit::new().delete_span("key ".."key!");
            let is_deleted = (0..500).any(|_| is_committed(&alone.commit(all.clone())));
            if !is_deleted || !(0..500).any(|_| is_committed(&alone.put(0, 1))) {
                stuck.push((overwritten_percent, left_kib, is_deleted));
            }
        }
    }
    assert_eq!(stuck, []);
}

/// Many ranges of the same size, written evenly: their checkpoints must not use up the room that
/// each of them alone would leave.
#[test]
fn log_of_many_ranges_empties_itself_and_survives_crashes() {
    let mut alone = Alone::with_ranges(12);
    let mut commits = 0;
    for round in 0..6 {
        let begin = alone.end();
        let mut refused = 0;
        while alone.end() < begin + LIMIT_BYTES {
            let range = 1 + (commits % 12) as u32;
            let key = range_key(range, commits / 12 % 20);
            let commit = Commit::new().put(key, vec![7; 4 * VALUE_BYTES]);
            match alone.commit_in(RangeId(range), commit) {
                Outcome::Committed { .. } => commits += 1,
                outcome => {
                    assert_eq!(outcome, Outcome::Rejected(Rejection::LogFull), "round {round}");
                    refused += 1;
                    assert!(refused < 1_000, "round {round}: the log stays full");
                }
            }
        }
        // Usually in the middle of a checkpoint.
        alone = alone.restart();
    }
}

#[test]
fn small_ranges_from_splits_raise_the_limit_of_the_log() {
    // Together, the rows that stay in the log exceed its configured limit of 768 KiB.
    let mut alone = Alone::with_least_log(scaled(1));
    for key in (0..80).map(|number| vec![b'k', number]) {
        let find = |alone: &Alone| alone.runtime.shard().range_map().find(&key).clone();
        let RangeDescriptor { range, version, .. } = find(&alone);
        let shards = Default::default();
        let split = Change::Split { range, version, key: key.clone(), shards, is_chosen: true };
        assert_eq!(alone.request(Operation::Control(split.to_bytes())), Outcome::ControlDone);
        alone.run_plans_for(1_000_000);
        let upper = find(&alone);
        assert_eq!(upper.start, key);
        let outcome =
            alone.commit_in(upper.range, Commit::new().put(key, vec![7; 3 * VALUE_BYTES]));
        assert!(is_committed(&outcome), "{}: {outcome:?}", upper.range);
    }
    assert!(alone.state_bytes() > 768 << 10, "{}", alone.state_bytes());
}

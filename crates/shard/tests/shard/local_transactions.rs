//! Commits over two ranges that one shard leads.

use palisade_clock::Timestamp;
use palisade_shard::{ConnectionId, Inbox, Input, TICK_US};
use palisade_wire::{
    Commit, CommitProtocol, LockClaim, Operation, Outcome, Participant, RangeId, ReadKind,
    Rejection, Request, RestoreMark, SessionId,
};

use crate::support::{
    alone::{Alone, is_committed, now, scaled},
    memory_tables::MemoryTables,
};

const RANGES: [RangeId; 2] = [RangeId(1), RangeId(2)];

/// Returns a key in each range.
fn keys(number: u64) -> [Vec<u8>; 2] {
    [format!("key {number:08}").into(), [&[0xc0][..], &number.to_be_bytes()].concat()]
}

/// Returns a commit that puts or deletes both keys. The first range coordinates it.
fn write_both(alone: &mut Alone, number: u64, value: Option<&'static str>) -> Operation {
    let [own, other] = keys(number).map(|key| match value {
        Some(value) => Commit::new().put(key, value),
        None => Commit::new().delete(key),
    });
    let Operation::Commit { range, request, .. } =
        alone.operation(SessionId(100 + number), RANGES[0], own)
    else {
        unreachable!("it makes such operations")
    };
    let claim = LockClaim { owner: request.txn, start_ts: None, token: None };
    let part =
        Participant { range: RANGES[1], settled_below: 0, claim, commit: other, is_sent: false };
    let (participants, protocol) = (vec![part], CommitProtocol::Parallel);
    Operation::CommitDistributed { range, request, claim, participants, protocol }
}

/// Returns which of the two keys exist.
fn read_both(alone: &mut Alone, number: u64) -> Vec<bool> {
    let read = |(range, key): (_, Vec<u8>)| match alone.request(Operation::Get {
        range,
        key: key.into(),
        kind: ReadKind::Latest,
    }) {
        Outcome::Value { value, .. } => value.is_some(),
        other => panic!("{other:?}"),
    };
    RANGES.into_iter().zip(keys(number)).map(read).collect()
}

#[test]
fn commits_over_the_ranges_of_a_shard_take_one_sync_and_no_message() {
    let (mut alone, mut inbox) = (Alone::with_ranges(1), Inbox::default());
    // No reply waits for its timestamp after the sync.
    let (start_us, synced_us) = (alone.now_us, alone.now_us + TICK_US);
    for id in 1..=8 {
        let request = Request::new(id, write_both(&mut alone, id, Some("a")));
        inbox.push(Input::Request { connection: ConnectionId(1), request });
    }
    let first = alone.runtime.turn(&mut inbox, now(start_us));
    assert_eq!(first.appends.iter().filter(|(range, _)| RANGES.contains(range)).count(), 2);
    alone.runtime.write(first.appends).unwrap();
    let plan = alone.runtime.sync_plan().unwrap();
    inbox.push(alone.runtime.synced(&plan));
    let second = alone.runtime.turn(&mut inbox, now(synced_us));
    assert_eq!(second.replies.iter().filter(|(_, reply)| is_committed(&reply.outcome)).count(), 8);
    assert!(first.relays.is_empty() && second.relays.is_empty());
    assert_eq!(second.wake_after_us, Some(0), "the decisions are still to be written");
    alone.runtime.write(second.appends).unwrap();
    alone.now_us = synced_us;
    let mut alone = alone.restart();
    assert!((1..=8).all(|number| read_both(&mut alone, number) == [true; 2]));
}

#[test]
fn full_database_refuses_the_puts_over_ranges_and_commits_the_deletes() {
    let mut alone = Alone::create(scaled(1), Some(MemoryTables::new(100)), 16 << 20);
    let all = (1..=3).map(|number| write_both(&mut alone, number, Some("a"))).collect();
    assert!(alone.request_together(all).0.iter().all(is_committed));
    let (count, refusal) = alone.fill_until_refused();
    let all = [(1, None), (count, Some("a")), (2, None)];
    let all = all.map(|(number, value)| write_both(&mut alone, number, value));
    let (outcomes, _) = alone.request_together(all.into());
    assert!(is_committed(&outcomes[0]) && is_committed(&outcomes[2]), "{outcomes:?}");
    assert_eq!(outcomes[1], refusal);
    let mut alone = alone.restart();
    let found = [1, 2, 3, count].map(|number| read_both(&mut alone, number));
    assert_eq!(found, [[false; 2], [false; 2], [true; 2], [false; 2]]);
}

#[test]
fn commits_over_ranges_are_refused_during_a_restore_and_commit_after_it() {
    let mut alone = Alone::with_ranges(1);
    let passed_ts =
        |alone: &Alone| Timestamp::from_physical_us(now(alone.now_us).wall.earliest_us - 1);
    let commit_two = |alone: &mut Alone, mark| {
        for range in RANGES {
            let request = Request::new(0, Operation::MarkRestore { range, mark });
            let request = Request { is_restore: true, ..request };
            alone.tick(vec![Input::Request { connection: ConnectionId(1), request }]);
        }
        let all = [1, 2].map(|number| write_both(alone, number, Some("a")));
        alone.request_together(all.into()).0
    };
    let begun = RestoreMark { begun_ts: passed_ts(&alone), ended_ts: None };
    assert_eq!(commit_two(&mut alone, begun), vec![Outcome::Rejected(Rejection::Restoring); 2]);
    let ended = RestoreMark { ended_ts: Some(passed_ts(&alone)), ..begun };
    assert!(commit_two(&mut alone, ended).iter().all(is_committed));
    assert!([1, 2].iter().all(|number| read_both(&mut alone, *number) == [true; 2]));
}

//! Commits of one turn that share an entry.

use palisade_clock::Timestamp;
use palisade_replication::Append;
use palisade_shard::{ConnectionId, Inbox, Input, ShardConfig, TICK_US};
use palisade_txn::{Commands, MAX_BATCH_WRITES};
use palisade_wire::{
    Commit, CommitRequest, Expected, Operation, Outcome, RangeId, ReadKind, Rejection, Request,
    SessionId, TxnId,
};

use crate::support::{
    alone::{Alone, full_size, is_committed, now},
    memory_tables::MemoryTables,
};

const RANGE: RangeId = RangeId(1);

fn key(number: u64) -> String {
    format!("key {number:08}")
}

fn commit(sequence: u64, commit: Commit) -> Operation {
    let txn = TxnId { session: SessionId(2), sequence };
    // The clock of the shard starts at 1,000 s.
    let expires_ts = Timestamp::from_physical_us(1_100_000_000);
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::Commit { range: RANGE, request, claim: None }
}

fn put(sequence: u64, number: u64, value: &'static str) -> Operation {
    commit(sequence, Commit::new().put(key(number), value))
}

#[test]
fn each_commit_has_its_own_version() {
    let mut alone = Alone::new();
    let delete = commit(3, Commit::new().delete(key(1)));
    let (outcomes, entries) =
        alone.request_together(vec![put(1, 1, "a"), put(2, 1, "b"), delete, put(4, 1, "c")]);
    assert_eq!(entries, 1);
    for (outcome, value) in outcomes.iter().zip([Some("a"), Some("b"), None, Some("c")]) {
        let found = alone.read(1, ReadKind::AsOf(outcome.visible_ts().unwrap()));
        assert_eq!(found, Ok(value.map(Into::into)));
    }
    assert_eq!(alone.restart().get(1).unwrap(), "c");
}

#[test]
fn entry_of_a_burst_is_written_before_the_rest_is_ordered() {
    let (mut alone, mut inbox) = (Alone::new(), Inbox::default());
    for id in 1..=300 {
        let request = Request::new(id, put(id, id, "a"));
        inbox.push(Input::Request { connection: ConnectionId(1), request });
    }
    let commits_of_turn = |_| {
        let appends = alone.runtime.turn(&mut inbox, now(alone.now_us)).appends;
        let [(RANGE, Append::Entry(entry))] = &appends[..] else { panic!("{appends:?}") };
        Commands::of(&entry.payload).count()
    };
    assert_eq!([(); 3].map(commits_of_turn), [128, 128, 44]);
    assert!(inbox.is_empty());
}

#[test]
fn flush_prefers_turns_without_inputs_and_does_not_starve() {
    let config = ShardConfig { checkpoint_bytes: 4 << 20, ..full_size(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(1_000)), 1 << 30);
    let turn = |alone: &mut Alone, after_us, commit: Option<Commit>| {
        let mut inbox = Inbox::default();
        if let Some(commit) = commit {
            let request = Request::new(0, alone.operation(SessionId(2), RANGE, commit));
            inbox.push(Input::Request { connection: ConnectionId(1), request });
        }
        alone.now_us += after_us;
        let effects = alone.runtime.turn(&mut inbox, now(alone.now_us));
        alone.runtime.write(effects.appends).unwrap();
        (effects.has_storage_work, effects.wake_after_us)
    };
    let begins_flush =
        |number: u64| is_committed(&alone.put(8 * number, 8)) && turn(&mut alone, 1, None).0;
    assert!((0..1_000).any(begins_flush));
    while turn(&mut alone, 0, None).0 {}

    let put = || Some(Commit::new().put(key(0), "a"));
    turn(&mut alone, 0, put());
    assert_eq!(turn(&mut alone, TICK_US / 2, put()), (false, Some(0)));
    assert!(turn(&mut alone, 0, None).0);
    turn(&mut alone, 0, put());
    assert!(turn(&mut alone, TICK_US, put()).0, "the work of a whole tick is due");
}

#[test]
fn copies_of_a_commit_in_one_batch_run_once() {
    let mut alone = Alone::new();
    let all = || vec![put(1, 1, "a"), put(2, 1, "b"), put(1, 1, "a"), put(2, 1, "other")];
    let (outcomes, entries) = alone.request_together(all());
    assert_eq!(entries, 1);
    assert!(outcomes[..3].iter().all(is_committed));
    assert_eq!(outcomes[2].visible_ts(), outcomes[0].visible_ts());
    assert_eq!(outcomes[3], Outcome::Rejected(Rejection::IdReused));
    let mut alone = alone.restart();
    let (again, entries) = alone.request_together(all());
    assert!(again.iter().map(Outcome::visible_ts).eq(outcomes.iter().map(Outcome::visible_ts)));
    assert_eq!((entries, alone.get(1).unwrap()), (0, "b".into()));
}

#[test]
fn condition_sees_the_batch_before_it_and_a_read_ends_no_batch() {
    let mut alone = Alone::new();
    let get = Operation::Get { range: RANGE, key: key(1).into(), kind: ReadKind::Latest };
    let (outcomes, entries) = alone.request_together(vec![put(1, 1, "a"), get, put(2, 2, "b")]);
    assert!(matches!(&outcomes[1], Outcome::Value { value: Some(value), .. } if value == "a"));
    assert_eq!(entries, 1);
    let swap = Commit::new().expect(key(1), Expected::Value("d".into())).put(key(2), "e");
    let all = vec![put(3, 1, "c"), put(4, 1, "d"), commit(5, swap), put(6, 1, "f"), put(7, 3, "g")];
    let (outcomes, entries) = alone.request_together(all);
    assert!(outcomes.iter().all(is_committed) && outcomes.is_sorted_by_key(Outcome::visible_ts));
    assert_eq!((entries, alone.get(2).unwrap()), (3, "e".into()));
}

#[test]
fn full_batch_is_followed_by_another() {
    let mut alone = Alone::new();
    let count = 2 * MAX_BATCH_WRITES as u64 + 8;
    let eight =
        |last| commit(last, (last - 7..=last).fold(Commit::new(), |it, at| it.put(key(at), "a")));
    let (outcomes, entries) = alone.request_together((8..=count).step_by(8).map(eight).collect());
    assert!(outcomes.iter().all(is_committed));
    assert!(outcomes.is_sorted_by(|one, next| one.visible_ts() < next.visible_ts()));
    assert_eq!(entries, 3);
    assert!((1..=count).step_by(32).all(|number| alone.get(number).is_some()));
}

#[test]
fn full_database_refuses_the_puts_of_a_turn_and_batches_its_deletes() {
    let mut alone = Alone::with_tables(MemoryTables::new(100), u64::MAX);
    let (keys, refusal) = alone.fill_until_refused();
    let delete = |sequence, number| commit(sequence, Commit::new().delete(key(number)));
    let (outcomes, entries) =
        alone.request_together(vec![delete(1, 0), put(2, keys, "a"), delete(3, 1)]);
    assert!(is_committed(&outcomes[0]) && is_committed(&outcomes[2]), "{outcomes:?}");
    assert_eq!((&outcomes[1], entries), (&refusal, 1));
    let mut alone = alone.restart();
    assert_eq!([0, 1, 2, keys].map(|it| alone.get(it).is_some()), [false, false, true, false]);
}

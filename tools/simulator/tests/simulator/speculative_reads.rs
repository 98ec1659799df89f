//! Reads for update that return the value of a pending commit, and the queue at a popular row.

use bytes::Bytes;
use palisade::{BlockingClient, BlockingTransaction, ClientError, Rejection};
use palisade_simulator::{CommitMix, Parameters, Trace, World, simulate};
use palisade_wire::{
    Arithmetic, Basis, ClusterVersion, Commit, CommitRequest, Expected, LockClaim, Locking, Mode,
    Operation, Outcome, ReadKind,
};

use crate::support::{
    RANGE, SECOND_US, claim,
    database::{FORBIDDEN_KEY, connect, with_world},
    holds,
    plans::{self, MIDDLE, key},
    transactions::{commit_ts, owner},
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// A key of the second range.
const FAR_KEY: &[u8] = b"\xf0far";

fn cluster(parameters: Parameters) -> World {
    let mut world = plans::filled(parameters);
    plans::commit(&mut world, put("old"));
    world
}

fn put(value: impl Into<Bytes>) -> Commit {
    Commit::new().put(key(MIDDLE), value.into())
}

fn hold_syncs(world: &mut World, held: bool) {
    (0..3).for_each(|node| world.hold_syncs(node, held));
}

fn get(number: u64, speculates: bool) -> Operation {
    get_key(key(MIDDLE), claim(number), speculates)
}

fn get_key(key: Bytes, claim: LockClaim, speculates: bool) -> Operation {
    let locking = Locking { speculates, ..Locking::new(claim, true) };
    Operation::Get { range: RANGE, key, kind: ReadKind::Locking(locking) }
}

/// Returns the claim and the value in the answer to a [`get`].
fn granted(number: u64, answer: Option<Outcome>) -> Option<(LockClaim, Bytes)> {
    match answer? {
        Outcome::Value {
            basis: Basis::Locked(grant) | Basis::Speculative(grant), value, ..
        } => Some((claim(number).granted(grant), value?)),
        other => panic!("{other:?}"),
    }
}

fn commit(world: &World, number: u64, commit: Commit, claim: Option<LockClaim>) -> Operation {
    let (txn, expires_ts) = (owner(number), world.in_a_minute());
    Operation::Commit {
        range: RANGE,
        request: CommitRequest { txn, settled_below: 0, expires_ts, commit },
        claim,
    }
}

/// Orders a commit, and holds all syncs so that it stays pending.
fn leave_pending(world: &mut World, writes: Commit, has_locks: bool) {
    let to = world.await_sequencer(RANGE);
    let lock = has_locks.then(|| granted(1, world.ask(to, get(1, false), SECOND_US)).unwrap().0);
    hold_syncs(world, true);
    assert_eq!(world.ask(to, commit(world, 1, writes, lock), 20_000), None);
}

/// Returns a client of a cluster in which a put of "new" is pending, and will fail if it `fails`.
fn client_behind_put(mode: Mode, fails: bool) -> BlockingClient {
    let db = connect(cluster(plans::parameters(mode)));
    let expected = if fails { Expected::Absent } else { Expected::Value("old".into()) };
    with_world(|world| {
        assert_ne!(world.range_of(FAR_KEY), RANGE);
        leave_pending(world, put("new").expect(key(MIDDLE), expected), true);
    });
    db
}

#[test]
fn queue_at_a_row_is_served_in_order_and_waits_for_syncs_unless_it_speculates() {
    for (mode, speculates) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let mut world = cluster(plans::parameters(mode));
        let to = world.await_sequencer(RANGE);
        let queue = Vec::from_iter((1..=5).map(|number| {
            world.run_for(10_000);
            (number, world.send(to, get(number, speculates)))
        }));
        let (mut expected, mut commits) = (Bytes::from("old"), Vec::new());
        for (number, read) in queue {
            if !speculates && number > 1 {
                assert_eq!(world.answer(read, 20_000), None);
                hold_syncs(&mut world, false);
            }
            let (lock, value) = granted(number, world.answer(read, SECOND_US)).unwrap();
            assert_eq!(value, expected);
            expected = number.to_string().into();
            hold_syncs(&mut world, true);
            let writes = put(expected.clone()).expect(key(MIDDLE), Expected::Value(value));
            commits.push(world.send(to, commit(&world, number, writes, Some(lock))));
        }
        hold_syncs(&mut world, false);
        assert!(commits.into_iter().map(|it| commit_ts(world.answer(it, SECOND_US))).is_sorted());
        holds(world);
    }
}

#[test]
fn only_a_small_put_that_is_nearly_certain_is_read_early() {
    let (newest, old) = (ClusterVersion::NEWEST, ClusterVersion::RECORDED_VERSIONS);
    for (writes, has_locks, first_version, is_read) in [
        (put(vec![1; 4096]), true, newest, true),
        (put(vec![1; 4097]), true, newest, false),
        (put("new"), false, newest, false),
        (put("new"), true, old, false),
        (put("new").delete(key(MIDDLE)), true, newest, false),
        (put("new").compute(key(0), Arithmetic::Add(1)), true, newest, false),
    ] {
        let mut world = cluster(Parameters { first_version, ..plans::parameters(Mode::Raft) });
        leave_pending(&mut world, writes.clone(), has_locks);
        let to = world.await_sequencer(RANGE);
        let answer = world.ask(to, get(2, true), 50_000);
        assert_eq!(
            granted(2, answer).is_some(),
            is_read,
            "{writes:?}, {has_locks}, {first_version}"
        );
    }
}

#[test]
fn commit_that_wakes_many_readers_is_decoded_only_within_the_work_of_a_turn() {
    let mut world = cluster(plans::parameters(Mode::Raft));
    let to = world.await_sequencer(RANGE);
    let row = |number: u64| Bytes::from([&key(MIDDLE)[..], &number.to_be_bytes()].concat());
    let mut lock = claim(1);
    for number in 2..66 {
        match world.ask(to, get_key(row(number), lock, false), SECOND_US) {
            Some(Outcome::Value { basis: Basis::Locked(grant), .. }) => lock = lock.granted(grant),
            other => panic!("{other:?}"),
        }
    }
    let reads = Vec::from_iter((2..66).map(|it| world.send(to, get_key(row(it), claim(it), true))));
    world.run_for(10_000);
    hold_syncs(&mut world, true);
    let writes = (0..1000).fold(Commit::new(), |writes, number| writes.put(row(number), "new"));
    assert_eq!(world.ask(to, commit(&world, 1, writes, Some(lock)), 20_000), None);
    let waiting = Vec::from_iter(reads.into_iter().filter(|it| world.answer(*it, 100).is_none()));
    assert!((32..64).contains(&waiting.len()), "{} readers wait", waiting.len());
    hold_syncs(&mut world, false);
    for read in waiting {
        assert_eq!(granted(0, world.answer(read, SECOND_US)).unwrap().1, "new");
    }
}

#[test]
fn shared_read_of_a_key_with_a_buffered_addition_does_not_speculate() {
    let mut tx = client_behind_put(Mode::Raft, false).begin();
    tx.allow_speculative_reads();
    tx.add(key(MIDDLE), 1).unwrap();
    let read = tx.get_many([key(MIDDLE)]);
    assert!(matches!(read, Err(ClientError::Deadline { .. })), "{read:?}");
}

#[test]
fn no_result_stems_from_a_commit_that_has_failed() {
    type End = fn(&mut BlockingTransaction) -> Result<(), ClientError>;
    let many = |tx: &mut BlockingTransaction, count| {
        (0..count).try_for_each(|row: u32| tx.put(format!("row/{row}"), ""))
    };
    let ends: [(End, u32); 7] = [
        (|_| Ok(()), 0),
        (|_| Err(ClientError::Closed), 0),
        (|tx| tx.put(key(MIDDLE), "own"), 0),
        (|tx| tx.put(FAR_KEY, "own"), 0),
        (|tx| tx.add("sum", 1), 0),
        // With its condition, a commit reaches the limit of an entry, or exceeds it.
        (|_| Ok(()), 1023),
        (|_| Ok(()), 1024),
    ];
    for (at, (end, rows)) in ends.into_iter().enumerate() {
        for (fails, reads_many) in [(false, false), (true, false), (true, true)] {
            let (db, mut seen) = (client_behind_put(MODES[at % 2], fails), Vec::new());
            let result = db.run(|tx| {
                tx.allow_speculative_reads();
                seen.extend(match reads_many {
                    true => tx.get_many_for_update([key(MIDDLE)])?.remove(0),
                    false => tx.get_for_update(key(MIDDLE))?,
                });
                with_world(|world| hold_syncs(world, false));
                many(tx, rows).and_then(|()| end(tx))
            });
            assert_eq!(result, if at == 1 { Err(ClientError::Closed) } else { Ok(()) });
            assert_eq!(seen, ["new", "old"][..=usize::from(fails)], "end {at}");
        }
    }
}

#[test]
fn integer_that_cannot_be_computed_is_no_misspeculation() {
    let mut tx = client_behind_put(Mode::Raft, false).begin();
    tx.allow_speculative_reads();
    assert_eq!(tx.get_for_update(key(MIDDLE)), Ok(Some("new".into())));
    with_world(|world| hold_syncs(world, false));
    tx.add(key(0), 1).unwrap();
    assert_eq!(tx.commit(), Err(ClientError::NotInteger { write: 0 }));
}

#[test]
fn error_of_a_commit_does_not_stem_from_a_commit_that_has_failed() {
    let result = client_behind_put(Mode::Raft, true).run(|tx| {
        tx.allow_speculative_reads();
        let value = tx.get_for_update(key(MIDDLE))?.unwrap();
        with_world(|world| hold_syncs(world, false));
        // Only "old" leads to an integer.
        tx.put("sum", vec![0; if value == "old" { 8 } else { 1 }])?;
        tx.add("sum", 1)
    });
    assert_eq!(result, Ok(()));
}

#[test]
fn error_of_a_body_is_not_final_while_its_value_is_pending() {
    let result = client_behind_put(Mode::Raft, true).run(|tx| {
        tx.allow_speculative_reads();
        assert_eq!(tx.get_for_update(key(MIDDLE)), Ok(Some("new".into())));
        tx.get(FORBIDDEN_KEY)
    });
    assert!(matches!(result, Err(ClientError::Deadline { .. })), "{result:?}");
}

#[test]
fn failed_read_of_many_keys_does_not_wait_for_its_own_lock() {
    let db = client_behind_put(Mode::Raft, false);
    let start_us = with_world(|world| world.now_us());
    let result = db.run(|tx| {
        tx.allow_speculative_reads();
        let values = tx.get_many_for_update([key(MIDDLE), FORBIDDEN_KEY.into()]);
        with_world(|world| hold_syncs(world, false));
        values
    });
    assert_eq!(result, Err(ClientError::Rejected(Rejection::NotPermitted)));
    assert!(with_world(|world| world.now_us()) - start_us < SECOND_US);
}

#[test]
fn random_callers_commit_after_speculative_reads() {
    for mode in MODES {
        let parameters = Parameters {
            commit_mix: CommitMix { speculates: true, ..CommitMix::default() },
            transaction_percent: 90,
            fault_us: 2 * SECOND_US,
            callers: 8,
            think_us: 2_000,
            ..plans::parameters(mode)
        };
        assert!(simulate(&parameters, Trace::Off).unwrap().commits.speculative > 0, "{mode}");
    }
}

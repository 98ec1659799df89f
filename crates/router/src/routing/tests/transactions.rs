//! Commits over several ranges, and rollbacks.

use palisade_wire::{Expected, LockToken};

use super::*;

#[test]
fn commit_across_ranges_has_a_coordinator_and_no_conditions_at_an_unknown_version() {
    let mut cluster = Cluster::new(Mode::Raft);
    let commit = Commit::new().put(KEY, "value").put(OTHER_KEY, "value");
    let with_condition = commit.clone().expect(KEY, Expected::Absent);
    let mut effects = cluster.start(Call::Commit {
        commit: with_condition,
        locks: None,
        protocol: CommitProtocol::default(),
    });
    assert_eq!(result(effects.split_off(1)), Err(RouterError::ReadFirst));
    assert_eq!(sent(effects).1.operation, Operation::Versions);
    let (_, first) = sent(cluster.start(Call::Commit {
        commit,
        locks: None,
        protocol: CommitProtocol::default(),
    }));
    let parts = |request: &Request| match &request.operation {
        Operation::CommitDistributed { request, participants, claim, .. } => {
            let other = participants[0].commit.clone();
            assert_eq!((participants.len(), participants[0].claim), (1, *claim));
            (request.txn, request.commit.clone(), other)
        }
        other => panic!("{other:?}"),
    };
    let (txn, own, other) = parts(&first);
    let put = |key: &[u8]| Commit::new().put(key.to_vec(), "value");
    assert_eq!((own, other), (put(KEY.as_bytes()), put(OTHER_KEY)));
    // Nothing was committed under this name, and nothing will be.
    cluster.reject(first.request_id, Rejection::Aborted);
    let (_, again) = sent(cluster.wait());
    assert_ne!(parts(&again).0, txn);
    // It keeps its age, so that it wins against younger ones in the end.
    let start_ts = |request: &Request| match &request.operation {
        Operation::CommitDistributed { claim, .. } => claim.start_ts,
        other => panic!("{other:?}"),
    };
    assert!(start_ts(&first).is_none() && start_ts(&again).is_some());
    cluster.now_us += SECOND_US / 10;
    cluster.reject(again.request_id, Rejection::Aborted);
    assert_eq!(start_ts(&sent(cluster.wait()).1), start_ts(&again));
}

#[test]
fn coordinator_is_the_written_range_that_was_locked_last() {
    let mut cluster = Cluster::new(Mode::Raft);
    let mut coordinator = |locked: [u32; 2], commit: Commit| {
        let token = |range| LockToken { range: RangeId(range), term: 1, number: 1 };
        let owner = TxnId { session: SessionId(1), sequence: 1 };
        let locks =
            Locks { tokens: locked.map(token).to_vec(), unanswered: Vec::new(), ..locks(owner) };
        let (locks, protocol) = (Some(locks), CommitProtocol::default());
        match operations(cluster.start(Call::Commit { commit, locks, protocol })).remove(0) {
            (_, Operation::CommitDistributed { range, .. }) => range.0,
            other => panic!("{other:?}"),
        }
    };
    let both = Commit::new().put(KEY, "value").put(OTHER_KEY, "value");
    assert_eq!(coordinator([1, 2], both.clone()), 2);
    assert_eq!(coordinator([2, 1], both), 1);
    assert_eq!(coordinator([1, 2], Commit::new().put(KEY, "value")), 1);
}

#[test]
fn parts_with_locks_go_directly_to_their_participants() {
    let mut cluster = Cluster::new(Mode::Raft);
    let token = |range| LockToken { range: RangeId(range), term: 1, number: 1 };
    let owner = TxnId { session: SessionId(1), sequence: 1 };
    let mut commit = |exclusive| {
        let commit = Commit::new().put(KEY, "value").put(OTHER_KEY, "value");
        let tokens = [1, 2].map(token).to_vec();
        let locks = Some(Locks { tokens, exclusive, unanswered: Vec::new(), ..locks(owner) });
        cluster.start(Call::Commit { commit, locks, protocol: CommitProtocol::default() })
    };
    let both = operations(commit(true));
    let [(at, Operation::CommitDistributed { range, request, participants, .. }), (to, part)] =
        &both[..]
    else {
        panic!("{both:?}")
    };
    assert!(participants[0].is_sent && to != at);
    let expected = Operation::Prepare {
        coordinator: *range,
        txn: request.txn,
        expires_ts: request.expires_ts,
        part: participants[0].clone(),
    };
    assert_eq!(*part, expected);
    // The coordinator must have its locks before the others take theirs.
    assert_eq!(operations(commit(false)).len(), 1);
}

/// Returns the operations that are sent, and to which shards.
fn operations(effects: Vec<RouterEffect>) -> Vec<(PeerAddress, Operation)> {
    let sent = effects.into_iter().map(|effect| match effect {
        RouterEffect::Send { to, request } => (to, request.operation),
        other => panic!("{other:?}"),
    });
    sent.collect()
}

#[test]
fn rollback_ends_the_reads_that_take_locks() {
    let owner = |sequence| TxnId { session: SessionId(1), sequence };
    let locks = |sequence| locks(owner(sequence));
    let read = |sequence| Call::Get { key: KEY.into(), mode: ReadMode::Locked(locks(sequence)) };
    let mut cluster = Cluster::with_window(Mode::Raft, 2);
    assert_eq!(ids(&cluster.start(read(1))).0, [1]);
    assert_eq!(ids(&cluster.start(read(2))).0, [2]);
    assert!(cluster.start(read(1)).is_empty(), "it is held back");
    // Both end, and the other transaction goes on.
    assert_eq!(ids(&cluster.start(Call::Rollback(locks(1)))), (vec![4], vec![1, 3]));
    assert_eq!(ids(&cluster.answer(2, committed())).1, [2]);
    assert_eq!(ids(&cluster.answer(4, committed())).1, [4]);
    let effects = cluster.step(RouterInput::Disconnected(node(0)));
    assert!(effects.iter().all(is_refresh), "a read is sent again: {effects:?}");
    assert!(cluster.answer(1, committed()).is_empty());
}

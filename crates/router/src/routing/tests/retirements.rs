//! Calls whose ranges split and merge.

use palisade_map::{Parent, RangeMap};
use palisade_wire::{Expected, LockToken, RestoreMark};

use super::*;

/// The halves of range 1 after its first split.
const LOWER: RangeId = RangeId(3);
const UPPER: RangeId = RangeId(4);

/// Carries out the plan of a change.
fn carry_out(map: &mut RangeMap, change: Change) {
    let plan = map.layout().next_id();
    let succeed = Change::Succeed { plan, seal_index: 1, leader: NodeId(0) };
    for change in [change, Change::SealPlan(plan), succeed] {
        map.apply(&change).unwrap();
    }
}

impl Cluster {
    /// Returns the topology after a split at a key.
    fn after_split(&self, key: &[u8]) -> Topology {
        let mut later = self.router.topology().clone();
        let known = later.ranges.find(key);
        let (range, version, shards) = (known.range, known.version, [ShardId(0); 2]);
        let split = Change::Split { range, version, key: key.into(), shards, is_chosen: false };
        carry_out(&mut later.ranges, split);
        later
    }

    fn split(&mut self, key: &[u8]) -> Vec<RouterEffect> {
        self.step(RouterInput::Found(Box::new(self.after_split(key))))
    }

    /// Merges the first two ranges.
    fn merge(&mut self) -> Vec<RouterEffect> {
        let mut later = self.router.topology().clone();
        let ranges = [1, 2].map(|at| &later.ranges.ranges()[at]);
        let ranges = ranges.map(|it| Parent { range: it.range, version: it.version });
        carry_out(&mut later.ranges, Change::Merge { ranges, shard: ShardId(0) });
        self.step(RouterInput::Found(Box::new(later)))
    }

    /// Starts a call, and rejects its first try.
    fn rejected(&mut self, call: Call, rejection: Rejection) -> Request {
        let (_, request) = sent(self.start(call));
        assert!(self.reject(request.request_id, rejection).iter().all(is_refresh));
        request
    }
}

fn commit(commit: Commit, locks: Option<Locks>) -> Call {
    Call::Commit { commit, locks, protocol: CommitProtocol::default() }
}

fn locks_in(range: u32) -> Locks {
    let tokens = vec![LockToken { range: RangeId(range), term: 1, number: 1 }];
    Locks { tokens, unanswered: Vec::new(), ..locks(TxnId { session: SessionId(1), sequence: 1 }) }
}

/// Returns the name of a commit, and its parts by range.
fn parts(request: &Request) -> (TxnId, BTreeMap<RangeId, Commit>) {
    let (range, own, others) = match &request.operation {
        Operation::Commit { range, request, .. } => (range, request, &[][..]),
        Operation::CommitDistributed { range, request, participants, .. } => {
            (range, request, &participants[..])
        }
        other => panic!("{other:?}"),
    };
    let others = others.iter().map(|part| (part.range, part.commit.clone()));
    (own.txn, others.chain([(*range, own.commit.clone())]).collect())
}

fn ranges(effects: &[RouterEffect]) -> Vec<RangeId> {
    let range = |effect: &RouterEffect| match effect {
        RouterEffect::Send { request, .. } => request.operation.range().unwrap(),
        other => panic!("{other:?}"),
    };
    effects.iter().map(range).collect()
}

#[test]
fn rejecting_shard_is_asked_once_and_its_map_resends_the_calls() {
    for rejection in [Rejection::NotHere, Rejection::WrongRange] {
        let mut cluster = Cluster::new(Mode::Raft);
        let span = ScanSpan { backward: true, ..ScanSpan::over("a".."z") };
        let calls = [get(), Call::Scan { span, mode: ReadMode::Latest }, put(KEY)];
        let [sealed, first, second] = calls.map(|call| sent(cluster.start(call)).1.request_id);
        cluster.reject(sealed, Rejection::NotServing { hint: None });
        let asked = cluster.reject(first, rejection);
        let [RouterEffect::Send { to, request }] = &asked[..] else { panic!("{asked:?}") };
        assert!(is_refresh(&asked[0]) && *to == node(0));
        assert_eq!(cluster.reject(second, rejection), []);
        let later = Outcome::RangeMap(cluster.after_split(b"m").to_bytes());
        assert_eq!(ranges(&cluster.answer(request.request_id, later)), [LOWER, UPPER, LOWER]);
        cluster.now_us += 100_000;
        assert_eq!(cluster.step(RouterInput::Tick), [], "no retry is left");
    }
}

#[test]
fn windows_end_with_their_range_and_tries_in_flight_await_their_answers() {
    let mut cluster = Cluster::with_window(Mode::Raft, 2);
    let [served, refused] = [put(KEY), get()].map(|call| sent(cluster.start(call)).1.request_id);
    assert_eq!(cluster.start(put("x")), [], "it is held back");
    assert_eq!(ranges(&cluster.split(b"m")), [UPPER]);
    assert_eq!(result(cluster.answer(served, committed())), Ok(committed()));
    let hint = Rejection::NotServing { hint: Some(node(2)) };
    let (to, again) = sent(cluster.reject(refused, hint));
    assert_eq!((to, again.operation.range()), (node(0), Some(LOWER)));
    cluster.router.windows.retain(|range| {
        assert_ne!(range, RangeId(1));
        true
    });
}

#[test]
fn commit_that_has_not_run_is_renamed_and_cut_again() {
    let mut cluster = Cluster::new(Mode::Raft);
    let whole = Commit::new().delete_span("b".."y").put("x", "1").put("x", "2");
    let first = cluster.rejected(commit(whole.clone(), None), Rejection::NotHere);
    let (_, second) = sent(cluster.split(b"m"));
    let lower = Commit::new().delete_span("b".."m");
    let upper = Commit::new().delete_span("m".."y").put("x", "1").put("x", "2");
    assert_eq!(parts(&second).1, [(LOWER, lower), (UPPER, upper)].into());
    assert_ne!(parts(&second).0, parts(&first).0);
    cluster.reject(second.request_id, Rejection::NotHere);
    assert_eq!(parts(&sent(cluster.merge()).1).1, [(RangeId(5), whole)].into());
}

#[test]
fn commit_that_may_have_run_gets_its_outcome_from_a_child() {
    let finding = || {
        let mut cluster = Cluster::new(Mode::Raft);
        let (to, first) = sent(cluster.start(commit(Commit::new().delete_span("n".."p"), None)));
        let CommitRequest { txn, expires_ts, .. } = *commit_of(&first);
        assert_eq!(cluster.split(b"m"), []);
        cluster.step(RouterInput::Disconnected(to));
        cluster.step(RouterInput::Connected { at: to, round_trip_us: 0 });
        let find = |range| Operation::FindOutcome { range, txn, expires_ts };
        assert_eq!(sent(cluster.wait()).1.operation, find(UPPER));
        cluster.reject(first.request_id, Rejection::NotHere);
        assert_eq!(sent(cluster.merge()).1.operation, find(RangeId(5)));
        (cluster, first.request_id, txn)
    };
    for found in [committed(), Outcome::ConditionFailed { condition: 0, as_of_ts: Timestamp::ZERO }]
    {
        let (mut cluster, request_id, _) = finding();
        assert_eq!(result(cluster.answer(request_id, found.clone())), Ok(found));
    }
    let (mut cluster, request_id, _) = finding();
    let expired = result(cluster.reject(request_id, Rejection::Expired));
    assert!(expired.unwrap_err().is_outcome_unknown());
    assert!(finding().0.expire().unwrap_err().is_outcome_unknown());
    let (mut cluster, request_id, txn) = finding();
    assert_ne!(parts(&sent(cluster.reject(request_id, Rejection::Aborted)).1).0, txn);
}

#[test]
fn commit_keeps_its_retired_participant_until_the_coordinator_aborts_it() {
    let mut cluster = Cluster::new(Mode::Raft);
    let first = cluster.rejected(commit(Commit::new().delete_span(..), None), Rejection::Unknown);
    let key = if first.operation.range() == Some(RangeId(1)) { OTHER_KEY } else { b"m" };
    assert_eq!(sent(cluster.split(key)).1, first);
    assert_eq!(parts(&cluster.retried(first.request_id, Rejection::WrongRange).1), parts(&first));
    let (txn, cut) = parts(&sent(cluster.reject(first.request_id, Rejection::Aborted)).1);
    assert!(txn != parts(&first).0 && cut.len() == 3, "{cut:?}");
}

#[test]
fn later_commits_do_not_settle_an_inherited_outcome() {
    let mut cluster = Cluster::new(Mode::Raft);
    let (_, first) = sent(cluster.start(put(KEY)));
    cluster.split(b"m");
    let (_, second) = sent(cluster.start(put(KEY)));
    assert_eq!(commit_of(&second).settled_below, commit_of(&first).txn.sequence);
    cluster.answer(first.request_id, committed());
    let (_, third) = sent(cluster.start(put(KEY)));
    assert_eq!(commit_of(&third).settled_below, commit_of(&second).txn.sequence);
}

#[test]
fn conditional_commit_over_both_halves_is_cut_again() {
    let mut cluster = Cluster::new(Mode::Raft);
    let conditional = Commit::new().expect(KEY, Expected::Absent).put("x", "value");
    let first = cluster.rejected(commit(conditional, None), Rejection::Unknown);
    assert!(matches!(sent(cluster.split(b"m")).1.operation, Operation::FindOutcome { .. }));
    let (_, again) = sent(cluster.reject(first.request_id, Rejection::Aborted));
    let Operation::CommitDistributed { participants, .. } = again.operation else {
        panic!("{again:?}")
    };
    assert_eq!(participants[0].commit, Commit::new().expect(KEY, Expected::Absent));
}

#[test]
fn token_of_a_retired_range_aborts_its_transaction() {
    let mode = || ReadMode::Locked(locks_in(1));
    for call in [
        Call::Get { key: KEY.into(), mode: mode() },
        Call::Scan { span: ScanSpan::over("x"..), mode: mode() },
        commit(Commit::new(), Some(locks_in(1))),
        commit(Commit::new().put(KEY, "value"), Some(locks_in(1))),
        commit(Commit::new().put(OTHER_KEY, "value"), Some(locks_in(1))),
    ] {
        let mut cluster = Cluster::new(Mode::Raft);
        cluster.rejected(call.clone(), Rejection::NotHere);
        assert_eq!(result(cluster.split(b"m")), Err(RouterError::Aborted), "{call:?}");
        assert_eq!(result(cluster.start(call)), Err(RouterError::Aborted));
    }
}

#[test]
fn transaction_that_may_have_committed_is_not_aborted_by_its_token() {
    let mut cluster = Cluster::new(Mode::Raft);
    let call = commit(Commit::new().put(KEY, "value"), Some(locks_in(1)));
    let first = cluster.rejected(call, Rejection::Unknown);
    assert_eq!(ranges(&cluster.split(b"m")), [LOWER]);
    assert_eq!(result(cluster.answer(first.request_id, committed())), Ok(committed()));
}

#[test]
fn locked_read_goes_on_with_live_tokens_and_is_released_when_it_aborts() {
    let mut cluster = Cluster::new(Mode::Raft);
    let read = Call::Get { key: KEY.into(), mode: ReadMode::Locked(locks_in(2)) };
    let first = cluster.rejected(read, Rejection::NotHere);
    assert_eq!(ranges(&cluster.split(b"m")), [LOWER]);
    cluster.reject(first.request_id, Rejection::Unknown);
    cluster.split(OTHER_KEY);
    let mut effects = cluster.wait();
    assert_eq!(result(effects.split_off(1)), Err(RouterError::Aborted));
    assert!(matches!(sent(effects).1.operation, Operation::Rollback { range: LOWER, .. }));
}

#[test]
fn calls_that_name_a_retired_or_unknown_range_end() {
    let mut cluster = Cluster::new(Mode::Raft);
    cluster.split(b"m");
    for range in [1, 99].map(RangeId) {
        let locks = locks_in(range.0);
        assert_eq!(cluster.step(RouterInput::KeepLocks(vec![locks.claim_in(range)])), []);
        assert_eq!(result(cluster.start(Call::Rollback(locks))), Ok(Outcome::RolledBack));
        let marked = result(cluster.start(Call::MarkRestore { range, mark: RestoreMark::NONE }));
        assert_eq!(marked, Err(RouterError::Rejected(Rejection::WrongRange)));
        let transferred = result(cluster.start(Call::Transfer { range, to: node(1) }));
        assert!(matches!(transferred, Err(RouterError::CannotLead { .. })));
    }
    assert_eq!(cluster.router.next_due_us(), None);
}

#[test]
fn map_has_the_encoding_of_version_19_until_a_range_retires() {
    let cluster = Cluster::new(Mode::Raft);
    let mut map = cluster.router.topology().ranges.clone();
    let first = map.to_bytes();
    map.apply(&Change::SetAutomatic(true)).unwrap();
    assert_eq!(map.without_layout().unwrap().to_bytes(), first);
    for key in [b"m", OTHER_KEY] {
        assert_eq!(cluster.after_split(key).ranges.without_layout(), None);
    }
}

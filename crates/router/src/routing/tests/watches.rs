//! Calls that wait for changes.

use palisade_wire::{Basis, ClusterVersion, LeaseStep, MAX_HOLD_US, Page, SessionId, TxnId};

use super::*;

fn ts(us: u64) -> Timestamp {
    Timestamp::from_physical_us(us)
}

/// Returns a client of a cluster of version 20, whose windows hold one request.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_window(Mode::Raft, 1);
    cluster.router.version.report(ClusterVersion::NEWEST);
    cluster
}

fn wait(span: ScanSpan, after_us: u64) -> Call {
    let span = ScanSpan { after_ts: Some(ts(after_us)), ..span };
    Call::AwaitChanges { span, max_hold_us: MAX_HOLD_US }
}

fn wait_for_key(after_us: u64) -> Call {
    wait(ScanSpan::over(KEY..=KEY), after_us)
}

fn page(at_us: u64, page: Page) -> Outcome {
    Outcome::Page { basis: Basis::AsOf(ts(at_us)), page: Box::new(page) }
}

fn changed(at_us: u64) -> Outcome {
    page(at_us, Page { deletes: vec![(KEY.into(), ts(at_us))], ..Page::without_changes(ts(at_us)) })
}

#[test]
fn calls_for_the_same_changes_share_a_request_that_takes_no_place_in_a_window() {
    let mut cluster = cluster();
    let (_, first) = sent(cluster.start(wait_for_key(10)));
    assert_eq!(cluster.start(wait_for_key(10)), []);
    sent(cluster.start(wait_for_key(11)));
    let (leader, _) = sent(cluster.start(get()));
    assert_eq!(cluster.router.routes.links.in_flight(leader), 1);
    let done = |id| RouterEffect::Complete { id: CallId(id), result: Ok(changed(20)) };
    assert_eq!(cluster.answer(first.request_id, changed(20)), [done(1), done(2)]);
}

#[test]
fn wait_for_the_recall_of_a_lease_is_no_load() {
    let (mut cluster, holder) = (cluster(), TxnId { session: SessionId(1), sequence: 1 });
    let mode = ReadMode::RecallableLease { holder, step: LeaseStep::AwaitRecall };
    let (_, wait) = sent(cluster.start(Call::Get { key: KEY.into(), mode }));
    let (leader, _) = sent(cluster.start(get()));
    assert_eq!(cluster.router.routes.links.in_flight(leader), 1);
    assert_eq!(result(cluster.answer(wait.request_id, Outcome::Kept)), Ok(Outcome::Kept));
}

#[test]
fn requests_of_quiet_ranges_serve_the_next_call() {
    let mut cluster = cluster();
    let all = |after_us| wait(ScanSpan::over(..), after_us);
    let first: Vec<_> = cluster.start(all(10)).into_iter().map(|it| sent(vec![it]).1).collect();
    assert_eq!(first.len(), 2);
    let signal = |at_us| Ok(page(at_us, Page::without_changes(Timestamp::ZERO)));
    assert_eq!(result(cluster.answer(first[0].request_id, changed(20))), signal(20));
    assert_eq!(sent(cluster.start(all(20))).1.operation.range(), first[0].operation.range());

    // The hold of the first call ends, which is no reason for a round.
    let quiet = page(30, Page::without_changes(ts(30)));
    let (_, again) = sent(cluster.answer(first[1].request_id, quiet));
    let Operation::Scan { scan, .. } = &again.operation else { panic!("{again:?}") };
    assert_eq!((Some(scan.range), scan.after_ts), (first[1].operation.range(), Some(ts(20))));
    assert_eq!(result(cluster.answer(again.request_id, changed(40))), signal(40));
}

#[test]
fn watch_polls_if_the_cluster_may_be_old_or_a_shard_has_no_room() {
    let effects = Cluster::new(Mode::Raft).start(wait_for_key(10));
    let polls = RouterEffect::Complete { id: CallId(1), result: Ok(Outcome::Kept) };
    assert_eq!(effects.last(), Some(&polls));
    for rejection in [Rejection::Overloaded, Rejection::Collected] {
        let mut cluster = cluster();
        let (_, request) = sent(cluster.start(wait_for_key(10)));
        assert_eq!(result(cluster.reject(request.request_id, rejection)), Ok(Outcome::Kept));
    }
}

#[test]
fn wait_without_a_leader_ends_after_the_timeout() {
    let mut cluster = cluster();
    let (id, call, timeout_us) = (CallId(1), wait_for_key(10), SECOND_US);
    let deadline_us = timeout_us + MAX_HOLD_US;
    let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
    let (_, request) = sent(cluster.step(start));
    cluster.reject(request.request_id, Rejection::NotServing { hint: None });
    cluster.now_us = 2 * timeout_us;
    let effects = cluster.step(RouterInput::Tick);
    let is_late = |effect: &RouterEffect| {
        matches!(effect, RouterEffect::Complete { result: Err(RouterError::Deadline { .. }), .. })
    };
    assert!(effects.iter().any(is_late), "{effects:?}");
}

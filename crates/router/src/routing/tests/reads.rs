//! Tests of reads that several replicas may serve.

use super::*;

#[test]
fn read_of_collected_versions_tries_each_replica_once() {
    let mut cluster = Cluster::new(Mode::Raft);
    let kind = ReadKind::AsOf(Timestamp::ZERO);
    let mode = ReadMode::AtTimestamp { kind, anywhere: true };
    let (first, request) = sent(cluster.start(Call::Get { key: KEY.into(), mode }));
    let mut tried = BTreeSet::from([first]);
    for _ in 0..2 {
        tried.insert(sent(cluster.reject(request.request_id, Rejection::Collected)).0);
    }
    assert_eq!(tried.len(), 3);
    let refused = result(cluster.reject(request.request_id, Rejection::Collected));
    assert_eq!(refused, Err(RouterError::Rejected(Rejection::Collected)));
}

#[test]
fn timestamp_read_rejection_retries_at_sequencer() {
    let mut cluster = Cluster::new(Mode::Raft);
    let kind = ReadKind::AsOf(Timestamp::ZERO);
    for _ in 0..8 {
        let mode = ReadMode::AtTimestamp { kind, anywhere: true };
        let (_, request) = sent(cluster.start(Call::Get { key: KEY.into(), mode }));
        assert_eq!(cluster.retried(request.request_id, Rejection::Locked).0, node(0));
    }
}

#[test]
fn members_of_a_chain_share_single_key_reads() {
    let mut cluster = Cluster::new(Mode::Chain);
    assert_eq!(sent(cluster.start(get())).0, node(0));
    cluster.step(RouterInput::Disconnected(node(1)));
    let read = Call::Get { key: KEY.into(), mode: ReadMode::LatestOfKey { anywhere: true } };
    let mut sent_to = BTreeMap::<_, usize>::new();
    for _ in 0..192 {
        *sent_to.entry(sent(cluster.start(read.clone())).0).or_default() += 1;
    }
    assert_eq!(sent_to, [(node(0), 96), (node(2), 96)].into());
}

#[test]
fn refused_read_of_a_chain_goes_to_the_head() {
    let mut cluster = Cluster::new(Mode::Chain);
    let read = Call::Get { key: KEY.into(), mode: ReadMode::LatestOfKey { anywhere: true } };
    for _ in 0..16 {
        let (_, request) = sent(cluster.start(read.clone()));
        let refused = Rejection::NotServing { hint: None };
        let (to, request) = sent(cluster.reject(request.request_id, refused));
        assert_eq!(to, node(0));
        cluster.answer(request.request_id, committed());
    }
}

#[test]
fn reads_leave_a_member_that_has_refused_one_and_holds_others() {
    let mut cluster = Cluster::new(Mode::Chain);
    let read = Call::Get { key: KEY.into(), mode: ReadMode::LatestOfKey { anywhere: true } };
    let (stale, request) = sent(cluster.start(read.clone()));
    assert_eq!(sent(cluster.start(read.clone())).0, stale);
    cluster.reject(request.request_id, Rejection::NotServing { hint: None });
    assert_ne!(sent(cluster.start(read)).0, stale);
}

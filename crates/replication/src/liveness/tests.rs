//! Unit tests of the views that shards have of each other.

use std::ops::Range;

use palisade_wire::{NodeId, NodeProblem, RangeId, ShardId};

use super::{revocations::MAX_REVOCATIONS, *};

fn at(node: u16) -> PeerAddress {
    PeerAddress { node: NodeId(node), shard: ShardId(0) }
}

fn pair() -> (Peers, Peers) {
    let timing = PeerTiming::default();
    (Peers::new(timing, 1, [at(1)], 0), Peers::new(timing, 1, [at(0)], 0))
}

/// Sends one heartbeat each way. Returns the revocations that `b` and `a` received.
fn exchange(a: &mut Peers, b: &mut Peers, now_us: u64) -> (Vec<Revocation>, Vec<Revocation>) {
    let mut revoked = (Vec::new(), Vec::new());
    a.tick(now_us);
    for (_, heartbeat) in a.heartbeats(now_us) {
        b.observe(at(0), a.session()).expect("sessions rise");
        revoked.0.extend(b.receive(at(0), &heartbeat, now_us));
    }
    b.tick(now_us);
    for (_, heartbeat) in b.heartbeats(now_us) {
        a.observe(at(1), b.session()).expect("sessions rise");
        revoked.1.extend(a.receive(at(1), &heartbeat, now_us));
    }
    revoked
}

fn revocation(term: u64) -> Revocation {
    Revocation { range: RangeId(1), term, what: Revoked::Leadership }
}

/// Returns when heartbeat `number` is due.
fn beat(number: u64) -> u64 {
    number * PeerTiming::default().heartbeat_us
}

#[test]
fn lease_starts_at_heartbeat_send_and_ends_before_promise() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, 1_000_000);
    let PeerTiming { lease_us, promise_us, .. } = PeerTiming::default();
    assert_eq!(a.supported_until_us(at(1), 1), 1_000_000 + lease_us);
    assert_eq!(b.promised_until_us(at(0), 1), 1_000_000 + promise_us);
    assert!(lease_us < promise_us);
    // Other sessions give no support and no promise.
    assert_eq!(a.supported_until_us(at(1), 2), 0);
    assert_eq!(b.promised_until_us(at(0), 2), 0);
}

#[test]
fn lease_renewal_waits_for_all_revocations() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, beat(100));
    let all: Vec<_> = (0..3 * MAX_REVOCATIONS as u64 - 1).map(revocation).collect();
    all.iter().for_each(|revocation| b.revoke(at(0), *revocation));
    let until_us = a.supported_until_us(at(1), 1);
    let mut arrived = Vec::new();
    for round in 101..104 {
        assert_eq!(a.supported_until_us(at(1), 1), until_us);
        arrived.extend(exchange(&mut a, &mut b, beat(round)).1);
    }
    assert!(arrived == all, "{} of {} arrived", arrived.len(), all.len());
    assert!(a.supported_until_us(at(1), 1) > until_us);
}

#[test]
fn connection_is_broken_while_heartbeats_do_not_reach_peer() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, 1_000_000);
    exchange(&mut a, &mut b, 1_000_000 + beat(1));
    assert_eq!(a.broken_connections(1_000_000 + beat(1)), []);
    let mut broken = Vec::new();
    for tick in 0..1_450 {
        let now_us = 1_100_000 + tick * 10_000;
        a.tick(now_us);
        broken.extend(a.broken_connections(now_us).into_iter().map(|peer| (peer, now_us)));
    }
    assert_eq!(broken.len(), 3, "{broken:?}");
    let pauses: Vec<_> = broken.windows(2).map(|pair| pair[1].1 - pair[0].1).collect();
    assert_eq!(pauses, [2 * BROKEN_AFTER_US, 4 * BROKEN_AFTER_US]);
    exchange(&mut a, &mut b, 20_000_000);
    exchange(&mut a, &mut b, 20_000_000 + beat(1));
    assert_eq!(a.broken_connections(21_000_000), []);
}

/// One broken link does not make a node silent.
#[test]
fn node_is_silent_if_most_peers_do_not_hear_it() {
    let mut peers = Peers::new(PeerTiming::default(), 1, (1..4).map(at), 0);
    let mut is_silent = |heard: [bool; 2], unheard: &[u16]| {
        for node in [1, 2].into_iter().filter(|node| heard[*node as usize - 1]) {
            peers.observe(at(node), 1).unwrap();
            let unheard = unheard.iter().copied().map(NodeId).collect();
            let own = Heartbeat { sent_us: 1, unheard, ..Heartbeat::default() };
            let heartbeat = Peer::default().heartbeat(own);
            peers.receive(at(node), &heartbeat, 1_000_000);
        }
        peers.tick(1_000_000);
        peers.silent_nodes().contains(&NodeId(3))
    };
    assert!(is_silent([false, false], &[]), "no other can tell");
    assert!(!is_silent([true, false], &[]));
    assert!(!is_silent([true, true], &[]));
    assert!(is_silent([true, true], &[3]));
}

/// Runs three shards for two seconds. From the first on, the syncs of the given ones take 20 ms
/// instead of 0.3 ms. Returns which disks count as slow.
fn slow_disks(slowed: [bool; 3]) -> [bool; 3] {
    slow_disks_with(slowed, 20_000, |_| {})
}

/// The same with syncs of `slow_us`, and a call before each tick of a shard.
fn slow_disks_with(slowed: [bool; 3], slow_us: u64, each: impl Fn(&mut Peers)) -> [bool; 3] {
    let others = |own: u16| (0..3).filter(move |node| *node != own).map(at);
    let mut all = [0, 1, 2].map(|own| Peers::new(PeerTiming::default(), 1, others(own), 0));
    let mut was_slow = [false; 3];
    for now_us in (1_000_000..3_000_000).step_by(20_000) {
        for (own, slowed) in slowed.iter().enumerate() {
            let took_us = if *slowed && now_us > 2_000_000 { slow_us } else { 300 };
            all[own].record_sync(took_us, now_us);
            each(&mut all[own]);
            all[own].watch_speed(None, now_us);
            all[own].tick(now_us);
            was_slow[own] |= all[own].slowness() == Some(NodeProblem::SlowDisk);
            for (to, heartbeat) in all[own].heartbeats(now_us) {
                let peer = &mut all[usize::from(to.node.0)];
                peer.observe(at(own as u16), 1).expect("sessions rise");
                peer.receive(at(own as u16), &heartbeat, now_us);
            }
        }
    }
    was_slow
}

#[test]
fn throttled_shard_takes_only_very_long_syncs_for_a_slow_disk() {
    let slowed = [true, false, false];
    let throttled_at = |us| move |peers: &mut Peers| peers.record_throttling(us);
    assert_eq!(slow_disks_with(slowed, 90_000, throttled_at(2_000_000)), [false; 3]);
    assert_eq!(slow_disks_with(slowed, 200_000, throttled_at(2_000_000)), slowed);
    assert_eq!(slow_disks_with(slowed, 90_000, throttled_at(0)), slowed, "that has ended");
}

#[test]
fn disk_is_slow_only_if_those_of_its_peers_are_not() {
    assert_eq!(slow_disks([true, false, false]), [true, false, false]);
    assert_eq!(slow_disks([true; 3]), [false; 3], "the disks share a busy device");
}

#[test]
fn suspicion_is_reported_once_and_ends_on_heartbeat() {
    let (mut a, mut b) = pair();
    let mut now_us = 1_000_000;
    for _ in 0..50 {
        exchange(&mut a, &mut b, now_us);
        now_us += beat(1);
    }
    assert!(a.is_heard(at(1)) && a.hears(at(1)));
    let mut changes = 0;
    for _ in 0..100 {
        now_us += 10_000;
        changes += usize::from(a.tick(now_us).any);
    }
    assert_eq!(changes, 1);
    assert!(!a.is_heard(at(1)) && !a.hears(at(1)));
    exchange(&mut a, &mut b, now_us + beat(1));
    exchange(&mut a, &mut b, now_us + beat(2));
    assert!(a.is_heard(at(1)) && a.hears(at(1)));
}

#[test]
fn suspicion_timeout_adapts_within_bounds() {
    let timing = PeerTiming::default();
    let mut arrivals = Arrivals::default();
    assert_eq!(arrivals.suspect_us(&timing), timing.suspect_us.0);
    for at in 0..500 {
        arrivals.count(if at % 5 == 0 { 200_000 } else { 10_000 });
    }
    let suspect_us = arrivals.suspect_us(&timing);
    assert!(suspect_us > 2 * timing.suspect_us.0, "{suspect_us}");
    for _ in 0..500 {
        arrivals.count(u64::MAX);
    }
    assert_eq!(arrivals.suspect_us(&timing), timing.suspect_us.1);
}

#[test]
fn revocation_is_resent_until_confirmed_and_applied_once() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, beat(1));
    a.revoke(at(1), revocation(3));
    // The first heartbeat that carries it is lost.
    assert_eq!(a.heartbeats(beat(2))[0].1.revocations, [revocation(3)]);
    a.revoke(at(1), revocation(4));
    let (to_b, _) = exchange(&mut a, &mut b, beat(3));
    assert_eq!(to_b, [revocation(3), revocation(4)]);
    assert!(a.heartbeats(beat(4))[0].1.revocations.is_empty());
    a.revoke(at(1), revocation(5));
    let (to_b, _) = exchange(&mut a, &mut b, beat(5));
    assert_eq!(to_b, [revocation(5)]);
}

#[test]
fn revocation_survives_restart_of_receiver() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, beat(100));
    a.revoke(at(1), revocation(3));
    let mut b = Peers::new(PeerTiming::default(), 2, [at(0)], 0);
    let (first, _) = exchange(&mut a, &mut b, beat(101));
    assert!(first.is_empty(), "the heartbeat was meant for the session before");
    let (second, _) = exchange(&mut a, &mut b, beat(102));
    assert_eq!(second, [revocation(3)]);
    exchange(&mut a, &mut b, beat(103));
    assert!(a.heartbeats(beat(104))[0].1.revocations.is_empty());
}

#[test]
fn messages_of_earlier_session_are_dropped() {
    let (mut a, _) = pair();
    assert_eq!(a.observe(at(1), 3), Some(true));
    assert_eq!(a.observe(at(1), 3), Some(false));
    assert_eq!(a.observe(at(1), 2), None);
    assert_eq!(a.observe(at(9), 1), None);
}

#[test]
fn lease_ignores_echo_of_heartbeat_not_yet_sent() {
    let (mut a, mut b) = pair();
    exchange(&mut a, &mut b, 1_000_000);
    let until_us = a.supported_until_us(at(1), 1);
    let heartbeat = Heartbeat {
        sent_us: 1_000_001,
        promise_us: PeerTiming::default().promise_us,
        to_session: 1,
        echo_us: 9_000_000,
        ..Heartbeat::default()
    };
    a.receive(at(1), &heartbeat, 1_000_001);
    assert_eq!(a.supported_until_us(at(1), 1), until_us);
}

/// Runs three shards for six seconds, whose heartbeats take `delay_us(node, time)` longer on their
/// way to and from a node. Node 0 stands still in the span `paused_us`. Returns which networks
/// count as slow at any time.
fn slow_networks(delay_us: fn(u16, u64) -> u64, paused_us: Range<u64>) -> [bool; 3] {
    let others = |own: u16| (0..3).filter(move |node| *node != own).map(at);
    let mut all = [0, 1, 2].map(|own| Peers::new(PeerTiming::default(), 1, others(own), 0));
    let mut was_slow = [false; 3];
    let mut sent = Vec::new();
    for now_us in (1_000_000..7_000_000).step_by(200) {
        let is_paused = |node: u16| node == 0 && paused_us.contains(&now_us);
        let arrives = |(due_us, _, to, _): &mut (u64, u16, u16, Heartbeat)| {
            *due_us <= now_us && !is_paused(*to)
        };
        for (_, from, to, heartbeat) in sent.extract_if(.., arrives) {
            let peers = &mut all[usize::from(to)];
            peers.observe(at(from), 1).expect("sessions rise");
            peers.receive(at(from), &heartbeat, now_us);
        }
        for own in (0..3).filter(|own| now_us % 10_000 == 0 && !is_paused(*own)) {
            let peers = &mut all[usize::from(own)];
            peers.watch_speed(None, now_us);
            peers.tick(now_us);
            was_slow[usize::from(own)] |= peers.slowness() == Some(NodeProblem::SlowNetwork);
            for (to, heartbeat) in peers.heartbeats(now_us) {
                let way_us = 100 + delay_us(own, now_us) + delay_us(to.node.0, now_us);
                sent.push((now_us + way_us, own, to.node.0, heartbeat));
            }
        }
    }
    was_slow
}

/// Returns 6 ms after the first three seconds.
fn later(now_us: u64) -> u64 {
    if now_us > 4_000_000 { 6_000 } else { 0 }
}

#[test]
fn network_is_slow_if_only_it_became_slower() {
    let of_one = slow_networks(|node, now_us| u64::from(node == 1) * later(now_us), 0..0);
    assert_eq!(of_one, [false, true, false]);
    assert_eq!(slow_networks(|_, now_us| later(now_us), 0..0), [false; 3], "all are slower");
    let is_far = slow_networks(|node, _| u64::from(node == 1) * 8_000, 0..0);
    assert_eq!(is_far, [false; 3], "it has always been far from the others");
}

/// After a pause, all heartbeats that have waited arrive at once.
#[test]
fn network_is_not_slow_after_a_pause_of_the_process() {
    for pause_us in (100_000..3_000_000).step_by(50_000) {
        let slow = slow_networks(|_, _| 0, 4_000_000..4_000_000 + pause_us);
        assert_eq!(slow, [false; 3], "after {pause_us} us");
    }
}

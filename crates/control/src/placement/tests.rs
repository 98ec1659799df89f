use bytes::Bytes;
use palisade_map::{
    Bootstrap, Change, Goal, InvalidChange, InvalidGoal, InvalidReplicas, Parent, RangeMap,
    ReplicaCount, ReplicaSetting, ReplicaSettings, Shape,
    testing::{complete, map_of, placement},
};
use palisade_wire::{Mode, NodeId, RangeId, ShardId, Span};

use crate::Balance;

fn count(count: u8) -> ReplicaCount {
    count.try_into().unwrap()
}

fn span(begin: &[u8], end: &[u8], replicas: Option<u8>) -> ReplicaSetting {
    let [begin, end] = [begin, end].map(Bytes::copy_from_slice);
    ReplicaSetting::of_span(&Span { begin, end: Some(end) }, replicas.map(count))
}

fn reach(map: &mut RangeMap, goal: &Goal) {
    while let Some(step) = goal.next_step(map).unwrap() {
        let change = step.change.unwrap();
        map.apply(&change).unwrap();
        if !matches!(change, Change::SetReplicas(_)) {
            complete(map, &change);
        }
    }
}

fn set(map: &mut RangeMap, replicas: u8) {
    reach(map, &Goal::Replicas(ReplicaSetting::Cluster(count(replicas))));
}

fn sizes(map: &RangeMap) -> Vec<usize> {
    map.ranges().iter().map(|known| known.members.len()).collect()
}

/// Carries out all moves, without rebuilds. Returns the numbers of replicas.
fn settle(map: &mut RangeMap, silent: &[u16], unfit: &[u16]) -> Vec<usize> {
    settle_with(map, silent, unfit, u64::MAX)
}

/// Carries out all moves that follow the loss of some nodes.
fn lose(map: &mut RangeMap, lost: &[u16]) -> Vec<usize> {
    settle_with(map, lost, &[], 1_000_000)
}

/// Runs a new leader of range 0 for ten seconds.
fn settle_with(map: &mut RangeMap, silent: &[u16], unfit: &[u16], patience_us: u64) -> Vec<usize> {
    let mut balance = Balance::default();
    for now_us in (0..10).map(|second| second * 1_000_000) {
        let is_live = |node: NodeId| !silent.contains(&node.0);
        for (change, _) in balance.next_changes(map, is_live, patience_us, now_us) {
            map.apply(&change).unwrap();
            complete(map, &change);
        }
        for at in placement(unfit, &[]).replicas {
            balance.report_unfit(at, now_us);
        }
    }
    sizes(map)
}

fn nodes(map: &RangeMap) -> Vec<u16> {
    map.ranges()[1].members.iter().map(|at| at.node.0).collect()
}

/// Returns a cluster at rest, with a node for each letter, which names its zone.
fn cluster(zones: &str, mode: Mode, replicas: u8) -> RangeMap {
    let mut map = map_of(zones.len() as u16, mode);
    set(&mut map, replicas);
    settle(&mut map, &[], &[]);
    for (node, zone) in (0..).map(NodeId).zip(zones.chars()) {
        map.apply(&Change::SetZone { node, zone: zone.into() }).unwrap();
    }
    lose(&mut map, &[]);
    map
}

fn place(map: &mut RangeMap, key: &[u8], nodes: &[u16]) {
    let (known, placement) = (map.find(key), placement(nodes, &[]));
    let change = Change::Place { range: known.range, version: known.version, placement };
    map.apply(&change).unwrap();
    complete(map, &change);
}

#[test]
fn spans_agree_with_a_setting_for_each_key() {
    let choices = [None, Some(1), Some(5)];
    let bounds = (1..5u8).flat_map(|begin| (1..5u8).map(move |end| (begin, end)));
    let all: Vec<_> = bounds.flat_map(|keys| choices.map(|it| (keys, it))).collect();
    for pair in all.iter().flat_map(|first| all.iter().map(move |second| [*first, *second])) {
        let (mut settings, mut model) = (ReplicaSettings::default(), [None; 6]);
        for ((begin, end), replicas) in pair {
            settings.set(&span(&[begin], &[end], replicas));
            (begin..end).for_each(|key| model[usize::from(key)] = replicas);
        }
        for (key, both) in (1..).zip(model.windows(2)) {
            assert_eq!(settings.highest(&[key], Some(&[key + 1])), both[1].map(count));
            assert_eq!(settings.changes_at(&[key]), both[0] != both[1], "{pair:?}");
        }
    }
}

#[test]
fn first_map_has_the_configured_replicas() {
    let shape = |nodes, replicas: Option<u8>| {
        let nodes = (0..nodes).map(NodeId).collect();
        let bootstrap = Bootstrap { nodes, shards: 1, ranges_per_mode: 1, only: None };
        Shape { replicas: replicas.map(count), ..Shape::new(bootstrap) }
    };
    for (nodes, replicas, control) in [(1, 1, 1), (4, 1, 3), (5, 3, 5), (7, 5, 5), (7, 7, 7)] {
        let (new, old) = (shape(nodes, Some(replicas)), shape(nodes, None));
        assert_eq!(sizes(&new.range_map()), [control, replicas.into(), replicas.into()]);
        assert_eq!(Shape::from_bytes(&new.to_bytes()).as_ref(), Ok(&new));
        assert_ne!(new.checksum(), old.checksum());
        assert_eq!(new.check_unchanged(&old).unwrap_err().setting, "replicas");
        assert_eq!(old.range_map(), old.bootstrap.range_map());
    }
}

#[test]
fn range_0_grows_only_with_a_setting_and_keeps_three() {
    let mut map = map_of(7, Mode::Raft);
    assert_eq!(settle(&mut map, &[], &[]), [3, 3]);
    for (replicas, control) in [(3, 5), (7, 7), (1, 5), (5, 5)] {
        set(&mut map, replicas);
        assert_eq!(settle(&mut map, &[], &[]), [control, replicas.into()]);
    }
    for (node, left) in (0..).zip([[5, 5], [5, 5], [3, 4], [3, 3], [3, 3]]) {
        map.apply(&Change::Drain { node: NodeId(node), is_drained: true }).unwrap();
        assert_eq!(settle(&mut map, &[], &[]), left);
    }
    let goal = Goal::Replicas(ReplicaSetting::Cluster(count(7)));
    assert_eq!(goal.next_step(&map), Err(InvalidReplicas::FewNodes(count(7), 2).into()));
}

#[test]
fn lost_replicas_without_a_replacement_are_given_up_down_to_three() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut map = cluster("aaaaaaa", mode, 7);
        assert_eq!(settle(&mut map, &[0, 1], &[]), [7, 7]);
        for (last, left) in (0..).zip([[5, 6], [5, 5], [3, 4], [3, 3], [3, 3]]) {
            let lost: Vec<_> = (0..=last).collect();
            assert_eq!(lose(&mut map, &lost), left);
            assert!(map.ranges().iter().all(|known| known.can_move(|node| node.0 > last)));
            let version = map.version();
            lose(&mut map, &lost);
            assert_eq!(map.version(), version, "a new leader resizes a range");
        }
        assert_eq!(lose(&mut map, &[]), [7, 7]);
    }
}

#[test]
fn learner_replaces_a_lost_voter_if_no_node_is_free() {
    let mut map = cluster("aaaaaa", Mode::Raft, 5);
    let (known, placed) = (&map.ranges()[1], placement(&[0, 1, 2, 3, 4], &[5]));
    let change = Change::Place { range: known.range, version: known.version, placement: placed };
    map.apply(&change).unwrap();
    complete(&mut map, &change);
    lose(&mut map, &[0, 1]);
    assert_eq!(map.ranges()[1].placement, placement(&[2, 3, 4, 5], &[]));
}

#[test]
fn lost_replica_leaves_before_one_that_restarts() {
    let (mut map, mut balance) = (cluster("aaaaa", Mode::Raft, 5), Balance::default());
    balance.next_changes(&map, |node| node.0 > 0, 1, 0);
    for (change, _) in balance.next_changes(&map, |node| node.0 > 1, 1, 1_000_000) {
        map.apply(&change).unwrap();
    }
    assert_eq!(map.ranges()[1].placement, placement(&[1, 2, 3, 4], &[]));
}

#[test]
fn range_0_survives_the_loss_of_a_zone_if_three_replicas_would() {
    let cases = [
        ("aaabc", &[][..], 3),
        ("aaaaabc", &[], 3),
        ("aabbc", &[], 5),
        ("aaabcd", &[], 5),
        ("aabbc", &[0], 3),
        ("aaabbc", &[3], 3),
    ];
    for (zones, lost, voters) in cases {
        let mut map = cluster(zones, Mode::Raft, 3);
        assert_eq!(lose(&mut map, lost), [voters, 3], "{zones}");
        for zone in zones.bytes() {
            let is_live =
                |NodeId(node)| zones.as_bytes()[usize::from(node)] != zone && !lost.contains(&node);
            assert!(map.ranges()[0].can_move(is_live), "{zones}: {map:?}");
        }
    }
    assert_eq!(sizes(&cluster("aaabb", Mode::Raft, 3)), [5, 3]);
    assert_eq!(sizes(&cluster("aaabc", Mode::Raft, 5)), [5, 5]);
}

#[test]
fn setting_of_a_span_leaves_other_keys_as_they_are() {
    for nodes in [&[0][..], &[0, 1, 2, 3, 4]] {
        let mut map = map_of(5, Mode::Raft);
        place(&mut map, b"a", nodes);
        reach(&mut map, &Goal::Replicas(span(b"b", b"d", Some(3))));
        assert_eq!(settle(&mut map, &[], &[]), [5, nodes.len(), 3, nodes.len()]);
        let reset = Goal::Replicas(span(b"b", b"c", None)).next_step(&map).unwrap().unwrap();
        assert_eq!(map.apply(&reset.change.unwrap()), Err(InvalidChange::NoClusterReplicas));
    }
}

#[test]
fn shrinking_keeps_a_replica_in_each_zone() {
    for zones in ["aaabc", "bcaaa", "abaca"] {
        let mut map = cluster(zones, Mode::Chain, 5);
        set(&mut map, 3);
        settle(&mut map, &[], &[]);
        let mut kept: Vec<_> =
            nodes(&map).iter().map(|it| zones.as_bytes()[*it as usize]).collect();
        kept.sort_unstable();
        assert_eq!(kept, b"abc");
    }
}

#[test]
fn last_copy_is_not_on_an_unfit_shard() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut map = cluster("aaa", mode, 3);
        set(&mut map, 1);
        assert_eq!(settle(&mut map, &[2], &[0, 1]), [3, 3]);
        settle(&mut map, &[], &[0, 2]);
        assert_eq!(nodes(&map), [1]);
    }
}

#[test]
fn last_copy_is_live_and_complete() {
    // The chain moves away from node 2, which has its only live copy.
    for nodes in [&[0, 1][..], &[0, 1, 3]] {
        let mut map = cluster("aaaa", Mode::Chain, 3);
        place(&mut map, b"a", &[0, 1, 2]);
        let (known, wanted) = (&map.ranges()[1], placement(nodes, &[]));
        let (range, version) = (known.range, known.version);
        map.apply(&Change::Place { range, version, placement: wanted.clone() }).unwrap();
        set(&mut map, 1);
        settle(&mut map, &[0, 1], &[]);
        assert_eq!(map.ranges()[1].placement, wanted);
    }
}

#[test]
fn merge_waits_for_a_range_that_has_yet_to_grow() {
    let mut map = cluster("aaaaa", Mode::Raft, 5);
    reach(&mut map, &Goal::Split("b".into()));
    place(&mut map, b"a", &[0]);
    assert_eq!(Goal::Merge("b".into()).next_step(&map).unwrap().unwrap().change, None);
}

fn merge_of_the_first_two(map: &RangeMap) -> Change {
    let pair = [1, 2].map(|at| &map.ranges()[at]);
    let ranges = pair.map(|it| Parent { range: it.range, version: it.version });
    Change::Merge { ranges, shard: ShardId(0) }
}

#[test]
fn no_merge_crosses_the_bound_of_a_span() {
    let (mut map, five) = (map_of(5, Mode::Raft), span(b"b", b"d", Some(5)));
    assert_eq!(map.apply(&Change::SetReplicas(five.clone())), Err(InvalidChange::NotNow));
    reach(&mut map, &Goal::Replicas(five.clone()));
    assert_eq!(map.apply(&merge_of_the_first_two(&map)), Err(InvalidChange::OtherReplicas));
    let refusal = Goal::Merge("b".into()).next_step(&map);
    assert!(matches!(refusal, Err(InvalidGoal::OtherReplicas(..))));
    reach(&mut map, &Goal::Split("c".into()));
    assert_eq!(settle(&mut map.clone(), &[], &[]), [5, 3, 5, 5, 3]);

    set(&mut map, 3);
    reach(&mut map, &Goal::Replicas(span(b"a", b"z", None)));
    assert_eq!(settle(&mut map, &[], &[]), [5, 3, 3, 3, 3]);
    map.apply(&merge_of_the_first_two(&map)).unwrap();
    assert_eq!(map.apply(&Change::SetReplicas(five)), Err(InvalidChange::NotNow));
}

#[test]
fn settings_survive_encoding_transfer_and_the_loss_of_their_splits() {
    for (replicas, of_whole_range) in [(5, 5), (1, 3)] {
        let first = map_of(5, Mode::Raft);
        let (mut map, mut other) = (first.clone(), first.clone());
        reach(&mut map, &Goal::Replicas(span(b"b", b"d", Some(replicas))));
        assert_eq!(RangeMap::from_bytes(&map.to_bytes()).as_ref(), Ok(&map));
        map.updates().iter().for_each(|update| other.install(update));
        assert_eq!(other, map);
        let mut recovered = map.rebuilt(first.ranges().into(), 99, RangeId(99), 99).unwrap();
        assert_eq!(settle(&mut recovered, &[], &[]), [5, of_whole_range]);
    }
}

#[test]
fn first_setting_waits_for_the_reports_of_unfit_shards() {
    let nodes = (0..3).map(NodeId).collect();
    let mut map = Bootstrap { nodes, shards: 1, ranges_per_mode: 1, only: None }.range_map();
    let mut balance = Balance::default();
    let mut shrinks_at = |map: &RangeMap, second: u64| {
        !balance.next_changes(map, |_| true, u64::MAX, second * 1_000_000).is_empty()
    };
    assert!(!shrinks_at(&map, 0));
    set(&mut map, 1);
    assert!(!shrinks_at(&map, 60) && shrinks_at(&map, 70));
}

//! The shape of a cluster, its range map, and the messages that change the map.

use std::net::{Ipv4Addr, Ipv6Addr};

use palisade_clock::Timestamp;
use palisade_control::{Decision, Finding, RangeReport, Reason, ShardReport};
use palisade_map::{
    Bootstrap, Change, MapUpdate, NodeAddress, NodeDescriptor, NodeLocation, Placement,
    RangeDescriptor, RangeMap, Topology, range_map_of_one_node,
};
use palisade_wire::{Generation, Mode, NodeId, Origin, RangeId};

use super::{CHANGED, PROBLEMS, assert_frozen, at};

pub(super) const RANGE: RangeId = RangeId(70_000);
pub(super) const NODE: NodeId = NodeId(300);

fn shapes() -> [Bootstrap; 3] {
    [None, Some(Mode::Raft), Some(Mode::Chain)].map(|only| Bootstrap {
        nodes: [7, 300, 1, 4].map(NodeId).into(),
        shards: 2,
        ranges_per_mode: 3,
        only,
    })
}

fn origin() -> Origin {
    Origin { index: 1 << 40, term: 9, founders: vec![at(2), at(1)] }
}

fn placement() -> Placement {
    Placement { replicas: vec![at(1), at(3)], learners: vec![at(4)] }
}

fn locations() -> [NodeLocation; 2] {
    let hosts = [Ipv4Addr::new(192, 0, 2, 1).into(), Ipv6Addr::LOCALHOST.into()];
    hosts.map(|host| NodeLocation { host, client_port: 7_000, peer_port: 7_100, size: None })
}

fn changes() -> Vec<Change> {
    let (range, node, epoch, version) = (RANGE, NODE, 1 << 48, 12);
    let [v4, v6] = locations();
    vec![
        Change::RemoveFromChain { range, epoch, node },
        Change::AppendToChain { range, epoch, replica: at(2) },
        Change::CompleteTail { range, epoch },
        Change::Place { range, version, placement: placement() },
        Change::SetMode { range, version, mode: Mode::Chain },
        Change::BeginGeneration { range, epoch, origin: origin() },
        Change::AddNode { node, location: v4 },
        Change::AddNode { node, location: v6 },
        Change::RemoveNode { node },
        Change::Drain { node, is_drained: true },
        Change::SetZone { node, zone: "east".to_owned() },
        Change::Settle { range, epoch },
    ]
}

#[test]
fn shape_keeps_its_bytes() {
    assert_frozen("shape", &shapes(), Bootstrap::to_bytes, Bootstrap::from_bytes);
}

/// No log holds the first map: each start computes it, and must find the rows where they are.
#[test]
fn first_range_map_keeps_its_ranges_and_its_bytes() {
    let mut maps: Vec<_> = shapes().iter().map(Bootstrap::range_map).collect();
    maps.push(range_map_of_one_node(NodeId(0), &[]));
    maps.push(range_map_of_one_node(NodeId(0), &["g".into(), "p".into()]));
    assert_frozen("range-map", &maps, RangeMap::to_bytes, RangeMap::from_bytes);
}

#[test]
fn updates_of_the_range_map_keep_their_bytes() {
    let range = RangeDescriptor {
        range: RANGE,
        mode: Mode::Chain,
        version: 12,
        epoch: 11,
        start: b"from".into(),
        end: Some(b"to".into()),
        members: vec![at(1), at(2)],
        placement: placement(),
        replaced: vec![at(2)],
        is_moving: false,
        is_tail_new: false,
        is_switching: false,
        origin: None,
    };
    let ranges = [
        RangeDescriptor { is_moving: true, mode: Mode::Raft, ..range.clone() },
        RangeDescriptor { is_tail_new: true, end: None, ..range.clone() },
        RangeDescriptor { is_switching: true, ..range.clone() },
        RangeDescriptor { epoch: (1 << 48) + 1, origin: Some(origin()), ..range },
    ];
    let node = NodeDescriptor {
        node: NODE,
        version: 12,
        is_drained: true,
        is_removed: false,
        zone: "east".to_owned(),
        location: Some(locations()[0].clone()),
        registrars: vec![NodeId(1), NodeId(2)],
    };
    let removed = NodeDescriptor { is_removed: true, location: None, ..node.clone() };
    let updates =
        [ranges.map(MapUpdate::Range).to_vec(), [node, removed].map(MapUpdate::Node).to_vec()];
    assert_frozen("updates", &updates, |it| MapUpdate::to_bytes(it), MapUpdate::from_bytes);
}

#[test]
fn changes_keep_their_bytes() {
    assert_frozen("change", &changes(), Change::to_bytes, Change::from_bytes);
}

#[test]
fn decisions_keep_their_bytes() {
    let reasons = [
        Reason::Requested,
        Reason::NodeLost(NODE),
        Reason::Drained(NODE),
        Reason::Unbalanced,
        Reason::SharedZone,
        Reason::StepDone,
        Reason::FewReplicas,
    ];
    let reasons = reasons.into_iter().chain(PROBLEMS.map(|it| Reason::MemberLost(NODE, it)));
    let decision = |(reason, change)| Decision { change, reason, proposed_us: 1 << 50 };
    let decisions: Vec<_> = reasons.zip(changes().into_iter().cycle()).map(decision).collect();
    assert_frozen("decision", &decisions, Decision::to_bytes, Decision::from_bytes);
}

#[test]
fn reports_for_repairs_keep_their_bytes() {
    let findings = [
        Finding::Missing(PROBLEMS.map(|problem| (at(2), problem)).into()),
        Finding::MayJoin,
        Finding::TailIsComplete,
        Finding::IsPlaced,
        Finding::IsSealed(origin()),
    ];
    let reports = findings.map(|finding| ShardReport {
        ranges: vec![RangeReport { range: RANGE, epoch: 11, finding }],
        lost: vec![NODE],
    });
    assert_frozen("report", &reports, ShardReport::to_bytes, ShardReport::from_bytes);
}

#[test]
fn topology_keeps_its_bytes() {
    let client: Vec<_> = locations().map(|it| it.host.with_port(it.client_port)).into();
    let topologies = [None, Some(Timestamp::from_bits(1 << 60))].map(|now_ts| Topology {
        cluster_id: 1 << 47,
        nodes: vec![NodeAddress { node: NODE, client: client.clone() }],
        ranges: range_map_of_one_node(NODE, &[]),
        now_ts,
    });
    assert_frozen("topology", &topologies, Topology::to_bytes, Topology::from_bytes);
}

#[test]
fn generations_and_timestamps_keep_their_bits() {
    let second = Generation::default().next().unwrap();
    assert_eq!((second.first_term(), second.first_epoch()), (1 << 48, (1 << 48) + 1), "{CHANGED}");
    assert_eq!(Generation::of((2 << 48) - 1), second, "{CHANGED}");
    assert_eq!(Generation::number_of((3 << 48) + 7), 7, "{CHANGED}");
    assert_eq!(Timestamp::from_physical_us(3).next().to_bits(), (3 << 12) + 1, "{CHANGED}");
}

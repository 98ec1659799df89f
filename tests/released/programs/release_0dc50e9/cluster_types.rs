//! The status and the range map, and the forms in which a program may have stored them.

use std::{collections::BTreeMap, fmt::Debug, net::SocketAddr};

use palisade::{
    Admission, BoundSource, Change, Commit, Compression, Mode, NodeAddress, NodeId, NodeProblem,
    NodeStatus, PeerAddress, RangeDescriptor, RangeId, RangeMap, RangeStatus, Role, ShardId,
    ShardStatus, StorageStatus, Timestamp, Topology,
};
use palisade_client::{Generation, NodeDescriptor, NodeLocation, Placement};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

fn at(node: u16) -> PeerAddress {
    fields! { PeerAddress { node: NodeId(node), shard: ShardId(0_u16) } }
}

/// Returns a value of a type that has private fields, or no public name.
fn parsed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Returns the JSON of a value, which reads back.
fn json_of<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> String {
    let json = serde_json::to_string(value).unwrap();
    assert_eq!(serde_json::from_str::<T>(&json).unwrap(), *value);
    json
}

fn hex_of(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the stored forms of a status with every field set, and of each variant.
pub(crate) fn status_forms() -> Vec<String> {
    let admissions = variants!(Admission: Joining, Admitted, Refused);
    let sources = variants!(BoundSource: Config, Kernel, ClockBound, Unknown);
    let modes = variants!(Mode: Raft, Chain);
    let roles = variants! {
        Role: Follower, Learner, Candidate, Leader, Head, Middle, Tail, Single, Removed,
    };
    let problems = variants! {
        NodeProblem: Silent, Stopping, Lagging, SlowDisk, SlowNetwork, HungDisk, DamagedTables,
        SlowLink,
    };
    assert!(problems.is_sorted());
    assert_eq!(problems.iter().filter(|problem| problem.is_slowness()).count(), 3);
    assert_eq!(modes.map(|mode| mode.other().to_string()), ["chain", "raft"]);

    let range = fields! { RangeStatus {
        range: RangeId(1_u32), mode: modes[1], role: roles[4], term: 2_u64, epoch: 3_u64,
        last_index: 5_u64, commit_index: 4_u64, ready: true,
    } };
    let mut storage = fields! { StorageStatus {
        data_bytes: 1_u64, tables: 2_u64, table_bytes: 3_u64, table_limit_bytes: 4_u64, runs: 5_u64,
        debt_bytes: 6_u64, flushed_bytes: 7_u64, table_written_bytes: 8_u64, table_reads: 9_u64,
        reads: 10_u64, cold_reads: 11_u64, memory_bytes: 12_u64, index_bytes: 13_u64,
        block_cache_bytes: 14_u64, block_cache_hits: 15_u64, memory_limit_bytes: 16_u64,
        turns: Default::default(), longest_turn_us: 18_u64, history_bytes: 19_u64,
        history_us: 20_u64, shortened_histories: 21_u64, scrubbed_tables: 22_u64,
        damaged_tables: 23_u64, damaged_ranges: vec![RangeId(2)], is_encrypted: true,
    } };
    storage.turns.record(700);
    assert_eq!((storage.turns.count(), storage.turns.quantile_us(500)), (1, Some(1_024)));
    assert_eq!((storage.write_amplification(), storage.hit_ratio()), (Some(8.0 / 7.0), Some(0.0)));
    let stages = ["queue", "lock_wait", "log_sync", "replicate", "read", "commit_wait"];
    let stages = stages.into_iter().map(|name| (name, json!(storage.turns))).collect();
    let decisions = json!([{ "proposed_us": 1, "change": "n1 is drained", "reason": "requested" }]);
    let peers = json!([{ "at": at(2), "silent_us": 1, "lag_entries": 2, "lag_bytes": 3 }]);
    let executor = json!({ "name": "ring", "reason": "it works", "kernel_entries": 1 });
    let shard = fields! { ShardStatus {
        at: at(1), admission: admissions[1], log_syncs: 3_u64, log_entries: 4_u64, log_bytes: 5_u64,
        log_left_bytes: 6_u64, state_bytes: 7_u64, storage: storage, compared_states: 9_u64,
        fastest_sync_us: 10_u64, fastest_round_trip_us: 11_u64, slow_links: vec![NodeId(2)],
        slowness: Some(problems[3]), requests: 14_u64,
        rejections: BTreeMap::from([(String::from("locked"), 1_u64)]), stages: parsed(stages),
        applied_entries: 17_u64, unapplied_entries: 18_u64, oldest_commit_us: 19_u64,
        transactions_committed: 20_u64, transactions_aborted: 21_u64, prepared_transactions: 22_u64,
        oldest_prepared_us: 23_u64, clock_bound_us: 24_u64, clock_bound_source: sources[2],
        clock_rejections: 26_u64, invalid_messages: 27_u64, messages_sent: 28_u64,
        lost_nodes: vec![NodeId(3)], decisions: parsed(decisions), peers: parsed(peers),
        ranges: vec![range], executor: parsed(executor),
    } };
    let (peer, decision, executor) = (shard.peers[0], &shard.decisions[0], &shard.executor);
    assert_eq!((peer.at, peer.silent_us, peer.lag_entries, peer.lag_bytes), (at(2), Some(1), 2, 3));
    assert!(decision.proposed_us == 1 && decision.change != decision.reason);
    assert!(executor.to_string().contains(&executor.name) && executor.name != executor.reason);
    let (stage, durations) = shard.stages.first_key_value().unwrap();
    assert_eq!((stage.name(), durations.counts[10], durations.sum_us), ("queue", 1, 700));

    let bytes = shard.to_bytes();
    assert_eq!(ShardStatus::from_bytes(&bytes).unwrap(), shard);
    let node = fields! { NodeStatus { node: NodeId(1), shards: vec![shard] } };
    let variants = (admissions, sources, modes, roles, problems, Compression::Lz4);
    vec![json_of(&node), hex_of(&bytes), json_of(&variants)]
}

fn location() -> NodeLocation {
    fields! { NodeLocation { host: [10, 0, 0, 4].into(), client_port: 70_u16, peer_port: 80_u16 } }
}

fn range(id: u32, mode: Mode, start: &[u8], end: Option<&[u8]>) -> RangeDescriptor {
    let placement = fields! { Placement { replicas: vec![at(0), at(1)], learners: Vec::new() } };
    fields! { RangeDescriptor {
        range: RangeId(id), mode: mode, version: 1_u64, epoch: 1_u64, start: start.to_vec(),
        end: end.map(<[u8]>::to_vec), members: vec![at(0), at(1)], placement: placement,
        replaced: Vec::<PeerAddress>::new(), is_moving: false, is_tail_new: false,
        is_switching: false, origin: None,
    } }
}

/// Returns the first map of two nodes: a Raft range below `m`, and a chain from there on.
fn first_map() -> RangeMap {
    let ranges = [
        range(0, Mode::Raft, b"", Some(b"")),
        range(1, Mode::Raft, b"", Some(b"m")),
        range(2, Mode::Chain, b"m", None),
    ];
    let nodes = [0, 1].map(|node| {
        fields! { NodeDescriptor {
            node: NodeId(node), version: 1_u64, is_drained: false, is_removed: false,
            zone: String::new(), location: None::<NodeLocation>, registrars: vec![NodeId(1 - node)],
        } }
    });
    parsed(json!({ "ranges": ranges, "nodes": nodes }))
}

/// Searches a map, and inspects its ranges.
pub(crate) fn searches() {
    let map = first_map();
    let (raft, chain) = (map.find(b"a"), map.find(b"m"));
    assert_eq!([raft, chain], [&map.ranges()[1], &map.ranges()[2]]);
    assert_eq!([map.find_before(Some(b"m")), map.find_before(None)], [raft, chain]);
    assert_eq!([map.get(RangeId(2)), map.get(RangeId(3))], [Some(chain), None]);
    assert_eq!([map.node(NodeId(1)), map.node(NodeId(2))], [map.nodes().last(), None]);

    let commit = Commit::new().put("a", "1").delete_span("b".."m");
    assert!(raft.holds(b"l") && !raft.holds(b"m") && raft.holds_all_of(&commit));
    assert!(!raft.holds_all_of(&commit.delete_span("l"..)));
    assert!(chain.is_at(at(1)) && chain.is_on(NodeId(1)) && !chain.is_on(NodeId(2)));
    assert!(chain.is_in_place() && !chain.may_join(at(1)) && chain.surplus_member().is_none());
    assert_eq!(chain.full_copies(), chain.members);
    assert_eq!([raft, chain].map(|range| range.can_move(|node| node.0 == 0)), [false, true]);
    let moved = chain.placement.moved(NodeId(1), NodeId(2)).unwrap();
    assert!(moved.contains(at(2)) && moved.nodes().eq([NodeId(0), NodeId(2)]));

    let next: Generation = chain.generation().next().unwrap();
    assert_eq!(chain.mode_in(next), next.mode((Generation::of(1), Mode::Chain)));
    assert_eq!(Generation::number_of(next.first_epoch()), next.first_epoch() - next.first_term());
    assert_eq!(location().peer_address(ShardId(1)), SocketAddr::from(([10, 0, 0, 4], 81)));
}

/// Applies each kind of change to a map. Returns the stored forms of the changes, and of the
/// topology that results.
pub(crate) fn map_forms() -> Vec<String> {
    let (raft, chain, added) = (RangeId(1), RangeId(2), NodeId(2));
    let origin = json!({ "index": 9, "term": 1, "founders": [at(0), at(1)] });
    let placement = Placement { replicas: vec![at(1), at(0)], learners: Vec::new() };
    let changes = variants! {
        Change: AddNode { node: added, location: location() },
        SetZone { node: added, zone: String::from("east") },
        Drain { node: added, is_drained: true }, RemoveNode { node: added },
        RemoveFromChain { range: chain, epoch: 1_u64, node: NodeId(0) },
        AppendToChain { range: chain, epoch: 2_u64, replica: at(0) },
        CompleteTail { range: chain, epoch: 3_u64 },
        Place { range: raft, version: 1_u64, placement },
        Settle { range: raft, epoch: 2_u64 },
        SetMode { range: raft, version: 3_u64, mode: Mode::Chain },
        BeginGeneration { range: raft, epoch: 2_u64, origin: parsed(origin) },
    };
    let (mut map, mut follower, mut forms) = (first_map(), first_map(), Vec::new());
    for change in &changes {
        let update = map.apply(change).unwrap();
        assert!(follower.lacks(&update) && follower != map);
        follower.install(&update);
        assert_eq!(follower, map);
        let bytes = change.to_bytes();
        assert_eq!(Change::from_bytes(&bytes).unwrap(), *change);
        let is_for_administrators = change.is_for_administrators();
        forms.push(format!("{} {} {is_for_administrators}", json_of(change), hex_of(&bytes)));
    }
    assert!(map.apply(&changes[3]).is_err());
    assert_eq!((map.version(), map.updates().len()), (11, 3));
    assert_eq!(map.find(b"a").origin.as_ref().map(|origin| origin.index), Some(9));
    assert_eq!(RangeMap::from_bytes(&map.to_bytes()).unwrap(), map);

    let address = SocketAddr::from(([10, 0, 0, 4], 70));
    let node = fields! { NodeAddress { node: added, client: vec![address] } };
    assert_eq!(location().client_addresses(added, 1), node);
    let topology = fields! { Topology {
        cluster_id: 7_u64, nodes: vec![node], ranges: map, now_ts: Some(Timestamp::from_bits(8)),
    } };
    assert_eq!([2, 3].map(|node| topology.client_address(at(node))), [Some(address), None]);
    let bytes = topology.to_bytes();
    assert_eq!(Topology::from_bytes(&bytes).unwrap(), topology);
    assert!(Topology::from_bytes(&bytes[..bytes.len() - 1]).is_err());
    forms.extend([json_of(&topology), hex_of(&bytes)]);
    forms
}

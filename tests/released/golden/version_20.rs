//! The types and variants that cluster version 20 has added.
//!
//! Left out: the messages of the cluster's own time, whose fields are private to their crate.

use bytes::Bytes;
use palisade_access::{
    Credential, Grant, Identity, Policy, PolicyChange, PolicyError, PolicyLimit, PolicyReply,
    PolicyRequest, PolicyUpdate, PublicKeyHash,
};
use palisade_clock::{BoundSource, Timestamp};
use palisade_control::{
    CatchUpProgress, Chunk, ControlCommand, Decision, Finding, Holding, Inventory, KeyPattern,
    LoadReport, PreparedPart, RangeLoad, RangeReport, Reason, RecoveryRequest, ReplicaInventory,
    ShardReport,
};
use palisade_map::{
    Bootstrap, Change, Host, MapUpdate, NodeLocation, NodeSize, Parent, PlanFailure,
    RangeDescriptor, RangeMap, ReplicaCount, ReplicaSetting, Shape,
};
use palisade_wire::{
    ClockProblem, ClockState, ClockStatus, ClusterVersion, LoadStatus, Mode, NodeId, Origin,
    Outcome, RangeId, ShardId, ShardStatus, Token,
};

use super::{
    CHANGED, assert_frozen, at,
    control::{NODE, RANGE},
    status::{assert_json_names, durations, status},
};

const VERSION: ClusterVersion = ClusterVersion(20);

const FAILURES: [PlanFailure; 8] = {
    use PlanFailure::*;
    [Outdated, Late, Interrupted, Damaged, NoRoom, Overloaded, Undecided, ManyOutcomes]
};

fn replicas(count: u8) -> ReplicaCount {
    count.try_into().unwrap()
}

fn span_replicas(count: Option<ReplicaCount>) -> Change {
    Change::SetReplicas(ReplicaSetting::Span { start: b"p".into(), end: Some(b"q".into()), count })
}

fn shapes() -> [Shape; 2] {
    let nodes = [7, 300, 1].map(NodeId).into();
    let bootstrap = Bootstrap { nodes, shards: 2, ranges_per_mode: 0, only: None };
    let plain = Shape { bootstrap, split_keys: vec![], replicas: None, first_version: VERSION };
    let split_keys = vec![b"p".into(), b"q".into()];
    let bootstrap = Bootstrap { only: Some(Mode::Chain), ..plain.bootstrap.clone() };
    [plain, Shape { bootstrap, split_keys, replicas: Some(replicas(3)), first_version: VERSION }]
}

#[test]
fn shape_keeps_its_bytes_its_checksum_and_its_first_ranges() {
    assert_frozen("shape-20", &shapes(), Shape::to_bytes, Shape::from_bytes);
    let maps = shapes().map(|shape| shape.range_map());
    assert_frozen("first-map-20", &maps, RangeMap::to_bytes, RangeMap::from_bytes);
    assert_eq!(shapes().map(|shape| shape.checksum()), [2_503_019_557, 2_538_413_469], "{CHANGED}");
}

/// All replicas must compute the same map from the same changes.
#[test]
fn changes_of_the_layout_keep_their_effects_and_their_bytes() {
    let split = |map: &RangeMap, key: &[u8]| {
        let RangeDescriptor { range, version, .. } = *map.find(key);
        let shards = [ShardId(0), ShardId(1)];
        (
            Change::Split { range, version, key: key.into(), shards, is_chosen: true },
            map.layout().next_id(),
        )
    };
    let (mut map, mut updates) = (shapes()[1].range_map(), Vec::new());
    let mut apply = |map: &mut RangeMap, change| updates.push(map.apply(&change).unwrap());
    let (change, plan) = split(&map, b"g");
    apply(&mut map, change);
    apply(&mut map, Change::SealPlan(plan));
    apply(&mut map, Change::Succeed { plan, seal_index: 9, leader: NODE });
    let (change, plan) = split(&map, b"c");
    apply(&mut map, change);
    apply(&mut map, Change::SealPlan(plan));
    let sealing = map.clone();
    apply(&mut map, Change::CancelPlan(plan));
    let RangeDescriptor { range, epoch, members, .. } = map.find(b"c").clone();
    let origin = Origin { index: 9, term: epoch, founders: members };
    apply(&mut map, Change::BeginGeneration { range, epoch, origin });
    let RangeDescriptor { range, version, members, .. } = map.find(b"z").clone();
    apply(&mut map, Change::SetHead { range, version, head: members[1].node });
    apply(&mut map, Change::SetAutomatic(false));
    apply(&mut map, span_replicas(Some(replicas(1))));
    updates.push(MapUpdate::Whole(sealing.into()));
    assert_frozen("updates-20", &[updates], |it| MapUpdate::to_bytes(it), MapUpdate::from_bytes);
    assert_frozen("range-map-20", &[map], RangeMap::to_bytes, RangeMap::from_bytes);
}

#[test]
fn decisions_keep_their_bytes() {
    let (range, version, shard) = (RANGE, 12, ShardId(3));
    let host = Host::Name("db.example.com".into());
    let named = NodeLocation { host, client_port: 7_000, peer_port: 7_100, size: None };
    let size = Some(NodeSize { shards: 4, founder_shards: 2 });
    let (key, shards) = (b"key".into(), [shard, ShardId(4)]);
    let ranges = [Parent { range, version }, Parent { range: RangeId(8), version: 13 }];
    let changes = [
        Change::AddNode { node: NODE, location: named.clone() },
        Change::AddNode { node: NODE, location: NodeLocation { size, ..named } },
        Change::Recover(MapUpdate::Whole(shapes()[0].range_map().into()).into()),
        Change::Split { range, version, key, shards, is_chosen: true },
        Change::Merge { ranges, shard },
        Change::ChangeShard { range, version, shard },
        Change::SetHead { range, version, head: NODE },
        Change::SetAutomatic(true),
        Change::SealPlan(range),
        Change::Succeed { plan: range, seal_index: 9, leader: NODE },
        Change::CancelPlan(range),
        Change::SetReplicas(ReplicaSetting::Cluster(replicas(5))),
        span_replicas(Some(replicas(7))),
        span_replicas(None),
    ];
    let reasons = {
        use Reason::*;
        let at = at(2);
        [
            Large,
            FewRanges,
            Appended,
            Busy(at),
            Full(at),
            ManyLeaders(at),
            Cold,
            SharedCommits,
            SurplusReplicas,
        ]
    };
    let reasons = reasons.into_iter().chain(FAILURES.map(Reason::PlanFailed));
    let decision = |(reason, change)| Decision { change, reason, proposed_us: 1 << 50 };
    let decisions: Vec<_> = reasons.zip(changes.into_iter().cycle()).map(decision).collect();
    assert_frozen("decision-20", &decisions, Decision::to_bytes, Decision::from_bytes);
}

#[test]
fn reports_keep_their_bytes() {
    let sealed =
        CatchUpProgress::Sealed { seal: (1, 2), child_index: 3, is_final: true, leads: false };
    let failed = CatchUpProgress::Failed(PlanFailure::Late);
    let ranges = [CatchUpProgress::Copying, CatchUpProgress::Following, sealed, failed].map(|it| {
        RangeReport { range: RANGE, epoch: 11, finding: Finding::CatchUp(RangeId(8), it) }
    });
    let report = ShardReport { ranges: ranges.into(), lost: vec![] };
    assert_frozen("report-20", &[report], ShardReport::to_bytes, ShardReport::from_bytes);

    let load = |pattern| RangeLoad {
        range: RANGE,
        data_bytes: 1,
        work_per_s: 3,
        applied_work_per_s: 2,
        middle_key: Some(b"middle".into()),
        pattern,
        is_crossed: true,
        local_commits_per_s: 4,
        shared_commits_per_s: 5,
        partners: vec![RangeId(6)],
        client_node: None,
        borders: Vec::new(),
    };
    let patterns = [KeyPattern::Divisible, KeyPattern::Ascending, KeyPattern::Hot];
    let patterns = patterns.into_iter().map(|it| it(b"key".into())).chain([KeyPattern::Unknown]);
    let report = LoadReport {
        work_per_s: 7,
        data_bytes: 8,
        free_bytes: 9,
        replicas: 10,
        leaderships: Some(11),
        ranges: patterns.map(load).collect(),
        usage: None,
    };
    assert_frozen("load-20", &[report], LoadReport::to_bytes, LoadReport::from_bytes);
}

#[test]
fn status_keeps_its_bytes_and_its_names() {
    let problems = {
        use ClockProblem::*;
        [
            Uncertain,
            Starting,
            Unrecorded,
            Isolated,
            Horizon,
            BehindData,
            Suspended,
            Contradicted,
            Broken,
        ]
    };
    let names = "uncertain starting unrecorded isolated horizon behind_data suspended \
                 contradicted broken";
    assert_json_names(&problems, names);
    let with_problem = |problem| {
        let (problem, timekeeper) = (Some(problem), Some(NODE));
        let state = ClockState { problem, timekeeper, is_source_pending: true, contradictions: 3 };
        let (source, bounds) = (BoundSource::Cluster, durations(4));
        let (range, hot_key) = (RANGE, Some(b"hot".into()));
        ShardStatus {
            clock: Some(ClockStatus { source, state, wall_offset_us: -5, bounds }),
            cluster_version: Some(VERSION),
            loads: vec![LoadStatus {
                range,
                data_bytes: 6,
                requests_per_s: 7,
                work_per_s: 8,
                hot_key,
            }],
            ..status()
        }
    };
    let problems = problems.into_iter().chain([ClockProblem::MissingNodes { nodes: 1, left_s: 2 }]);
    let values: Vec<_> = problems.map(with_problem).collect();
    assert_frozen("status-20", &values, ShardStatus::to_bytes, ShardStatus::from_bytes);
}

/// Returns an update with each kind of change. The first ten apply to an empty policy.
fn policy_update(changes: usize) -> PolicyUpdate {
    use PolicyChange::*;
    let (user, role) = (|| "ada".to_owned(), || "shop".to_owned());
    let (hash, key) = (Token::from_bytes([1; _]).hash(), PublicKeyHash([2; 32]));
    let all = [
        AddUser { user: user() },
        AddRole { role: role() },
        GrantRole { user: user(), role: role() },
        Grant { role: role(), grant: self::Grant::Read("r/".into()) },
        Grant { role: role(), grant: self::Grant::Write("w/".into()) },
        AddToken { user: user(), hash, expires_us: Some(9) },
        EnableCertificates { user: user() },
        RevokeCertificates { user: user() },
        AcceptCertificate { user: user(), key },
        RevokeCertificate { key: PublicKeyHash([3; 32]) },
        RemoveUser { user: user() },
        RevokeRole { user: user(), role: role() },
        RemoveRole { role: role() },
        Revoke { role: role(), grant: self::Grant::Administer },
        RevokeToken { user: user(), id: hash.id() },
        DisableCertificates { user: user() },
        RestoreCertificates { user: user() },
        RestoreCertificate { key },
        RaiseCertificateCutoff { user: user(), cutoff_us: 8 },
    ];
    PolicyUpdate { id: 7, base: 0, changes: all.into_iter().take(changes).collect() }
}

fn policy() -> Policy {
    let mut policy = Policy::default();
    policy.apply(policy_update(10), 5).unwrap();
    policy
}

#[test]
fn commands_of_range_0_keep_their_bytes() {
    let chunk = Chunk { checksum: 3, number: 4, is_last: true, bytes: "map".into() };
    let commands = [
        ControlCommand::Finalize(VERSION),
        ControlCommand::Recover { chunk, proposed_us: 5 },
        ControlCommand::UpdatePolicy { update: policy_update(usize::MAX), proposed_us: 6 },
        ControlCommand::RecoverPolicy(policy()),
    ];
    assert_frozen("command-20", &commands, ControlCommand::to_bytes, ControlCommand::from_bytes);
}

#[test]
fn messages_about_users_keep_their_bytes() {
    let requests =
        [PolicyRequest::Read, PolicyRequest::Number, PolicyRequest::Update(policy_update(1))];
    let decode = |bytes: &[u8]| Ok(PolicyRequest::from_bytes(bytes).unwrap());
    assert_frozen("policy-request-20", &requests, PolicyRequest::to_bytes, decode);

    let limits = {
        use PolicyLimit::*;
        [
            Changes,
            RequestBytes,
            PrefixBytes,
            Grants,
            Roles,
            Tokens,
            PolicyBytes,
            PolicyBytesWithRevocations,
        ]
    };
    let errors = {
        use PolicyError::*;
        let (user, role) = (|| "ada".to_owned(), || "shop".to_owned());
        let named = [InvalidName, UserExists, UnknownUser, RoleExists, UnknownRole, BuiltInRole];
        let plain = [
            NotFinalized,
            Embedded,
            Malformed,
            OutcomeUnknown,
            InvalidTokenId,
            TokenExists,
            NotRevoked,
        ];
        let others = [
            Conflict { number: 3 },
            RoleNotHeld { user: user(), role: role() },
            GrantNotHeld { role: role(), grant: Grant::Administer },
            UnknownToken { user: user(), id: "id".into() },
            KeyRevoked(PublicKeyHash([2; 32])),
        ];
        [&named.map(|it| it(user()))[..], &plain, &others, &limits.map(Limit)].concat()
    };
    let mut replies =
        vec![PolicyReply::Policy(policy().into()), PolicyReply::Number(1), PolicyReply::Updated(2)];
    replies.extend(errors.into_iter().map(PolicyReply::Failed));
    let encode = |reply: &PolicyReply| -> Bytes {
        let Outcome::Policy(bytes) = reply.to_outcome() else { panic!("another outcome") };
        bytes
    };
    assert_frozen("policy-reply-20", &replies, encode, |bytes| Ok(PolicyReply::from_bytes(bytes)));

    let identity = policy().identity(&Credential::Token(Token::from_bytes([1; _]).hash()), 6);
    assert_frozen("identity-20", &[identity.unwrap()], Identity::to_bytes, Identity::from_bytes);
}

#[test]
fn messages_of_a_recovery_keep_their_bytes() {
    let map = shapes()[0].range_map();
    let (lost, empty) = (map.nodes()[..1].to_vec(), map.ranges()[1..].to_vec());
    let requests = [
        RecoveryRequest::Inventory,
        RecoveryRequest::Halt { first_term: 1 << 48, lost, empty },
        RecoveryRequest::Resume { map: map.clone(), policy: policy().into() },
    ];
    assert_frozen("recovery-20", &requests, RecoveryRequest::to_bytes, RecoveryRequest::from_bytes);

    let (coordinator, participants) = (RangeId(3), vec![RangeId(4)]);
    let part = PreparedPart { txn: (1, 2), coordinator, participants, key: b"key".into() };
    let replica = |holding| ReplicaInventory {
        range: RANGE,
        unmapped: map.ranges().last().cloned(),
        holding,
        term: 5,
        is_halted: true,
        is_damaged: false,
        committed: (6, 7),
        uncommitted: vec![(8, 9)],
        last_ts: Timestamp::from_bits(10),
        electorates: vec![vec![at(11)]],
        prepared: vec![part.clone()],
        decided: vec![(12, 13)],
    };
    let inventory = Inventory {
        at: at(1),
        cluster_version: 20,
        is_admitted: true,
        heard: vec![NodeId(2)],
        fenced: vec![NodeId(3)],
        is_recovering: false,
        replicas: [Holding::Nothing, Holding::Inherited, Holding::Begun].map(replica).into(),
        policy: Some(policy()),
        map,
    };
    assert_frozen("survey-20", &[inventory], Inventory::to_bytes, Inventory::from_bytes);
}

//! The status of a shard, and the names that its enumerations have in JSON and in metrics.

use std::array;

use bytes::Bytes;
use palisade_clock::BoundSource;
use palisade_wire::{
    Admission, ClockStatus, ClusterVersion, DecisionStatus, Decode, Durations, ExecutorStatus,
    LoadStatus, Mode, NodeId, Outcome, PeerStatus, RangeId, RangeStatus, Reader, Rejection,
    Response, Role, ShardStatus, Stage, StorageStatus, decode_exact,
};
use serde::Serialize;

use super::{CHANGED, PROBLEMS, assert_frozen, at};

const ADMISSIONS: [Admission; 3] = [Admission::Joining, Admission::Admitted, Admission::Refused];
const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];
const SOURCES: [BoundSource; 4] =
    [BoundSource::Config, BoundSource::Kernel, BoundSource::ClockBound, BoundSource::Unknown];
const STAGES: [Stage; 6] = [
    Stage::Queue,
    Stage::LockWait,
    Stage::LogSync,
    Stage::Replicate,
    Stage::Read,
    Stage::CommitWait,
];
const ROLES: [Role; 9] = [
    Role::Follower,
    Role::Learner,
    Role::Candidate,
    Role::Leader,
    Role::Head,
    Role::Middle,
    Role::Tail,
    Role::Single,
    Role::Removed,
];

pub(super) fn durations(sum_us: u64) -> Durations {
    Durations { counts: array::from_fn(|bucket| bucket as u64), sum_us }
}

fn storage() -> StorageStatus {
    StorageStatus {
        data_bytes: 1 << 40,
        tables: 51,
        table_bytes: 52,
        table_limit_bytes: 53,
        runs: 54,
        debt_bytes: 55,
        flushed_bytes: 56,
        table_written_bytes: 57,
        table_reads: 58,
        reads: 59,
        cold_reads: 60,
        memory_bytes: 61,
        index_bytes: 62,
        block_cache_bytes: 63,
        block_cache_hits: 64,
        memory_limit_bytes: 65,
        turns: durations(66),
        longest_turn_us: 67,
        history_bytes: 68,
        history_us: 69,
        shortened_histories: 70,
        scrubbed_tables: 71,
        damaged_tables: 72,
        damaged_ranges: vec![RangeId(73)],
        is_encrypted: true,
    }
}

/// Returns a status with one of each of its parts.
pub(super) fn status() -> ShardStatus {
    let (change, reason) = ("change".to_owned(), "reason".to_owned());
    ShardStatus {
        at: at(300),
        admission: Admission::Admitted,
        log_syncs: 10,
        log_entries: 11,
        log_bytes: 12,
        log_left_bytes: 13,
        state_bytes: 14,
        storage: storage(),
        compared_states: 15,
        fastest_sync_us: 16,
        fastest_round_trip_us: 17,
        slow_links: vec![NodeId(18)],
        slowness: None,
        requests: 19,
        rejections: [("locked".to_owned(), 20)].into(),
        stages: [].into(),
        applied_entries: 21,
        unapplied_entries: 22,
        oldest_commit_us: 23,
        transactions_committed: 24,
        transactions_aborted: 25,
        prepared_transactions: 26,
        oldest_prepared_us: 27,
        clock_bound_us: 28,
        clock_bound_source: BoundSource::Config,
        clock_rejections: 29,
        invalid_messages: 30,
        messages_sent: 31,
        lost_nodes: vec![NodeId(32)],
        decisions: vec![DecisionStatus { proposed_us: 33, change, reason }],
        peers: vec![PeerStatus { at: at(34), silent_us: Some(35), lag_entries: 36, lag_bytes: 37 }],
        ranges: Vec::new(),
        executor: ExecutorStatus { name: "ring".into(), reason: "why".into(), kernel_entries: 38 },
        clock: None,
        cluster_version: None,
        loads: Vec::new(),
        lapses: Vec::new(),
        ascending_keys: None,
    }
}

#[test]
fn status_keeps_its_bytes() {
    let replica = |(role, mode)| RangeStatus {
        range: RangeId(40),
        mode,
        role,
        term: 41,
        epoch: 42,
        last_index: 43,
        commit_index: 44,
        ready: true,
    };
    let mut values = vec![ShardStatus {
        slowness: Some(PROBLEMS[3]),
        stages: STAGES.into_iter().zip((80..).map(durations)).collect(),
        ranges: ROLES.into_iter().zip(MODES.into_iter().cycle()).map(replica).collect(),
        ..status()
    }];
    values.extend(ADMISSIONS.map(|admission| ShardStatus { admission, ..status() }));
    values.extend(SOURCES.map(|source| ShardStatus { clock_bound_source: source, ..status() }));
    assert_frozen("status", &values, ShardStatus::to_bytes, ShardStatus::from_bytes);
}

#[track_caller]
pub(super) fn assert_json_names(values: &[impl Serialize], released: &str) {
    let (found, released) = (serde_json::to_value(values).unwrap(), released.split(' '));
    assert_eq!(found, released.collect::<serde_json::Value>(), "a released name has changed");
}

#[test]
fn values_in_a_status_keep_their_names() {
    assert_json_names(&ADMISSIONS, "joining admitted refused");
    assert_json_names(&MODES, "raft chain");
    assert_json_names(&SOURCES, "config kernel clockbound unknown");
    assert_json_names(&STAGES, "queue lock_wait log_sync replicate read commit_wait");
    assert_json_names(&ROLES, "follower learner candidate leader head middle tail single removed");
    assert_json_names(
        &PROBLEMS,
        "silent stopping lagging slow_disk slow_network hung_disk damaged_tables slow_link",
    );
}

/// The names are keys in a status, and labels of a metric.
#[test]
fn rejections_keep_their_tags_and_names() {
    let released = "not_serving not_serving not_here overloaded draining unknown log_full \
                    key_size value_size wrong_range expired id_reused too_many_outcomes \
                    invalid_change not_now clock_uncertain commit_size aborted locked collected \
                    not_yet lifetime_too_long state_too_large not_permitted lock_held damaged \
                    not_configured restoring";
    for (tag, name) in (1..).zip(released.split(' ')) {
        // The zeros are the fields of those that have some.
        let mut reader = Reader::new(Bytes::from(vec![tag, 0, 0, 0, 0, 0, 0, 0, 0]));
        assert_eq!(Rejection::decode(&mut reader).map(Rejection::name), Ok(name), "{CHANGED}");
    }
}

#[test]
fn released_clients_get_the_status_without_later_fields() {
    let released = ShardStatus {
        clock: Some(ClockStatus::default()),
        cluster_version: Some(ClusterVersion::NEWEST),
        loads: vec![LoadStatus::default()],
        ..status()
    };
    let with_lapses =
        ShardStatus { lapses: vec![palisade_wire::Duty::Audit.lapse("why")], ..released.clone() };
    let ascending_keys = Some(palisade_wire::AscendingKeys { range: RangeId(1), key: vec![2] });
    let whole = ShardStatus { ascending_keys, ..with_lapses.clone() };
    let response = |status: &ShardStatus| Response {
        request_id: 1,
        outcome: Outcome::Status(status.to_bytes()),
    };
    for (version, expected) in [
        (ClusterVersion::OLDEST, &status()),
        (ClusterVersion::RECORDED_VERSIONS, &released),
        (ClusterVersion(21), &with_lapses),
        (ClusterVersion::NEWEST, &whole),
    ] {
        let mut sent = bytes::BytesMut::new();
        response(&whole).encode_for(version, &mut sent);
        assert_eq!(decode_exact(sent.freeze()), Ok(response(expected)));
    }
    let without_lapses = ShardStatus { lapses: Vec::new(), ..whole.clone() };
    for status in [whole, without_lapses] {
        assert_eq!(ShardStatus::from_bytes(&status.to_bytes()), Ok(status));
    }
}

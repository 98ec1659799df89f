//! The messages, entries and records that cluster version 21 has added.
//!
//! Left out: the rows and descriptors of SQL, which `stored/sql.rs` reads, and the messages between
//! nodes, whose types are private to their crates.

use bytes::{Bytes, BytesMut};
use palisade_clock::{BoundSource, Timestamp};
use palisade_txn::{Command, CommitCommand, Prepare};
use palisade_wire::{
    Basis, ClockState, ClockStatus, ClusterVersion, Commit, CommitProtocol, CommitRequest,
    Deadline, DeadlineChange, Duty, Encode, ExpiryRecord, LeaseId, LockClaim, LockGrant, LockToken,
    Locking, NewValue, Operation, Outcome, RangeId, ReadKind, RecordKey, Rejection, Request,
    Response, RowHeader, SessionId, ShardStatus, StageRequest, TxnId, Write, decode_exact,
};

use super::{
    CHANGED, assert_frozen,
    control::RANGE,
    status::{durations, status},
};

const TXN: TxnId = TxnId { session: SessionId(1), sequence: 2 };
const CLAIM: LockClaim = LockClaim { owner: TXN, start_ts: None, token: None };

fn ts(bits: u64) -> Timestamp {
    Timestamp::from_bits(bits)
}

fn encode(value: &impl Encode) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

fn request(commit: Commit) -> CommitRequest {
    CommitRequest { txn: TXN, settled_below: 3, expires_ts: ts(4), commit }
}

/// Returns a commit with each new flag and each new kind of write.
fn expiring() -> Commit {
    let change = DeadlineChange { as_of_ts: ts(5), deadline: Deadline::At(ts(6)) };
    let mut commit = Commit::new().change_deadline("a", change);
    let value = NewValue::Expiring(Box::new(("value".into(), Deadline::After { ttl_us: 7 })));
    commit.writes.push(Write { key: "b".into(), value });
    commit.knows_deadlines = true;
    commit.makes_room = true;
    commit
}

#[test]
fn requests_and_responses_keep_their_bytes() {
    let mut limited = request(expiring());
    limited.commit.deadline_ts = ts(8);
    let get = |kind| Operation::Get { range: RANGE, key: "key".into(), kind };
    let speculative = Locking { speculates: true, ..Locking::new(CLAIM, false) };
    let operations = [
        Operation::Commit { range: RANGE, request: limited.clone(), claim: None },
        Operation::CommitDistributed {
            range: RANGE,
            request: limited,
            claim: CLAIM,
            participants: vec![],
            protocol: CommitProtocol::Classic,
        },
        get(ReadKind::Leased),
        get(ReadKind::Locking(speculative)),
    ];
    let requests = operations.map(|operation| Request::new(9, operation));
    assert_frozen("request-21", &requests, encode, |bytes| decode_exact(bytes.to_vec().into()));

    let value = |basis| Outcome::Value { basis, version_ts: ts(1), value: Some("value".into()) };
    let token = LockToken { range: RANGE, term: 2, number: 3 };
    let outcomes = [
        value(Basis::Speculative(LockGrant { start_ts: ts(4), token })),
        value(Basis::Leased { until_ts: ts(5), left_us: 6 }),
        Outcome::Denied("sentence".into()),
        Outcome::Rejected(Rejection::OutOfResources),
        Outcome::Rejected(Rejection::Installing),
    ];
    let responses = outcomes.map(|outcome| Response { request_id: 9, outcome });
    assert_frozen("response-21", &responses, encode, |bytes| decode_exact(bytes.to_vec().into()));
}

#[test]
fn entries_keep_their_bytes() {
    let commit =
        |writes| Command::Commit(CommitCommand { proposed_ts: ts(9), request: request(writes) });
    let prepare = Prepare {
        proposed_ts: ts(9),
        txn: TXN,
        owner: TxnId { session: SessionId(10), sequence: 11 },
        start_ts: ts(12),
        coordinator: RANGE,
        participants: [RangeId(13)].into_iter().collect(),
        settled_below: 14,
        expires_ts: ts(15),
        reads: vec![],
        writes: expiring(),
        is_alone: false,
        deadline_ts: ts(16),
    };
    let resolve = |txn, bits| Command::Resolve { txn, commit_ts: Some(ts(bits)) };
    let writes = Commit::new().put("key", "value");
    let stage = StageRequest { txn: TXN, expires_ts: ts(4), number: 1, writes, later_bytes: 0 };
    let entries = [
        commit(expiring()),
        Command::Batch(vec![commit(stage.writes.clone()), commit(Commit::new().delete("other"))]),
        Command::Batch(vec![resolve(TXN, 17), resolve(prepare.owner, 19)]),
        Command::Prepare(Box::new(prepare)),
        Command::Stage { request: stage, has_outline: true },
        Command::ReadLease { proposed_ts: ts(9), key: "key".into(), until_ts: ts(18) },
    ];
    let decode = |bytes: &[u8]| Command::from_payload(bytes.to_vec().into());
    assert_frozen("entry-21", &entries, Command::to_payload, decode);
}

#[test]
fn records_of_expiry_keep_their_bytes() {
    let header = RowHeader { version_ts: ts(1), deadline_ts: ts(2) };
    let decode = |bytes: &[u8]| Ok(RowHeader::split(bytes).expect(CHANGED).0);
    assert_frozen("row-header-21", &[header], |header| header.join(b"value"), decode);

    let records = [
        ExpiryRecord::After { ttl_us: 3_000 }.in_row(),
        ExpiryRecord::Kept { ttl_us: 4, deadline_ts: ts(5) },
        ExpiryRecord::Removed,
    ];
    let decode = |bytes: &[u8]| Ok(ExpiryRecord::from_bytes(bytes).expect(CHANGED));
    assert_frozen("expiry-21", &records, |record| record.to_bytes(), decode);

    let lease = LeaseId::from_bytes(b"abcdefghijkl\0\0\x27\x10").unwrap();
    let decode = |bytes: &[u8]| match RecordKey::parse(bytes) {
        Some(RecordKey::Renewal(lease)) => Ok(lease),
        _ => panic!("{CHANGED}"),
    };
    assert_frozen("renewal-21", &[lease], |lease| RecordKey::Renewal(*lease).to_bytes(), decode);
}

#[test]
fn status_keeps_the_bytes_of_its_lapses() {
    use Duty::*;
    let duties = [Commits, Transactions, Writes, Expiry, ChangeFeeds, Audit, Certificate];
    let (source, bounds) = (BoundSource::Cluster, durations(4));
    let state =
        ClockState { problem: None, timekeeper: None, is_source_pending: false, contradictions: 3 };
    let status = ShardStatus {
        clock: Some(ClockStatus { source, state, wall_offset_us: -5, bounds }),
        cluster_version: Some(ClusterVersion(21)),
        lapses: duties.map(|duty| duty.lapse("detail")).into(),
        ..status()
    };
    assert_frozen("status-21", &[status], ShardStatus::to_bytes, ShardStatus::from_bytes);
}

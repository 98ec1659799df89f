//! Every kind of request against every kind of grant, at the client port of a node.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_wire::{
    AccessRole, Arithmetic, ChangeFeedPhase, ChangeFeedRecord, ChangeFeedRequest,
    ChangeFeedStep as Step, Commit, CommitProtocol, CommitRequest, Expected, KeySpan, LeaseStep,
    LockChange, LockClaim, Locking, MapQuery, NodeId, Operation, Outcome, Participant, PeerAddress,
    Prefix, Protection, RangeId, ReadItem, ReadKind, ReadTarget, Request, RestoreMark, ScanRequest,
    SessionId, SessionRequest, ShardId, Span, StageRequest, Strength, TxnId,
    program::{Program, ProgramScan},
};

use crate::support::{
    raw::{Login, RawConnection},
    run,
    secure::{self, Grants},
};

/// The users, by their letters in the table. `C` and `K` are the client key and the admin key.
const USERS: [(char, Grants<'static>); 8] = [
    ('n', Grants::NONE),
    ('o', Grants { read: &["other/"], write: &["other/"], ..Grants::NONE }),
    ('r', Grants { read: &["a/"], ..Grants::NONE }),
    ('w', Grants { write: &["a/"], ..Grants::NONE }),
    ('b', Grants { read: &["a/", "c/"], write: &["a/", "c/"], ..Grants::NONE }),
    ('R', Grants { read: &[""], ..Grants::NONE }),
    ('W', Grants { write: &[""], ..Grants::NONE }),
    ('A', Grants { is_admin: true, ..Grants::NONE }),
];

/// No range has this id, so a permitted request is answered at once, and changes nothing.
const RANGE: RangeId = RangeId(999);
const TS: Timestamp = Timestamp::ZERO;
const TXN: TxnId = TxnId { session: SessionId(1), sequence: 1 };
const CLAIM: LockClaim = LockClaim { owner: TXN, start_ts: None, token: None };
const SHARD: PeerAddress = PeerAddress { node: NodeId(0), shard: ShardId(0) };

/// Returns rows of the users that are permitted, and an operation. The patterns form one `match`,
/// so the table does not build while a kind of request has no row.
macro_rules! table {
    ($($kind:pat => { $($permitted:literal $operation:expr,)+ })+) => {{
        let _ = |operation: &Operation| match operation { $($kind => {})+ };
        vec![$($({
            assert!(matches!($operation, $kind), "{:?} is under another kind", $operation);
            ($permitted, $operation)
        },)+)+]
    }};
}

fn rows() -> Vec<(&'static str, Operation)> {
    use Operation as Op;
    use ReadKind::{AsOf, Latest, LatestOfKey, NextChange, Snapshot, Stale};
    let (none, stale) = (Commit::new, Stale { max_us: 1, at_least: TS });
    let locking = ReadKind::Locking(Locking::new(CLAIM, false));
    let next = NextChange { max_hold_us: 1 };
    let recallable = ReadKind::RecallableLease { holder: TXN, step: LeaseStep::Take };
    table! {
        Op::Get { kind: Latest | LatestOfKey | Snapshot | AsOf(_) | Stale { .. }, .. } => {
            "..r.bR..CK" get("a/1", Latest),
            "..r.bR..CK" get("a/1", LatestOfKey),
            "..r.bR..CK" get("a/1", Snapshot),
            "..r.bR..CK" get("a/1", AsOf(TS)),
            "..r.bR..CK" get("a/", stale),
            ".....R..CK" get("a", Latest),
            ".....R..CK" get("a0", Latest),
        }
        Op::ReadMany { .. } => {
            "..r.bR..CK" read_many(["a/1", "a/2"], Prefix("a/"), Snapshot, Strength::Exclusive),
            ".....R..CK" read_many(["a/1", "a0"], Prefix("a/"), Snapshot, Strength::Shared),
            ".....R..CK" read_many(["a/1", "a/2"], Prefix("a"), Snapshot, Strength::Shared),
            "..r.bR..CK" read_many(["a/1", "a/2"], Prefix("a/"), locking, Strength::Shared),
            "....b...CK" read_many(["a/1", "a/2"], Prefix("a/"), locking, Strength::Exclusive),
            "....b...CK" read_many(["a/1", "a/2"], Prefix("a/"), locking, Strength::Update),
        }
        Op::RunProgram { .. } => {
            "..r.bR..CK" run_program(Prefix("a/")),
            ".....R..CK" run_program("a/"..="a0"),
            ".....R..CK" run_program("a/"..),
        }
        Op::Get { kind: NextChange { .. }, .. } => { "..r.bR..CK" get("a/1", next), }
        Op::Get { kind: ReadKind::RecallableLease { .. }, .. } => {
            "..r.bR..CK" get("a/1", recallable),
            ".....R..CK" get("a0", recallable),
        }
        Op::Get { kind: ReadKind::Leased, .. } => {
            "..r.bR..CK" get("a/1", ReadKind::Leased),
            ".....R..CK" get("a0", ReadKind::Leased),
        }
        Op::Get { kind: ReadKind::Locking(_), .. } => {
            "..r.bR..CK" get("a/1", lock(false)),
            "....b...CK" get("a/1", lock(true)),
        }
        Op::Scan { scan: ScanRequest { after_ts: None, .. }, .. } => {
            "..r.bR..CK" scan(Prefix("a/"), Snapshot),
            "..r.bR..CK" scan(Prefix("a/"), lock(false)),
            "....b...CK" scan(Prefix("a/"), lock(true)),
            ".....R..CK" scan("a/"..="a0", Latest),
            ".....R..CK" scan("a/".."c0", AsOf(TS)),
            ".....R..CK" scan("a/".., stale),
            ".....R..CK" scan(.."a0", Latest),
            ".....R..CK" scan("b".."b", Latest),
            ".....R..CK" scan("a/1".."0", Latest),
        }
        Op::Scan { scan: ScanRequest { after_ts: Some(_), .. }, .. } => {
            "..r.bR..CK" watch(Prefix("a/"), Snapshot),
            "..r.bR..CK" watch(Prefix("a/"), next),
            ".....R..CK" watch(.., Snapshot),
            ".....R..CK" watch(.., next),
        }
        Op::Commit { .. } => {
            "...wb.W.CK" commit(put("a/1")),
            "....b.W.CK" commit(put("a/1").delete("c/1")),
            "......W.CK" commit(put("a/1").delete("b/1")),
            "...wb.W.CK" commit(none().delete_span(Prefix("a/"))),
            "......W.CK" commit(none().delete_span("a/".."c0")),
            "..r.bR..CK" commit(none().expect("a/1", Expected::Absent)),
            "........CK" commit(put("a/1").expect("b/1", Expected::Version(TS))),
            "....b...CK" commit(none().compute("a/1", Arithmetic::Add(1))),
            ".orwbRW.CK" commit(none()),
        }
        Op::CommitDistributed { .. } => {
            "...wb.W.CK" distributed(put("a/1"), put("a/2")),
            "......W.CK" distributed(put("a/1"), put("b/1")),
            "......W.CK" distributed(put("b/1"), put("a/1")),
            "........CK" distributed(put("a/1"), none().expect("b/1", Expected::Absent)),
            ".o.wb.W.CK" distributed(none(), staged()),
        }
        Op::Prepare { .. } => {
            "...wb.W.CK" prepare(put("a/1")),
            "......W.CK" prepare(none().delete_span(..)),
        }
        Op::Stage { .. } => {
            "...wb.W.CK" stage(put("a/1")),
            "......W.CK" stage(put("a/1").delete("b/1")),
        }
        Op::Discard { .. } => {
            ".o.wb.W.CK" Op::Discard { range: RANGE, txn: TXN, expires_ts: TS },
        }
        Op::FindOutcome { .. } => {
            ".orwbRW.CK" Op::FindOutcome { range: RANGE, txn: TXN, expires_ts: TS },
        }
        Op::Rollback { .. } => { "norwbRWACK" Op::Rollback { range: RANGE, claim: CLAIM }, }
        Op::KeepLocks { .. } => { ".orwbRW.CK" Op::KeepLocks { range: RANGE, claim: CLAIM }, }
        Op::ChangeLocks { .. } => {
            "norwbRWACK" Op::ChangeLocks { range: RANGE, owner: TXN, change: LockChange::Wound(1) },
        }
        Op::LockWaits => { ".orwbRW.CK" Op::LockWaits, }
        Op::SqlSessions(_) => { ".orwbRWACK" Op::SqlSessions(SessionRequest::List { after: 0 }), }
        Op::KeepVersions { .. } => {
            ".or.bR..CK" Op::KeepVersions { at_ts: Timestamp::from_bits(1) },
            // The probe of a connection.
            "norwbRWACK" Op::KeepVersions { at_ts: Timestamp::ZERO },
        }
        Op::Protect(Protection::Snapshots { .. }) => {
            ".or.bR..CK" Op::Protect(Protection::Snapshots { first_ts: TS, last_ts: TS }),
        }
        Op::Protect(Protection::Backup { .. }) => {
            ".....R..CK" Op::Protect(Protection::Backup { at_ts: TS }),
        }
        Op::MarkRestore { .. } => {
            ".........K" Op::MarkRestore { range: RANGE, mark: RestoreMark::NONE },
        }
        Op::ChangeFeed { .. } => {
            "..r.bR..CK" list_change_feeds("a/"),
            ".....R..CK" list_change_feeds(""),
            "..r.bR..CK" change_feed(Step::Acknowledge),
            "..r.bR..CK" change_feed(Step::Advance),
            "........CK" change_feed(Step::Create),
            "........CK" change_feed(Step::Hold),
            "........CK" change_feed(Step::Activate),
            "........CK" change_feed(Step::Deactivate),
            "........CK" change_feed(Step::Remove),
        }
        Op::RangeMap => { "norwbRWACK" Op::RangeMap, }
        Op::MapPart(_) => { "norwbRWACK" Op::MapPart(MapQuery::Whole), }
        Op::Status => { "norwbRWACK" Op::Status, }
        Op::Versions => { "norwbRWACK" Op::Versions, }
        Op::Identity => { "norwbRWACK" Op::Identity, }
        Op::Control(_) => { ".......A.K" Op::Control(Bytes::new()), }
        Op::Policy(_) => { ".......A.K" Op::Policy(Bytes::new()), }
        Op::Recover(_) => { ".......A.K" Op::Recover(Bytes::new()), }
        Op::Transfer { .. } => { ".......A.K" Op::Transfer { range: RANGE, to: SHARD }, }
        Op::Finalize => { ".......A.K" Op::Finalize, }
        Op::Compact { .. } => { ".......A.K" Op::Compact { ticket: 0 }, }
    }
}

#[test]
fn each_request_is_permitted_to_exactly_its_users() {
    run(async {
        let (_cluster, mut connections) = log_in().await;
        let mut permitted = |request: &Request| -> String {
            let letter = |(letter, connection): &mut (char, RawConnection)| {
                connection.send(request);
                let outcome = connection.receive().unwrap().outcome;
                if matches!(outcome, Outcome::Denied(_)) { '.' } else { *letter }
            };
            connections.iter_mut().map(letter).collect()
        };
        for (expected, operation) in rows() {
            let request = Request::new(1, operation);
            assert_eq!(permitted(&request), expected, "{request:?}");
            let forwarded = Request { may_forward: true, ..request.clone() };
            assert_eq!(permitted(&forwarded), expected, "{forwarded:?}");
            // Released programs prepare a restore with the client key.
            let restoring = Request { is_restore: true, ..request };
            let expected = expected.replace(|letter| !"ACK".contains(letter), ".");
            assert_eq!(permitted(&restoring), expected, "{restoring:?}");
        }
    });
}

fn list_change_feeds(prefix: &'static str) -> Operation {
    let (begin, end) = Prefix(prefix).into_bounds();
    let request = Box::new(ChangeFeedRequest::List(Span { begin, end }));
    Operation::ChangeFeed { range: RANGE, request }
}

fn change_feed(step: Step) -> Operation {
    let feed = ChangeFeedRecord {
        name: "feed".to_owned(),
        span: Span::key(b"a/1"),
        created_ts: TS,
        max_age_us: 1,
        position_ts: TS,
        phase: ChangeFeedPhase::Active,
    };
    Operation::ChangeFeed { range: RANGE, request: Box::new(ChangeFeedRequest::Change(step, feed)) }
}

/// Starts a node, and opens a connection for each column of the table.
async fn log_in() -> (Cluster, Vec<(char, RawConnection)>) {
    let options = ClusterOptions { nodes: 1, shards: 1, ..secure::options() };
    let (cluster, admin) = secure::start_with(options).await;
    let mut logins = Vec::new();
    for (at, (letter, grants)) in USERS.into_iter().enumerate() {
        let token = secure::token(&cluster, &admin, &format!("user-{at}"), grants).await;
        logins.push((letter, Login::Token(token)));
    }
    let key = |role| Login::Key(cluster.secret().unwrap().key(role));
    logins.extend([('C', key(AccessRole::Client)), ('K', key(AccessRole::Admin))]);
    let open = |login| RawConnection::open(&cluster, cluster.addresses()[0], login).unwrap();
    let connections = logins.into_iter().map(|(letter, login)| (letter, open(login))).collect();
    (cluster, connections)
}

fn get(key: &'static str, kind: ReadKind) -> Operation {
    Operation::Get { range: RANGE, key: key.into(), kind }
}

fn lock(exclusive: bool) -> ReadKind {
    ReadKind::Locking(Locking::new(CLAIM, exclusive))
}

fn page(span: impl KeySpan, after_ts: Option<Timestamp>) -> ScanRequest {
    let (begin, end) = span.into_bounds();
    ScanRequest { range: RANGE, begin, end, backward: false, max_rows: 1, after_ts }
}

fn scan(span: impl KeySpan, kind: ReadKind) -> Operation {
    Operation::Scan { scan: page(span, None), kind }
}

fn run_program(span: impl KeySpan) -> Operation {
    let scan = Box::new(ProgramScan { scan: page(span, None), program: Program::default() });
    Operation::RunProgram { scan, kind: ReadKind::AsOf(TS) }
}

/// Reads two keys and a span. Only the last item has the strength.
fn read_many(
    keys: [&'static str; 2],
    span: impl KeySpan,
    kind: ReadKind,
    strength: Strength,
) -> Operation {
    let (begin, end) = span.into_bounds();
    let target = ReadTarget::Page { span: Span { begin, end }, backward: false, max_rows: 1 };
    let mut items = Vec::from(keys.map(|key| ReadItem::from(ReadTarget::Key(key.into()))));
    items.push(ReadItem { target, strength, number: 0 });
    Operation::ReadMany { range: RANGE, items, kind }
}

fn watch(span: impl KeySpan, kind: ReadKind) -> Operation {
    Operation::Scan { scan: page(span, Some(TS)), kind }
}

fn put(key: &'static str) -> Commit {
    Commit::new().put(key, "value")
}

fn staged() -> Commit {
    let mut commit = Commit::new();
    commit.staged_chunks = 1;
    commit
}

fn request(commit: Commit) -> CommitRequest {
    CommitRequest { txn: TXN, settled_below: 0, expires_ts: TS, commit }
}

fn part(commit: Commit) -> Participant {
    Participant { range: RangeId(998), settled_below: 0, claim: CLAIM, commit, is_sent: false }
}

fn commit(commit: Commit) -> Operation {
    Operation::Commit { range: RANGE, request: request(commit), claim: Some(CLAIM) }
}

fn distributed(own: Commit, other: Commit) -> Operation {
    Operation::CommitDistributed {
        range: RANGE,
        request: request(own),
        claim: CLAIM,
        participants: vec![part(other)],
        protocol: CommitProtocol::Parallel,
    }
}

fn prepare(commit: Commit) -> Operation {
    Operation::Prepare { coordinator: RANGE, txn: TXN, expires_ts: TS, part: part(commit) }
}

fn stage(writes: Commit) -> Operation {
    let request = StageRequest { txn: TXN, expires_ts: TS, number: 0, writes, later_bytes: 0 };
    Operation::Stage { range: RANGE, request }
}

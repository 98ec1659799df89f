//! Requests of clients.

mod encoding;

use bytes::Bytes;
use palisade_clock::Timestamp;

use crate::{
    ChangeFeedRequest, ClusterVersion, Commit, CommitProtocol, CommitRequest, ExpiryRecord,
    LockChange, LockClaim, MapQuery, Participant, PeerAddress, Protection, RangeId, RangeIds,
    ReadItem, ReadKind, Rejection, RestoreMark, ScanRequest, SessionRequest, StageRequest, TxnId,
    check_key, check_parts, program::ProgramScan, scan::check_scan_bounds,
};

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Identifies the request on its connection. The response carries the same id.
    pub request_id: u64,
    /// How long the client waits for the response from when it sends the request, in microseconds.
    /// A shard may reject the request as overloaded after that. `u32::MAX` for no limit.
    pub limit_us: u32,
    /// True if a shard that does not serve the request may pass it on to the one that does: the
    /// client cannot reach that one.
    pub may_forward: bool,
    /// True if it is a part of a restore, during which a range refuses other requests.
    pub is_restore: bool,
    /// Binds a read or a commit to the data of this timestamp: it is refused with
    /// [`Rejection::Restored`] if a restore has ended later. [`Timestamp::MAX`] binds it to none.
    /// From version 22 on.
    pub bound_ts: Timestamp,
    /// The requested operation.
    pub operation: Operation,
}

impl Request {
    /// Returns a request without a time limit, which must not be passed on.
    pub fn new(request_id: u64, operation: Operation) -> Self {
        Self {
            request_id,
            limit_us: u32::MAX,
            may_forward: false,
            is_restore: false,
            bound_ts: Timestamp::MAX,
            operation,
        }
    }

    /// Returns true if it is bound to the data of a timestamp.
    pub fn is_bound(&self) -> bool {
        self.bound_ts != Timestamp::MAX
    }

    /// Calls [`Operation::adapt_to`], and removes the bound for a cluster version below 22.
    #[inline]
    pub fn adapt_to(&mut self, version: ClusterVersion) {
        self.operation.adapt_to(version, self.is_restore);
        if version < ClusterVersion::BOUND_REQUESTS {
            self.bound_ts = Timestamp::MAX;
        }
    }
}

/// An operation that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Commits writes in one range.
    Commit {
        /// The range that holds all keys.
        range: RangeId,
        /// The conditions and writes.
        request: CommitRequest,
        /// The claim of the transaction whose locks the commit relies on, if any.
        claim: Option<LockClaim>,
    },
    /// Commits writes in several ranges, by two-phase commit. The range of the request is the
    /// coordinator: it decides, and remembers the outcome.
    CommitDistributed {
        /// The coordinator's range.
        range: RangeId,
        /// The part in that range. Before version 20, all parts are [plain](Commit::is_plain).
        request: CommitRequest,
        /// The claim of the transaction in that range. Without a token, it has read nothing there.
        claim: LockClaim,
        /// The other ranges: one to [`MAX_PARTICIPANTS`](crate::MAX_PARTICIPANTS), each once. A
        /// staged commit may have none.
        participants: Vec<Participant>,
        /// How the commit becomes certain.
        protocol: CommitProtocol,
    },
    /// Prepares a part of a commit over several ranges. The client sends it together with the
    /// commit, so that the coordinator need not pass the part on. It is answered at once: the vote
    /// goes to the coordinator.
    Prepare {
        /// The coordinator's range.
        coordinator: RangeId,
        /// The transaction, as in the commit.
        txn: TxnId,
        /// The expiry of the commit.
        expires_ts: Timestamp,
        /// The part. Not empty.
        part: Participant,
    },
    /// Stores a chunk of a large transaction. [`Rejection::Aborted`] means that the range takes no
    /// more chunks under this id. From version 20 on.
    Stage {
        /// The range that holds all keys.
        range: RangeId,
        /// The chunk.
        request: StageRequest,
    },
    /// Drops the chunks of a transaction and aborts it, unless it is prepared. From version 20 on.
    Discard {
        /// The range that has the chunks.
        range: RangeId,
        /// The id of the commit.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
    },
    /// Reads one key.
    Get {
        /// The range that holds the key.
        range: RangeId,
        /// The key.
        key: Bytes,
        /// The consistency of the read.
        kind: ReadKind,
    },
    /// Reads a page of keys.
    Scan {
        /// The span and the size of the page.
        scan: ScanRequest,
        /// The consistency of the read.
        kind: ReadKind,
    },
    /// Reads several keys and first pages, as far as none of them needs a wait of its own. The
    /// answer is [`Outcome::Many`](crate::Outcome::Many). From version 22 on.
    ReadMany {
        /// The range in which the first item begins. The items of other ranges get no answer.
        range: RangeId,
        /// One to [`MAX_READ_ITEMS`](crate::MAX_READ_ITEMS) reads, within
        /// [`MAX_READ_ITEMS_BYTES`](crate::MAX_READ_ITEMS_BYTES).
        items: Vec<ReadItem>,
        /// A read at a timestamp, or one under locks. Of those, only the claim counts: each item
        /// has its own strength and number, and none waits or speculates.
        kind: ReadKind,
    },
    /// Runs a program over a page of keys. The answer is
    /// [`Outcome::Packed`](crate::Outcome::Packed), or a plain page if the versions are only in the
    /// history. From version 22 on.
    RunProgram {
        /// The span and the program.
        scan: Box<ProgramScan>,
        /// Always [`ReadKind::AsOf`].
        kind: ReadKind,
    },
    /// Ends a transaction without a commit, and releases its locks.
    Rollback {
        /// The range in which it holds locks.
        range: RangeId,
        /// The claim of the transaction.
        claim: LockClaim,
    },
    /// Keeps the locks of a transaction for some more seconds, while it is busy in other ranges.
    KeepLocks {
        /// The range in which it holds locks.
        range: RangeId,
        /// The claim of the transaction.
        claim: LockClaim,
    },
    /// Changes the requests and the locks of a patient transaction. From version 22 on.
    ChangeLocks {
        /// The range in which it has requested locks.
        range: RangeId,
        /// The owner of the locks.
        owner: TxnId,
        /// The change.
        change: LockChange,
    },
    /// Fetches the waits for locks in the ranges that this shard leads. From version 22 on.
    LockWaits,
    /// Lists or signals the sessions of SQL at this shard's node. From version 22 on.
    SqlSessions(SessionRequest),
    /// Protects the versions that a read at this timestamp sees, in every range of this shard, from
    /// garbage collection for a few seconds.
    KeepVersions {
        /// The timestamp of an open snapshot of the client.
        at_ts: Timestamp,
    },
    /// Fetches the range map that this shard knows. One that does not fit a frame is answered like
    /// [`MapQuery::Whole`].
    RangeMap,
    /// Fetches a difference or a page of that map. Only for programs from version 20 on. It changes
    /// no stored data, so it needs no finalization.
    MapPart(MapQuery),
    /// Fetches the status of this shard.
    Status,
    /// Changes the range map. The control plane defines the encoding.
    Control(Bytes),
    /// Transfers the leadership of a range in Raft mode.
    Transfer {
        /// The range.
        range: RangeId,
        /// The next leader: one of the voters.
        to: PeerAddress,
    },
    /// Begins or ends a restore of a range.
    MarkRestore {
        /// The range.
        range: RangeId,
        /// Refused with [`Rejection::Restoring`] if a later restore has begun.
        mark: RestoreMark,
    },
    /// Reads or changes the change feeds of a range. Only for programs from version 20 on.
    ChangeFeed {
        /// The range.
        range: RangeId,
        /// The request.
        request: Box<ChangeFeedRequest>,
    },
    /// Asks a range for the outcome of a commit that was sent to a retired range with some of its
    /// keys. [`Rejection::Aborted`] means that the commit never takes effect. From version 20 on.
    FindOutcome {
        /// The live range.
        range: RangeId,
        /// The id of the commit.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
    },
    /// Fetches the versions of this shard. From version 20 on.
    Versions,
    /// Begins to raise the cluster version to that of its programs, at the leader of the control
    /// plane's range. Refused with [`Rejection::NotNow`] unless all nodes are live and have the
    /// same program version. From version 20 on.
    Finalize,
    /// A step of a recovery from a lost majority. The control plane defines the encoding. From
    /// version 20 on.
    Recover(Bytes),
    /// Like [`Operation::KeepVersions`], for many snapshots or for a backup. Only for programs from
    /// version 20 on. It changes no stored data, so it needs no finalization.
    Protect(Protection),
    /// Makes this shard return unused disk space, or waits briefly for the end of that. From
    /// version 20 on.
    Compact {
        /// 0 begins a compaction. Later requests repeat the ticket of the last reply.
        ticket: u64,
    },
    /// Reads or changes users and roles, at the leader of the control plane's range. The crate
    /// `palisade-access` defines the encoding. Only for programs from version 20 on.
    Policy(Bytes),
    /// Fetches the user and the rights of this connection. Only for programs from version 20 on.
    Identity,
}

impl Operation {
    /// Returns the range that it is for, or `None` if it is for the whole shard.
    pub fn range(&self) -> Option<RangeId> {
        match self {
            Self::Commit { range, .. }
            | Self::CommitDistributed { range, .. }
            | Self::Stage { range, .. }
            | Self::Discard { range, .. }
            | Self::Get { range, .. }
            | Self::ReadMany { range, .. }
            | Self::Rollback { range, .. }
            | Self::KeepLocks { range, .. }
            | Self::ChangeLocks { range, .. }
            | Self::MarkRestore { range, .. }
            | Self::ChangeFeed { range, .. }
            | Self::FindOutcome { range, .. }
            | Self::Transfer { range, .. } => Some(*range),
            Self::Scan { scan, .. } => Some(scan.range),
            Self::RunProgram { scan, .. } => Some(scan.scan.range),
            Self::Prepare { part, .. } => Some(part.range),
            Self::Control(_) | Self::Finalize | Self::Policy(_) => Some(RangeId::CONTROL),
            Self::MapPart(_) | Self::Identity | Self::LockWaits | Self::SqlSessions(_) => None,
            Self::KeepVersions { .. } | Self::RangeMap | Self::Status | Self::Versions => None,
            Self::Recover(_) | Self::Protect(_) | Self::Compact { .. } => None,
        }
    }

    /// Returns the consistency of a read, or `None` for another operation.
    #[inline]
    pub fn read_kind(&self) -> Option<&ReadKind> {
        match self {
            Self::Get { kind, .. }
            | Self::Scan { kind, .. }
            | Self::ReadMany { kind, .. }
            | Self::RunProgram { kind, .. } => Some(kind),
            _ => None,
        }
    }

    /// Returns the bytes of its keys and values.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Commit { request, .. } => request.commit.bytes(),
            Self::CommitDistributed { request, participants, .. } => {
                let parts = participants.iter().map(|participant| participant.commit.bytes());
                request.commit.bytes() + parts.sum::<usize>()
            }
            Self::Prepare { part, .. } => part.commit.bytes(),
            Self::Stage { request, .. } => request.writes.bytes(),
            Self::Get { key, .. } => key.len(),
            Self::Scan { scan, .. } => scan.begin.len() + scan.end.as_ref().map_or(0, Bytes::len),
            Self::ReadMany { items, .. } => items.iter().map(|item| item.target.bytes()).sum(),
            Self::RunProgram { scan, .. } => scan.bytes(),
            Self::Control(bytes) | Self::Recover(bytes) | Self::Policy(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// Checks the sizes of keys, values and bounds. A bound of a scan may be empty, and one byte
    /// longer than a key: that is where a page in descending order ends.
    ///
    /// # Errors
    ///
    /// [`Rejection::KeySize`], [`Rejection::ValueSize`] or [`Rejection::CommitSize`]. None is
    /// retryable.
    pub fn check(&self) -> Result<(), Rejection> {
        match self {
            // A transaction that only read has an empty commit, which checks that its locks are
            // held.
            Self::Commit { request, claim: Some(_), .. } if request.commit.is_empty() => Ok(()),
            Self::Commit { request, .. } if request.commit.is_staged() => {
                Err(Rejection::commit_size(0, 0))
            }
            Self::Commit { request, .. } => request.commit.check(),
            Self::CommitDistributed { range, request, participants, .. } => {
                check_distributed(*range, &request.commit, participants)
            }
            Self::Stage { request, .. } => request.check(),
            Self::Prepare { part, .. } => part.commit.check(),
            Self::Get { key, .. } => check_key(key),
            Self::Scan { scan, .. } => check_scan_bounds(&scan.begin, scan.end.as_ref()),
            Self::ReadMany { items, .. } => items.iter().try_for_each(ReadItem::check),
            Self::RunProgram { scan, .. } => {
                check_scan_bounds(&scan.scan.begin, scan.scan.end.as_ref())
            }
            _ => Ok(()),
        }
    }

    /// Returns true if it has a hint that [`Operation::restrict_to`] may remove.
    pub fn has_hints(&self) -> bool {
        match self {
            Self::Commit { request, .. } | Self::CommitDistributed { request, .. } => {
                request.commit.makes_room
            }
            Self::Prepare { part, .. } => part.commit.makes_room,
            Self::Stage { request, .. } => request.writes.makes_room,
            Self::Get { kind, .. } | Self::Scan { kind, .. } => {
                matches!(kind, ReadKind::Locking(it) if it.speculates)
            }
            _ => false,
        }
    }

    /// Removes the hints that a program or a cluster of this version does not know.
    #[inline]
    pub fn restrict_to(&mut self, version: ClusterVersion) {
        match self {
            _ if version >= ClusterVersion::STATED_ROOM => {}
            Self::Commit { request, .. } => request.commit.makes_room = false,
            Self::CommitDistributed { request, participants, .. } => {
                request.commit.makes_room = false;
                participants.iter_mut().for_each(|part| part.commit.makes_room = false);
            }
            Self::Prepare { part, .. } => part.commit.makes_room = false,
            Self::Stage { request, .. } => request.writes.makes_room = false,
            Self::Get { kind: ReadKind::Locking(locking), .. }
            | Self::Scan { kind: ReadKind::Locking(locking), .. } => locking.speculates = false,
            _ => {}
        }
    }

    /// Adapts a request to a cluster version: removes the hints that it does not know, or lets the
    /// rows follow the records of expiry that a released program writes.
    #[inline]
    pub fn adapt_to(&mut self, version: ClusterVersion, is_restore: bool) {
        let adapt = ExpiryRecord::leave_rows_to_reaper;
        self.restrict_to(version);
        match self {
            // A restore compares the records with its backup.
            _ if version < ClusterVersion::DEADLINES || is_restore => {}
            Self::Commit { request, .. } => adapt(&mut request.commit),
            Self::CommitDistributed { request, participants, .. } => {
                adapt(&mut request.commit);
                participants.iter_mut().for_each(|part| adapt(&mut part.commit));
            }
            Self::Prepare { part, .. } => adapt(&mut part.commit),
            Self::Stage { request, .. } => adapt(&mut request.writes),
            _ => {}
        }
    }

    /// Returns the parts of its commit, or the writes of its chunk.
    pub fn commits(&self) -> impl Iterator<Item = &Commit> {
        let (own, others) = match self {
            Self::Commit { request, .. } => (Some(&request.commit), &[][..]),
            Self::CommitDistributed { request, participants, .. } => {
                (Some(&request.commit), &participants[..])
            }
            Self::Prepare { part, .. } => (Some(&part.commit), &[][..]),
            Self::Stage { request, .. } => (Some(&request.writes), &[][..]),
            _ => (None, &[][..]),
        };
        own.into_iter().chain(others.iter().map(|part| &part.commit))
    }

    /// Returns true if it is a request of a patient transaction.
    fn is_patient(&self) -> bool {
        match self {
            Self::Get { kind: ReadKind::Locking(locking), .. }
            | Self::Scan { kind: ReadKind::Locking(locking), .. } => {
                locking.claim.owner.is_patient()
            }
            Self::Commit { claim: Some(claim), .. } => claim.owner.is_patient(),
            Self::CommitDistributed { claim, participants, .. } => {
                claim.owner.is_patient()
                    || participants.iter().any(|part| part.claim.owner.is_patient())
            }
            Self::Prepare { part, .. } => part.claim.owner.is_patient(),
            _ => matches!(self, Self::ChangeLocks { .. }),
        }
    }

    /// Checks that a cluster version has the form and the size of a commit, which has passed
    /// [`Operation::check`].
    ///
    /// # Errors
    ///
    /// - [`Rejection::CommitSize`]. Not retryable.
    /// - [`Rejection::NotServing`] for a form that a client uses only once it has seen a later
    ///   version. Retryable: the shard will learn of that version too.
    pub fn check_for(&self, version: ClusterVersion) -> Result<(), Rejection> {
        let is_known = match self {
            _ if version >= ClusterVersion::PATIENT_LOCKS => return Ok(()),
            _ if self.is_patient() => false,
            Self::ReadMany { .. } | Self::RunProgram { .. } => false,
            _ if self.commits().any(Commit::has_increments) => false,
            Self::Get { kind: ReadKind::RecallableLease { .. }, .. }
            | Self::Scan { kind: ReadKind::RecallableLease { .. }, .. } => false,
            // `check` has the limits of this version.
            _ if version >= ClusterVersion::DEADLINES => return Ok(()),
            _ if self.commits().any(|it| it.knows_deadlines || it.has_deadline()) => false,
            Self::Get { kind: ReadKind::Leased, .. }
            | Self::Scan { kind: ReadKind::Leased, .. } => false,
            _ if version >= ClusterVersion::RECORDED_VERSIONS => true,
            Self::Stage { .. } | Self::Discard { .. } => return Err(Rejection::commit_size(0, 0)),
            Self::Commit { request, .. } => request.commit.fits_oldest_version(),
            Self::CommitDistributed { request, participants, .. } => {
                request.commit.is_plain() && participants.iter().all(|part| part.commit.is_plain())
            }
            Self::Prepare { part, .. } => part.commit.is_plain(),
            Self::Get { kind, .. } | Self::Scan { kind, .. } => {
                !matches!(kind, ReadKind::NextChange { .. })
            }
            _ => true,
        };
        if !is_known {
            return Err(Rejection::NotServing { hint: None });
        }
        let Self::CommitDistributed { request, participants, .. } = self else { return Ok(()) };
        check_parts(participants.iter().map(|part| &part.commit).chain([&request.commit]), version)
    }
}

/// Checks the parts of a commit that covers several ranges.
fn check_distributed(
    range: RangeId,
    own: &Commit,
    participants: &[Participant],
) -> Result<(), Rejection> {
    let commits = participants.iter().map(|participant| &participant.commit).chain([own]);
    let written = commits.clone().filter(|commit| !commit.is_empty());
    written.clone().try_for_each(Commit::check)?;
    let mut ranges: RangeIds = participants.iter().map(|participant| participant.range).collect();
    ranges.push(range);
    ranges.sort_unstable();
    ranges.dedup();
    let are_distinct = ranges.len() == participants.len() + 1;
    if participants.is_empty() && !own.is_staged() || !are_distinct {
        let parts = written.clone().map(Commit::parts).sum();
        return Err(Rejection::commit_size(parts, written.map(Commit::bytes).sum()));
    }
    check_parts(commits, ClusterVersion::NEWEST)
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, BytesMut};

    use super::*;
    use crate::{
        Encode, LeaseStep, LockToken, Locking, MAX_KEY_BYTES, NodeId, SessionId, ShardId,
        WireError, decode_exact,
    };

    fn claim(start_us: Option<u64>, number: Option<u64>) -> LockClaim {
        let token = number.map(|number| LockToken { range: RangeId(3), term: 3, number });
        let owner = TxnId { session: SessionId(6), sequence: 5 };
        LockClaim { owner, start_ts: start_us.map(Timestamp::from_physical_us), token }
    }

    fn put() -> Request {
        Request {
            request_id: 7,
            limit_us: 1_000_000,
            may_forward: true,
            is_restore: false,
            bound_ts: Timestamp::MAX,
            operation: Operation::Commit {
                range: RangeId(3),
                request: CommitRequest {
                    txn: TxnId { session: SessionId(u64::MAX), sequence: 9 },
                    settled_below: 4,
                    expires_ts: Timestamp::from_physical_us(5),
                    commit: Commit::new().put("key", "value"),
                },
                claim: Some(claim(Some(8), Some(9))),
            },
        }
    }

    fn put_in_two_ranges() -> Request {
        let Operation::Commit { range, request, .. } = put().operation else { unreachable!() };
        let participant = |range, commit| Participant {
            range: RangeId(range),
            settled_below: 8,
            claim: claim(None, None),
            commit,
            is_sent: range == 5,
        };
        let participants =
            vec![participant(5, Commit::new().delete("k")), participant(6, Commit::new())];
        let claim = claim(Some(8), Some(9));
        let protocol = CommitProtocol::Classic;
        let operation =
            Operation::CommitDistributed { range, request, claim, participants, protocol };
        Request { operation, ..put() }
    }

    #[test]
    fn distributed_commit_names_each_range_once() {
        let check = |change: fn(&mut Vec<Participant>)| {
            let mut request = put_in_two_ranges();
            if let Operation::CommitDistributed { participants, .. } = &mut request.operation {
                change(participants);
            }
            request.operation.check().is_ok()
        };
        assert!(check(|_| {}));
        assert!(!check(Vec::clear));
        assert!(!check(|participants| participants[0].range = participants[1].range));
        assert!(!check(|participants| participants[0].range = RangeId(3)), "the coordinator's");
        assert!(check(|participants| {
            participants[0].commit = Commit::new().expect("k", crate::Expected::Absent);
        }));
    }

    fn encoded(message: &impl Encode) -> Bytes {
        let mut out = BytesMut::new();
        message.encode(&mut out);
        out.freeze()
    }

    #[test]
    fn request_encoding_round_trips() {
        let get = |kind| Operation::Get { range: RangeId(1), key: Bytes::from_static(b"k"), kind };
        let claims = [claim(None, None), claim(Some(1), None), claim(Some(1), Some(0))];
        let locking = |(claim, exclusive)| {
            let locking = Locking::new(claim, exclusive);
            ReadKind::Locking(Locking { waits: exclusive, speculates: exclusive, ..locking })
        };
        let kinds = claims.into_iter().zip([true, false, true]).map(locking);
        let control = Operation::Control(Bytes::from_static(b"c"));
        let range = RangeId(9);
        let to = PeerAddress { node: NodeId(4), shard: ShardId(1) };
        let transfer = Operation::Transfer { range, to };
        let mut requests = vec![put(), put_in_two_ranges(), put(), put_in_two_ranges()];
        for Request { operation, .. } in &mut requests[2..] {
            if let Operation::Commit { request, .. }
            | Operation::CommitDistributed { request, .. } = operation
            {
                request.commit.deadline_ts = Timestamp::from_physical_us(4);
            }
            assert!(operation.check_for(ClusterVersion::RECORDED_VERSIONS).is_err());
        }
        for (end, backward) in [(None, false), (Some("e".into()), true)] {
            let scan = ScanRequest {
                range,
                begin: "b".into(),
                end,
                backward,
                max_rows: 9,
                after_ts: None,
            };
            let operation = Operation::Scan { scan, kind: ReadKind::Latest };
            requests.push(Request::new(1, operation));
        }
        let rollback = Operation::Rollback { range, claim: claim(None, Some(3)) };
        let keep_locks = Operation::KeepLocks { range, claim: claim(None, Some(3)) };
        let keep = Operation::KeepVersions { at_ts: Timestamp::from_physical_us(9) };
        let Operation::CommitDistributed { request, mut participants, .. } =
            put_in_two_ranges().operation
        else {
            unreachable!()
        };
        let CommitRequest { txn, expires_ts, .. } = request;
        let part = participants.remove(0);
        let prepare = Operation::Prepare { coordinator: range, txn, expires_ts, part };
        let owner = txn.with_patience(crate::Patience { label: 7, is_repeatable: true });
        let patient = Locking::new(LockClaim { owner, ..claim(None, Some(3)) }, false);
        let others = [
            get(ReadKind::Locking(Locking { is_narrow: true, number: 9, ..patient })),
            Operation::ChangeLocks { range, owner, change: LockChange::Release(3..9) },
            Operation::ChangeLocks { range, owner, change: LockChange::Overtake(3) },
            Operation::ChangeLocks { range, owner, change: LockChange::Wound(3) },
            Operation::LockWaits,
            Operation::SqlSessions(SessionRequest::List { after: 3 }),
            Operation::SqlSessions(SessionRequest::Cancel { process_id: 3, secret: 4 }),
            Operation::SqlSessions(SessionRequest::Signal { process_id: 3, terminates: true }),
            rollback,
            keep_locks,
            keep,
            Operation::Protect(Protection::Backup { at_ts: expires_ts }),
            Operation::Protect(Protection::Snapshots {
                first_ts: expires_ts,
                last_ts: Timestamp::MAX,
            }),
            prepare,
            Operation::RangeMap,
            Operation::MapPart(MapQuery::Since(7)),
            Operation::Status,
            Operation::Compact { ticket: 7 },
            Operation::Policy(Bytes::from_static(b"p")),
            Operation::Identity,
            control,
            transfer,
        ];
        let stale = ReadKind::Stale { max_us: 7, at_least: Timestamp::from_physical_us(9) };
        let past = [ReadKind::AsOf(Timestamp::MAX), stale];
        let gets = kinds
            .chain([ReadKind::Latest, ReadKind::LatestOfKey, ReadKind::Snapshot, ReadKind::Leased])
            .chain(
                [
                    LeaseStep::Take,
                    LeaseStep::AwaitRecall,
                    LeaseStep::GiveBack { used_ts: Timestamp::MAX },
                ]
                .map(|step| ReadKind::RecallableLease { holder: claim(None, None).owner, step }),
            )
            .chain(past)
            .map(get);
        for operation in gets.chain(others) {
            requests.push(Request::new(u64::MAX, operation));
        }
        for request in requests {
            assert_eq!(decode_exact::<Request>(encoded(&request)).unwrap(), request);
        }
    }

    #[test]
    fn bounds_of_scan_are_at_most_one_byte_longer_than_a_key() {
        let scan = |bytes, end: Option<usize>| {
            let (begin, end) = (vec![7; bytes].into(), end.map(|bytes| vec![8; bytes].into()));
            let scan = ScanRequest {
                range: RangeId(1),
                begin,
                end,
                backward: false,
                max_rows: 9,
                after_ts: None,
            };
            Operation::Scan { scan, kind: ReadKind::Latest }.check()
        };
        assert_eq!(scan(0, Some(MAX_KEY_BYTES + 1)), Ok(()));
        assert_eq!(scan(MAX_KEY_BYTES + 1, None), Ok(()));
        assert!(scan(MAX_KEY_BYTES + 2, None).is_err());
        assert!(scan(0, Some(MAX_KEY_BYTES + 2)).is_err());
    }

    #[test]
    fn request_with_missing_or_extra_bytes_is_refused() {
        let whole = encoded(&put());
        for len in 0..whole.len() {
            assert!(matches!(
                decode_exact::<Request>(whole.slice(..len)),
                Err(WireError::Truncated { .. })
            ));
        }
        let mut longer = BytesMut::from(&whole[..]);
        longer.put_u8(0);
        assert_eq!(decode_exact::<Request>(longer.freeze()), Err(WireError::TrailingBytes(1)));
    }
}

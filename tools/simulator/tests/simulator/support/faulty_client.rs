//! Draws requests that can be decoded, but follow no rule of the protocol.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{
    Arithmetic, Commit, CommitProtocol, CommitRequest, Expected, LeaseStep, LockChange, LockClaim,
    LockToken, Locking, MapQuery, Operation, Participant, Protection, RangeId, ReadKind,
    ScanRequest, SessionId, Span, StageRequest, TxnId,
};

/// The last two are those of patient owners.
const SEQUENCES: [u64; 4] = [0, 1, 1 << 63, u64::MAX];

/// The numbers of their requests.
const NUMBERS: [u32; 4] = [0, 1, 2, u32::MAX];

/// A client that reuses a few ids and keys for everything, and often names the wrong range, time
/// or token.
pub(crate) struct FaultyClient {
    random: fastrand::Rng,
    /// The prefix of its keys in each range, from range 1 on.
    prefixes: Vec<Bytes>,
    session: SessionId,
    now_ts: Timestamp,
    /// The claims that were granted in this session.
    pub(crate) granted: Vec<LockClaim>,
}

impl FaultyClient {
    pub(crate) fn new(seed: u64, prefixes: Vec<Bytes>) -> Self {
        let (random, now_ts) = (fastrand::Rng::with_seed(seed), Timestamp::ZERO);
        Self { random, prefixes, session: SessionId(1 << 60), now_ts, granted: Vec::new() }
    }

    /// Takes new ids, because the ranges refuse those that have an outcome.
    pub(crate) fn begin_session(&mut self, now_ts: Timestamp) {
        (self.session, self.now_ts) = (SessionId(self.session.0 + 1), now_ts);
        self.granted.clear();
    }

    /// Returns the requests that release the locks of this session in a range.
    pub(crate) fn rollbacks(&self, range: RangeId) -> [Operation; 4] {
        SEQUENCES.map(|sequence| {
            let owner = TxnId { session: self.session, sequence };
            Operation::Rollback { range, claim: LockClaim { owner, start_ts: None, token: None } }
        })
    }

    pub(crate) fn operation(&mut self) -> Operation {
        let (range, txn, expires_ts) = (self.range(), self.txn(), self.expiry());
        let claim = self.claim();
        match self.random.u8(0..30) {
            0..4 => Operation::Get { range, key: self.key(range), kind: self.kind() },
            4..8 => Operation::Scan { scan: self.scan(range), kind: self.kind() },
            8..10 => Operation::Commit {
                range,
                request: self.request(range),
                claim: self.pick([None, Some(claim)]),
            },
            10..15 => Operation::CommitDistributed {
                range,
                request: self.request(range),
                claim,
                participants: (0..self.pick([0, 1, 1, 1, 2])).map(|_| self.part()).collect(),
                protocol: self.pick([CommitProtocol::Parallel, CommitProtocol::Classic]),
            },
            15..18 => Operation::Prepare { coordinator: range, txn, expires_ts, part: self.part() },
            18..21 => Operation::Stage { range, request: self.chunk(range) },
            21 => Operation::Discard { range, txn, expires_ts },
            22 => Operation::Rollback { range, claim },
            23 => Operation::KeepLocks { range, claim },
            24 => Operation::FindOutcome { range, txn, expires_ts },
            25..27 => Operation::ChangeLocks { range, owner: txn, change: self.lock_change() },
            27 => Operation::Get { range, key: self.key(range), kind: self.lease_step() },
            _ => self.inquiry(),
        }
    }

    fn lock_change(&mut self) -> LockChange {
        let (first, end) = (self.pick(NUMBERS), self.pick(NUMBERS));
        self.pick([
            LockChange::Release(first..end),
            LockChange::Overtake(first),
            LockChange::Wound(first),
        ])
    }

    fn lease_step(&mut self) -> ReadKind {
        let give_back = LeaseStep::GiveBack { used_ts: self.ts() };
        let step = self.pick([LeaseStep::Take, LeaseStep::AwaitRecall, give_back]);
        ReadKind::RecallableLease { holder: self.txn(), step }
    }

    fn inquiry(&mut self) -> Operation {
        let (first_ts, last_ts) = (self.ts(), self.ts());
        let number = self.pick([0, 1, u64::MAX]);
        self.pick([
            Operation::KeepVersions { at_ts: first_ts },
            Operation::LockWaits,
            Operation::Protect(Protection::Snapshots { first_ts: first_ts.min(last_ts), last_ts }),
            Operation::MapPart(MapQuery::Since(number)),
            Operation::MapPart(MapQuery::Page { checksum: 0, offset_bytes: number }),
        ])
    }

    fn pick<T, const N: usize>(&mut self, values: [T; N]) -> T {
        self.random.choice(values).expect("there are some")
    }

    /// Returns `usual` most of the time, so that many requests pass the first checks.
    fn mostly<T, const N: usize>(&mut self, usual: T, others: [T; N]) -> T {
        if self.random.u8(0..10) > 0 { usual } else { self.pick(others) }
    }

    fn range(&mut self) -> RangeId {
        let existing = self.random.u32(1..=self.prefixes.len() as u32);
        RangeId(self.mostly(existing, [0, 0, 99, u32::MAX]))
    }

    fn txn(&mut self) -> TxnId {
        TxnId { session: self.session, sequence: self.pick(SEQUENCES) }
    }

    fn ts(&mut self) -> Timestamp {
        let (now_ts, by_us) = (self.now_ts, self.pick([0, 20_000, 500_000, 1 << 40]));
        let near = self.pick([now_ts.saturating_sub_us(by_us), now_ts.saturating_add_us(by_us)]);
        self.pick([near, near, near, Timestamp::ZERO, Timestamp::MAX])
    }

    fn expiry(&mut self) -> Timestamp {
        let other_ts = self.ts();
        self.mostly(self.now_ts.saturating_add_us(3_000_000), [other_ts])
    }

    fn key(&mut self, range: RangeId) -> Bytes {
        let range = self.mostly(range.0 as usize, [1]).clamp(1, self.prefixes.len());
        let end = self.pick(["", "a", "a\0", "b", "c", "d"]);
        [&self.prefixes[range - 1], end.as_bytes()].concat().into()
    }

    fn claim(&mut self) -> LockClaim {
        let start_ts = self.random.bool().then(|| self.ts());
        let fresh = LockClaim { owner: self.txn(), start_ts, token: None };
        let granted = self.random.choice(&self.granted).copied().unwrap_or(fresh);
        // The next number belongs to another transaction.
        let token = granted.token.map(|it| LockToken { number: it.number.wrapping_add(1), ..it });
        let usual = self.pick([fresh, fresh, granted]);
        self.mostly(usual, [LockClaim { token, ..granted }])
    }

    fn kind(&mut self) -> ReadKind {
        if self.random.bool() {
            let (exclusive, waits) = (self.random.bool(), self.random.bool());
            let mut locking = Locking { waits, ..Locking::new(self.claim(), exclusive) };
            if locking.claim.owner.is_patient() {
                (locking.is_narrow, locking.number) = (self.random.bool(), self.pick(NUMBERS));
            }
            return ReadKind::Locking(locking);
        }
        let (ts, max_us) = (self.ts(), self.pick([0, 1_000_000, u64::MAX]));
        let stale = ReadKind::Stale { max_us, at_least: ts };
        self.pick([
            ReadKind::Latest,
            ReadKind::LatestOfKey,
            ReadKind::Snapshot,
            ReadKind::AsOf(ts),
            stale,
        ])
    }

    fn scan(&mut self, range: RangeId) -> ScanRequest {
        ScanRequest {
            range,
            begin: self.key(range),
            end: Some(self.key(range)),
            backward: self.random.bool(),
            max_rows: self.pick([0, 1, u32::MAX]),
            after_ts: self.random.bool().then(|| self.ts()),
        }
    }

    fn commit(&mut self, range: RangeId) -> Commit {
        let mut commit = Commit::new();
        commit.wants_results = self.mostly(false, [true]);
        for _ in 0..self.pick([0, 1, 1, 2]) {
            let (key, number) = (self.key(range), self.pick([1, i64::MIN, i64::MAX]));
            match self.random.u8(0..9) {
                0 => commit = commit.delete(key),
                1 => commit = commit.compute(key, Arithmetic::Add(number)),
                2 => {
                    commit = commit
                        .expect(key, self.pick([Expected::Absent, Expected::StaysAtLeast(number)]));
                }
                3 => commit.add_deleted_span(Span { begin: key, end: Some(self.key(range)) }),
                4 | 5 => commit.staged_chunks = self.mostly(1, [2, u16::MAX]),
                _ => commit = commit.put(key, vec![0; 8]),
            }
        }
        commit
    }

    fn request(&mut self, range: RangeId) -> CommitRequest {
        let (txn, settled_below) = (self.txn(), self.mostly(0, [1, u64::MAX]));
        CommitRequest { txn, settled_below, expires_ts: self.expiry(), commit: self.commit(range) }
    }

    fn part(&mut self) -> Participant {
        let (range, is_sent) = (self.range(), self.random.bool());
        let CommitRequest { settled_below, commit, .. } = self.request(range);
        Participant { range, settled_below, claim: self.claim(), commit, is_sent }
    }

    fn chunk(&mut self, range: RangeId) -> StageRequest {
        let (put, other) = (Commit::new().put(self.key(range), vec![0; 8]), self.commit(range));
        StageRequest {
            txn: self.txn(),
            expires_ts: self.expiry(),
            number: self.mostly(0, [1, 1, u16::MAX]),
            writes: self.mostly(put, [other]),
            later_bytes: self.mostly(0, [8, u32::MAX]),
        }
    }
}

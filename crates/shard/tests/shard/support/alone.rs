//! A shard alone with its log and its tables, driven in virtual time.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_map::Bootstrap;
use palisade_shard::{
    ColdRow, ColdSpan, ConnectionId, FetchedRows, Inbox, Input, ReadNow, Replayed, Runtime,
    ShardConfig, ShardEffects, ShardLog, TICK_US, TableFormat,
};
use palisade_wal::{Position, WalError};
use palisade_wire::{
    Commit, CommitRequest, Mode, Operation, Outcome, Page, RangeId, ReadKind, Rejection, Request,
    ScanRequest, SessionId, StorageStatus, TxnId,
};

use super::{bootstrap, bounded_log::BoundedLog, config, memory_tables::MemoryTables};

const SEGMENT_BYTES: u64 = 64 << 10;
const CLOCK_BOUND_US: u64 = 10;
const RESERVE_BYTES: u64 = 256 << 10;
pub(crate) const LIMIT_BYTES: u64 = 16 << 20;
/// Size of a slot for a table.
pub(crate) const TABLE_BYTES: usize = 64 << 10;
pub(crate) const VALUE_BYTES: usize = 4_000;

/// A shard alone with its log, driven in virtual time.
pub(crate) struct Alone {
    pub(crate) runtime: Runtime<BoundedLog, Option<MemoryTables>>,
    config: ShardConfig,
    /// The retention of the next start, in microseconds. 0 for no history.
    pub(crate) history_us: u64,
    pub(crate) now_us: u64,
    /// The error bound of the clock in the next turns.
    pub(crate) clock_bound_us: u64,
    sequence: u64,
    answers: BTreeMap<u64, Outcome>,
    looped_back: Vec<Input>,
}

impl Alone {
    pub(crate) fn new() -> Self {
        Self::with_ranges(1)
    }

    pub(crate) fn with_ranges(ranges: u16) -> Self {
        Self::create(scaled(ranges), None, LIMIT_BYTES)
    }

    /// Starts a shard whose rows go to tables, with memory for `memory_bytes` bytes of them.
    pub(crate) fn with_tables(tables: MemoryTables, memory_bytes: u64) -> Self {
        Self::create(ShardConfig { memory_bytes, ..scaled(1) }, Some(tables), LIMIT_BYTES)
    }

    /// Starts a shard like [`Alone::with_tables`], whose log is never the limit.
    pub(crate) fn with_large_log(ranges: u16, memory_bytes: u64) -> Self {
        let config = ShardConfig { memory_bytes, ..scaled(ranges) };
        Self::create(config, Some(MemoryTables::new(100_000)), 64 * LIMIT_BYTES)
    }

    /// Starts a shard that keeps a history.
    pub(crate) fn with_history(tables: MemoryTables, ranges: u16, history_us: u64) -> Self {
        Self::create(ShardConfig { history_us, ..scaled(ranges) }, Some(tables), LIMIT_BYTES)
    }

    /// Starts a shard with the least log that a node accepts: six segments of half a reserve.
    pub(crate) fn with_least_log(config: ShardConfig) -> Self {
        let mut log = BoundedLog::new(config.log_reserve_bytes / 2, 0);
        log.set_limit(3 * config.log_reserve_bytes);
        Self::start(config, 0, Some(MemoryTables::new(100_000)), |_| log)
    }

    /// Starts a shard whose files have the proportions of a node's, and no near limit.
    pub(crate) fn with_growing_files(config: ShardConfig) -> Self {
        let log = BoundedLog::new(2 * config.log_reserve_bytes, 512 * config.log_reserve_bytes);
        let tables = MemoryTables::growing(config.tables.table_bytes as u64);
        Self::start(config, 0, Some(tables), |_| log)
    }

    pub(crate) fn create(
        config: ShardConfig,
        tables: Option<MemoryTables>,
        limit_bytes: u64,
    ) -> Self {
        Self::start(config, 0, tables, |_| BoundedLog::new(SEGMENT_BYTES, limit_bytes))
    }

    fn start(
        config: ShardConfig,
        now_us: u64,
        tables: Option<MemoryTables>,
        open: impl FnOnce(&mut Replayed) -> BoundedLog,
    ) -> Self {
        let ranges = config.shape.as_ref().unwrap().range_map();
        let open = |replayed: &mut _| Ok::<_, WalError>((open(replayed), tables));
        let runtime = Runtime::recover(config.clone(), ranges, || now(now_us), open).unwrap();
        let (history_us, sequence, answers) = (config.history_us, now_us, BTreeMap::new());
        let clock_bound_us = CLOCK_BOUND_US;
        let mut alone = Self {
            runtime,
            config,
            history_us,
            now_us,
            clock_bound_us,
            sequence,
            answers,
            looped_back: Vec::new(),
        };
        alone.run_for(1_000_000);
        alone
    }

    /// Ends the process, and starts again from the log.
    pub(crate) fn restart(self) -> Self {
        let Self { runtime, config, history_us, now_us, .. } = self;
        let tables = runtime.tables().as_ref().map(MemoryTables::restarted);
        let config = ShardConfig { history_us, ..config };
        Self::start(config, now_us + 1_000_000, tables, |replayed| {
            runtime.log().restarted(replayed)
        })
    }

    /// Returns the newest value of a key.
    pub(crate) fn get(&mut self, key: u64) -> Option<Bytes> {
        self.try_to_get(key).unwrap_or_else(|rejection| panic!("{key}: {rejection}"))
    }

    /// Returns the newest value of a key, or why it can't be read.
    pub(crate) fn try_to_get(&mut self, key: u64) -> Result<Option<Bytes>, Rejection> {
        self.read(key, ReadKind::Latest)
    }

    /// Returns the value of a key, or why it can't be read.
    pub(crate) fn read(&mut self, key: u64, kind: ReadKind) -> Result<Option<Bytes>, Rejection> {
        let (range, key) = (RangeId(1), Bytes::from(format!("key {key:08}")));
        match self.request(Operation::Get { range, key, kind }) {
            Outcome::Value { value, .. } => Ok(value),
            Outcome::Rejected(rejection) => Err(rejection),
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Begins a read of a key without a turn.
    pub(crate) fn get_now(&self, key: u64) -> Option<ReadNow<ColdRow>> {
        let key = format!("key {key:08}");
        self.runtime.shard().get_now(RangeId(1), key.as_bytes(), None, now(self.now_us))
    }

    /// Begins or continues a read of a page without a turn.
    pub(crate) fn page_now(
        &self,
        (begin, end): (u64, u64),
        backward: bool,
        rows: &FetchedRows,
    ) -> Option<ReadNow<ColdSpan>> {
        let [begin, end] = [begin, end].map(|key| Bytes::from(format!("key {key:08}")));
        let (range, now) = (RangeId(1), now(self.now_us));
        let scan =
            ScanRequest { range, begin, end: Some(end), backward, max_rows: 40, after_ts: None };
        self.runtime.shard().page_now(&scan, now.wall.last_passed(), rows, now)
    }

    /// Returns the first page of a span, or the last one if `backward`.
    pub(crate) fn scan(&mut self, begin: Bytes, end: Bytes, backward: bool) -> Page {
        let (range, kind, end) = (RangeId(1), ReadKind::Latest, Some(end));
        let scan = ScanRequest { range, begin, end, backward, max_rows: 100, after_ts: None };
        match self.request(Operation::Scan { scan, kind }) {
            Outcome::Page { page, .. } => *page,
            outcome => panic!("{outcome:?}"),
        }
    }

    pub(crate) fn turn(&mut self, inputs: Vec<Input>) {
        let mut inbox = Inbox::default();
        inputs.into_iter().for_each(|input| inbox.push(input));
        let mut now = now(self.now_us);
        now.wall = Interval::around(now.wall.reading_us(), self.clock_bound_us);
        let ShardEffects { appends, replies, installs, relays, .. } =
            self.runtime.turn(&mut inbox, now);
        self.runtime.write(appends).expect("the log is never full");
        self.answers
            .extend(replies.into_iter().map(|(_, reply)| (reply.request_id, reply.outcome)));
        let _ = self.runtime.maintain(self.now_us);
        self.looped_back.extend(installs.into_iter().map(Input::Install));
        self.looped_back.extend(relays.into_iter().map(|it| Input::Relayed(it.into())));
    }

    /// Runs like [`Alone::run_for`], and delivers the shard's messages to itself, which plans need.
    pub(crate) fn run_plans_for(&mut self, us: u64) {
        for _ in 0..us / TICK_US {
            let inputs = self.looped_back.split_off(0);
            self.tick(inputs);
        }
    }

    /// Lets the time of one tick pass, in which a sync ends.
    pub(crate) fn tick(&mut self, mut inputs: Vec<Input>) {
        self.turn(inputs.split_off(0));
        self.now_us += TICK_US;
        let mut inputs = vec![Input::Tick];
        if let Some(plan) = self.runtime.sync_plan() {
            inputs.push(self.runtime.synced(&plan));
        }
        self.turn(inputs);
    }

    pub(crate) fn run_for(&mut self, us: u64) {
        for _ in 0..us / TICK_US {
            self.tick(Vec::new());
        }
    }

    pub(crate) fn commit(&mut self, commit: Commit) -> Outcome {
        self.commit_in(RangeId(1), commit)
    }

    pub(crate) fn commit_in(&mut self, range: RangeId, commit: Commit) -> Outcome {
        let operation = self.operation(SessionId(1), range, commit);
        self.request(operation)
    }

    /// Returns the next commit of a session whose earlier ones are all settled.
    pub(crate) fn operation(
        &mut self,
        session: SessionId,
        range: RangeId,
        commit: Commit,
    ) -> Operation {
        self.sequence += 1;
        let txn = TxnId { session, sequence: self.sequence };
        let expires_ts = Timestamp::from_physical_us(1_000_000_000 + self.now_us + 60_000_000);
        let request = CommitRequest { txn, settled_below: self.sequence, expires_ts, commit };
        Operation::Commit { range, request, claim: None }
    }

    /// Starts a request without letting time pass, and returns its id.
    pub(crate) fn send(&mut self, operation: Operation) -> u64 {
        self.sequence += 1;
        let request = Request::new(self.sequence, operation);
        self.turn(vec![Input::Request { connection: ConnectionId(1), request }]);
        self.sequence
    }

    /// Starts requests in one turn. Returns their outcomes, and their number of entries in range 1.
    pub(crate) fn request_together(&mut self, operations: Vec<Operation>) -> (Vec<Outcome>, u64) {
        let last_index = |this: &Self| {
            let mut views = this.runtime.shard().views();
            views.find(|view| view.range() == RangeId(1)).unwrap().last_index()
        };
        let before = last_index(self);
        let ids = self.sequence + 1..=self.sequence + operations.len() as u64;
        self.sequence = *ids.end();
        let requests = ids.clone().zip(operations).map(|(id, it)| Request::new(id, it));
        let connection = ConnectionId(1);
        self.tick(requests.map(|request| Input::Request { connection, request }).collect());
        self.run_for(20 * TICK_US);
        let outcomes = ids.map(|id| self.take_answer(id).expect("a request is answered"));
        (outcomes.collect(), last_index(self) - before)
    }

    /// Returns the answer to a request once, if it has arrived.
    pub(crate) fn take_answer(&mut self, id: u64) -> Option<Outcome> {
        self.answers.remove(&id)
    }

    pub(crate) fn request(&mut self, operation: Operation) -> Outcome {
        self.sequence += 1;
        let request = Request::new(self.sequence, operation);
        self.tick(vec![Input::Request { connection: ConnectionId(1), request }]);
        for _ in 0..300 {
            if let Some(outcome) = self.answers.remove(&self.sequence) {
                return outcome;
            }
            self.tick(Vec::new());
        }
        panic!("a request is not answered");
    }

    /// Writes `per_commit` values to the keys from `first` on.
    pub(crate) fn put(&mut self, first: u64, per_commit: u64) -> Outcome {
        let mut commit = Commit::new();
        for key in first..first + per_commit {
            commit = commit.put(format!("key {key:08}"), vec![key as u8; VALUE_BYTES]);
        }
        self.commit(commit)
    }

    pub(crate) fn delete(&mut self, key: u64) -> Outcome {
        self.commit(Commit::new().delete(format!("key {key:08}")))
    }

    pub(crate) fn tables(&mut self) -> &mut MemoryTables {
        self.runtime.tables_mut().as_mut().expect("the shard has tables")
    }

    pub(crate) fn storage(&self) -> StorageStatus {
        self.runtime.shard().status(now(self.now_us)).storage
    }

    pub(crate) fn end(&self) -> Position {
        self.runtime.log().space().end
    }

    pub(crate) fn state_bytes(&self) -> u64 {
        self.runtime.shard().state_bytes()
    }

    /// Writes new keys until a commit is refused for another reason than a full log. Returns the
    /// number of keys, and the refusal.
    pub(crate) fn fill_until_refused(&mut self) -> (u64, Outcome) {
        let mut keys = 0;
        loop {
            match self.put(keys, 8) {
                Outcome::Committed { .. } => keys += 8,
                Outcome::Rejected(Rejection::LogFull) => {}
                outcome => return (keys, outcome),
            }
        }
    }

    /// Fills the state up to `bytes`. Returns the number of keys.
    pub(crate) fn fill(&mut self, bytes: u64) -> u64 {
        let mut keys = 0;
        while self.state_bytes() < bytes {
            match self.put(keys, 8) {
                Outcome::Committed { .. } => keys += 8,
                outcome => assert_eq!(outcome, Outcome::Rejected(Rejection::LogFull)),
            }
        }
        keys
    }
}

/// Returns the configuration of a shard with twice `ranges` ranges and the sizes of production.
pub(crate) fn full_size(ranges: u16) -> ShardConfig {
    config(&Bootstrap { ranges_per_mode: ranges, ..bootstrap(Mode::Raft) })
}

/// Returns a configuration like [`full_size`], whose log and tables fill up sooner.
pub(crate) fn scaled(ranges: u16) -> ShardConfig {
    ShardConfig {
        log_reserve_bytes: RESERVE_BYTES,
        snapshot_part_bytes: 8 << 10,
        tables: TableFormat {
            table_bytes: TABLE_BYTES,
            inline_bytes: 16 << 10,
            ..TableFormat::default()
        },
        ..full_size(ranges)
    }
}

pub(crate) fn now(us: u64) -> Now {
    Now { monotonic_us: us + 1, wall: Interval::around(1_000_000_000 + us, CLOCK_BOUND_US) }
}

pub(crate) fn is_committed(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Committed { .. })
}

/// Repeats a request that is refused while the log has no room, as clients do until a deadline.
#[track_caller]
pub(crate) fn retry(request: impl FnMut() -> Outcome) {
    retry_for_timestamp(request);
}

/// Repeats a request like [`retry`], and returns the timestamp of its commit.
#[track_caller]
pub(crate) fn retry_for_timestamp(mut request: impl FnMut() -> Outcome) -> Timestamp {
    let mut outcome = request();
    for _ in 0..1_000 {
        if let Outcome::Committed { commit_ts, .. } = outcome {
            return commit_ts;
        }
        outcome = request();
    }
    panic!("{outcome:?}");
}

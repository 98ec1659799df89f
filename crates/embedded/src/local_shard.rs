//! A shard of a database, with a router for the calls that begin there.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use palisade_client::{ClientError, ClientState, Command};
use palisade_clock::{Now, Timestamp};
use palisade_map::{MapUpdate, Topology};
use palisade_router::{CallId, Router, RouterEffect, RouterInput, ScanSpan};
use palisade_shard::{
    ColdRow, ColdSpan, ConnectionId, FetchedRows, Inbox, Input, ReadNow, Runtime, ShardEffects,
    ShardLog, ShardTables, StopError, TICK_US, TableReadId,
};
use palisade_txn::Batchable;
use palisade_wal::{BlockingSync, Position, SyncPlan, TableFile, TableReader, WalError};
use palisade_wire::{
    ClusterVersion, Operation, Outcome, PeerAddress, RangeId, ReadKind, ScanRequest, ShardId,
};

use crate::{
    ceiling::Ceiling,
    clock::Clock,
    drawn_reads::DrawnReads,
    first_reads::FirstReads,
    log::{EmbeddedLog, PendingSync},
    messages::{Message, Neighbours},
    routes::{FirstKey, Routes},
};

/// Time between two renewals of the open snapshots and open transactions, in microseconds. Half of
/// the second for which every version is kept: an immediate read does not extend that.
pub(crate) const RENEWAL_US: u64 = 500_000;

/// Time between two ticks while the database opens, in microseconds.
const START_TICK_US: u64 = 100;

/// Turns of one run, at most. The timer continues what is left.
const MAX_TURNS: u32 = 4;

/// So many commits are worth a turn during a sync.
const MAX_DEFERRED_COMMITS: usize = 32;

/// Shorter waits spin, in microseconds: a thread that sleeps would wake too late.
const SPIN_US: u64 = 5;

/// A shorter suspension may be a pause between the readings of two clocks, in microseconds.
const MIN_SUSPENSION_US: u64 = 500_000;

/// A shard and its log, and the router that sends the calls to it.
pub(crate) struct LocalShard {
    at: PeerAddress,
    /// The range of a database with one shard, whose map never changes.
    only_range: Option<RangeId>,
    routes: Routes,
    /// The ranges of this shard that can't answer immediate reads until they have a leader.
    unready: Vec<RangeId>,
    drawn_reads: DrawnReads,
    first_reads: FirstReads,
    neighbours: Neighbours,
    router: Router,
    /// Empty between steps; kept for its capacity.
    effects: Vec<RouterEffect>,
    runtime: LocalRuntime,
    inbox: Inbox,
    /// The commits in the inbox that need no turn before the sync in progress has ended. `None`
    /// without such a sync.
    deferred_commits: Option<usize>,
    clock: Clock,
    /// The suspensions of which the shard knows, in total.
    suspended_us: u64,
    /// `None` for a database in memory.
    ceiling: Option<Arc<Ceiling>>,
    client: Arc<ClientState>,
    /// Time between two ticks while no replica needs them, in microseconds.
    quiet_tick_us: u64,
    /// When the next tick is due. This and the times below are on the clock's monotonic scale.
    tick_due_us: u64,
    /// When the next turn is due without an input.
    turn_due_us: u64,
    renewal_due_us: u64,
    /// True while the database opens.
    is_starting: bool,
}

/// What runs the shard and its log.
pub(crate) type LocalRuntime = Runtime<EmbeddedLog, Option<TableFile<TableReadId>>>;

/// The replies to calls, by their ids.
pub(crate) type Replies = Vec<(u64, Result<Outcome, ClientError>)>;

impl LocalShard {
    pub(crate) fn new(
        (at, routes): (PeerAddress, Routes),
        neighbours: Neighbours,
        mut router: Router,
        runtime: LocalRuntime,
        (clock, ceiling): (Clock, Option<Arc<Ceiling>>),
        client: Arc<ClientState>,
        quiet_tick_us: u64,
    ) -> Self {
        let (mut effects, now_us) = (Vec::new(), clock.now_us());
        for shard in neighbours.all() {
            let connected =
                RouterInput::Connected { at: PeerAddress { shard, ..at }, round_trip_us: 0 };
            router.step(connected, now_us, &mut effects);
        }
        let map = routes.map();
        let mut shard = Self {
            at,
            only_range: (neighbours.all().count() == 1).then(|| map.find(&[]).range),
            routes,
            unready: Vec::new(),
            drawn_reads: DrawnReads::default(),
            first_reads: FirstReads::default(),
            neighbours,
            router,
            effects,
            runtime,
            inbox: Inbox::default(),
            deferred_commits: None,
            clock,
            suspended_us: 0,
            ceiling,
            client,
            quiet_tick_us,
            tick_due_us: 0,
            turn_due_us: 0,
            renewal_due_us: now_us + RENEWAL_US,
            is_starting: true,
        };
        shard.install(&map.updates(), &mut Vec::new());
        shard
    }

    /// Returns true if the shard knows the latest map, and leads its ranges. A range that a crash
    /// has left sealed does not count, because it needs messages of other shards.
    pub(crate) fn is_ready(&self) -> bool {
        let shard = self.runtime.shard();
        let replays_map = self.at.shard == ShardId(0)
            && self.only_range.is_none()
            && shard.control_lease(self.clock.now()).is_none();
        shard.is_admitted() && !replays_map && self.unready.is_empty()
    }

    /// Ends the fast ticks of a start, and begins to maintain the log.
    pub(crate) fn end_start(&mut self) {
        self.is_starting = false;
    }

    /// Passes the changes that range 0 has applied here to all shards, and then to the callers.
    fn publish(&mut self, updates: &Arc<[MapUpdate]>, replies: &mut Replies) {
        for other in self.neighbours.all().filter(|shard| *shard != self.at.shard) {
            self.neighbours.send(other, Message::Install(updates.clone()));
        }
        self.install(updates, replies);
        self.routes.replace(self.runtime.shard().range_map().clone());
    }

    /// Installs changes of the range map in the shard and in its router.
    fn install(&mut self, updates: &[MapUpdate], replies: &mut Replies) {
        let (now, shard) = (self.clock.now(), self.runtime.shard_mut());
        updates.iter().for_each(|update| shard.step(Input::Install(update.clone()), now));
        let ranges = shard.range_map().clone();
        let own = ranges.ranges()[1..].iter().filter(|it| it.is_at(self.at) && !it.is_switching);
        self.unready = own.map(|known| known.range).collect();
        let Topology { cluster_id, ref nodes, .. } = *self.router.topology();
        let topology = Topology { cluster_id, nodes: nodes.clone(), ranges, now_ts: None };
        self.step(RouterInput::Found(Box::new(topology)), now.monotonic_us, replies);
        self.tick_due_us = 0;
    }

    /// Returns the range of a key. It may be in another shard, which makes an immediate read fail.
    fn range_of(&self, first: FirstKey<'_>) -> RangeId {
        self.only_range.unwrap_or_else(|| first.range_in(self.runtime.shard().range_map()).range)
    }

    /// Lets the shard use a version. No other node must agree.
    pub(crate) fn use_version(&mut self, version: ClusterVersion) {
        self.runtime.shard_mut().set_node_versions(version, version);
    }

    /// Takes in a message of another shard.
    pub(crate) fn receive(&mut self, message: Message, replies: &mut Replies) {
        match message {
            Message::Request { from, request } => {
                self.inbox.push(Input::Request { connection: connection_of(from), request });
            }
            Message::Response { from, response } => {
                let now_us = self.clock.now_us();
                self.step(RouterInput::Answer { from, response }, now_us, replies);
            }
            Message::Relayed(envelope) => self.inbox.push(Input::Relayed(envelope)),
            Message::Install(updates) => self.install(&updates, replies),
            Message::KeepVersions(at_ts) => {
                let now_us = self.clock.now_us();
                self.step(RouterInput::KeepVersions(at_ts), now_us, replies);
            }
            Message::CeilingRaised => self.turn_due_us = 0,
            Message::Stopped(_) => unreachable!("the machine ends with it"),
        }
    }

    /// Ends all other shards, because this one has stopped.
    pub(crate) fn stop_others(&self, reason: &ClientError) {
        for other in self.neighbours.all().filter(|shard| *shard != self.at.shard) {
            self.neighbours.send(other, Message::Stopped(reason.clone()));
        }
    }

    /// Reads a key without a turn, if nothing must be waited for.
    pub(crate) fn get(&self, key: &[u8], kind: ReadKind) -> Option<ReadNow<ColdRow>> {
        let now = self.clock.now_for_read();
        let at_ts = match kind {
            ReadKind::Latest | ReadKind::LatestOfKey => {
                if self.has_deferred_commits() && self.inbox.has_write_of(key) {
                    return None;
                }
                None
            }
            _ => Some(self.timestamp_of(kind, now)?),
        };
        let range = self.range_of(FirstKey::At(key));
        let read = self.runtime.shard().get_now(range, key, at_ts, now);
        if self.only_range.is_none() && read.is_some() {
            let get = || Operation::Get { range, key: Bytes::copy_from_slice(key), kind };
            self.drawn_reads.offer(get);
        }
        read
    }

    /// Returns a reader for the rows that [`LocalShard::get`] does not find in memory.
    pub(crate) fn table_reader(&self) -> Option<TableReader> {
        self.runtime.tables().as_ref().map(TableFile::blocking_reader)
    }

    /// Returns where the log's active segment begins.
    pub(crate) fn active_segment(&self) -> Position {
        self.runtime.log().space().active
    }

    /// Requests the checkpoints that release the log before `position`. Returns false if it is
    /// released, or if the file of the tables can't grow.
    ///
    /// # Errors
    ///
    /// A table could not be written. The shard must stop.
    pub(crate) fn request_release(&mut self, position: Position) -> Result<bool, WalError> {
        let tables = self.runtime.tables_mut().progress()?;
        let (shard, log) = (self.runtime.shard(), self.runtime.log());
        if tables.slots >= tables.max_slots || log.space().first >= position {
            return Ok(false);
        }
        let applied = |group| shard.view(RangeId(group)).map_or(0, |view| view.applied_index());
        let retained: Vec<_> = log.retained(applied).collect();
        self.runtime.shard_mut().compact(&retained);
        self.inbox.push(Input::Tick);
        Ok(true)
    }

    /// Returns true if there is memory for more rows.
    pub(crate) fn has_memory_left(&self) -> bool {
        self.runtime.shard().has_memory_left()
    }

    /// Keeps rows in memory that a caller has read from tables.
    pub(crate) fn keep(&mut self, first: FirstKey<'_>, rows: &FetchedRows) {
        // A child ignores the rows of its parent: they are of another manifest.
        let range = self.range_of(first);
        self.runtime.shard_mut().keep(range, rows);
    }

    /// Reads a page of a scan without a turn, if nothing must be waited for. `rows` are those that
    /// the caller has read for it.
    pub(crate) fn page(
        &self,
        span: &ScanSpan,
        kind: ReadKind,
        rows: &FetchedRows,
    ) -> Option<ReadNow<ColdSpan>> {
        if span.after_ts.is_some() {
            return None;
        }
        let now = self.clock.now_for_read();
        let at_ts = self.timestamp_of(kind, now)?;
        let ScanSpan { begin, end, backward, max_rows, after_ts } = span.clone();
        let range = self.range_of(FirstKey::of_scan(span));
        let scan = ScanRequest { range, begin, end, backward, max_rows, after_ts };
        let read = self.runtime.shard().page_now(&scan, at_ts, rows, now);
        if self.only_range.is_none() && matches!(read, Some(ReadNow::Done(_))) {
            self.drawn_reads.offer(|| Operation::Scan { scan, kind });
        }
        read
    }

    /// Returns the timestamp of a snapshot read, or `None` if the shard must choose it.
    fn timestamp_of(&self, kind: ReadKind, now: Now) -> Option<Timestamp> {
        match kind {
            ReadKind::AsOf(at_ts) => Some(at_ts),
            ReadKind::Snapshot if !self.has_deferred_commits() => {
                // No acknowledged commit is later, because there is no other clock.
                let at_ts = now.wall.last_passed();
                self.want_ceiling(at_ts);
                Some(at_ts)
            }
            _ => None,
        }
    }

    fn want_ceiling(&self, ts: Timestamp) {
        self.ceiling.iter().for_each(|ceiling| ceiling.want(ts));
    }

    /// Passes a call to the shard.
    pub(crate) fn start(&mut self, id: u64, command: Command, replies: &mut Replies) {
        let Command { call, deadline, timeout_us, is_restore } = command;
        let (id, deadline_us) = (CallId(id), self.clock.monotonic_us(deadline));
        let now = self.clock.now();
        if self.only_range.is_none() {
            self.first_reads.start(id, call.unbound(), now);
        }
        self.step(
            RouterInput::Start { id, call, deadline_us, timeout_us, is_restore },
            now.monotonic_us,
            replies,
        );
    }

    /// Runs turns while there are inputs, up to a limit.
    ///
    /// # Errors
    ///
    /// The shard must stop, as if the process had crashed before the write that failed.
    pub(crate) fn run(&mut self, replies: &mut Replies) -> Result<(), StopError> {
        for _ in 0..MAX_TURNS {
            let now_us = self.clock.now_us();
            self.pass_time(now_us, replies);
            let is_due = now_us >= self.turn_due_us.min(self.tick_due_us);
            if !is_due && !self.has_input() {
                break;
            }
            self.turn(replies)?;
            if self.inbox.is_empty() {
                self.spin_until_due();
            }
        }
        Ok(())
    }

    /// Takes in what is due by now.
    fn pass_time(&mut self, now_us: u64, replies: &mut Replies) {
        if self.router.next_due_us().is_some_and(|due_us| due_us <= now_us) {
            self.step(RouterInput::Tick, now_us, replies);
        }
        // Before the tick, because that collects versions which are no longer needed.
        if self.renewal_due_us <= now_us {
            self.renewal_due_us = now_us + RENEWAL_US;
            let client = self.client.clone();
            // The router of the first shard sends them to all shards.
            if self.at.shard == ShardId(0) {
                client.renewals().for_each(|renewal| self.step(renewal, now_us, replies));
                self.ceiling.iter().for_each(|ceiling| ceiling.check_wall_clock());
            }
            if let Some(renewal) = self.first_reads.renewal() {
                self.step(renewal, now_us, replies);
            }
            client.count_retries(self.router.take_retries());
        } else if self.tick_due_us <= now_us {
            self.drawn_reads.count_in(self.runtime.shard_mut());
            self.inbox.push(Input::Tick);
            self.tick_due_us = now_us + self.quiet_tick_us;
        }
    }

    /// Runs a turn and carries out its effects.
    fn turn(&mut self, replies: &mut Replies) -> Result<(), StopError> {
        let now = self.clock.now();
        let suspension_us = self.clock.suspended_us(now).saturating_sub(self.suspended_us);
        if suspension_us >= MIN_SUSPENSION_US {
            self.suspended_us += suspension_us;
            self.runtime.shard_mut().exclude_suspension(suspension_us, now);
        }
        if let Some(ceiling) = &self.ceiling {
            self.runtime.shard_mut().set_ceiling(ceiling.durable_ts(), 0);
        }
        self.unready.retain(|range| !self.runtime.shard_mut().prepare_reads_now(*range, now));
        let effects = self.runtime.turn(&mut self.inbox, now);
        self.deferred_commits = self.deferred_commits.and(Some(0));
        self.want_ceiling(self.runtime.shard().wanted_ts());
        if effects.has_storage_work {
            let duration_us = self.clock.now_us() - now.monotonic_us;
            self.runtime.shard_mut().record_storage_turn(duration_us);
        }
        let ShardEffects {
            appends,
            sends,
            replies: mut answers,
            installs,
            relays,
            wake_after_us,
            ..
        } = effects;
        self.runtime.write(appends)?;
        if !installs.is_empty() && self.only_range.is_none() {
            self.publish(&installs.into(), replies);
        }
        for envelope in relays {
            let (to, envelope) = (envelope.to.shard, Box::new(envelope));
            if to == self.at.shard {
                self.inbox.push(Input::Relayed(envelope));
            } else {
                self.neighbours.send(to, Message::Relayed(envelope));
            }
        }
        for (connection, response) in answers.drain(..) {
            let from = self.at;
            if connection == connection_of(from.shard) {
                self.step(RouterInput::Answer { from, response }, now.monotonic_us, replies);
            } else {
                let to = ShardId(u16::try_from(connection.0).expect("a shard's number"));
                self.neighbours.send(to, Message::Response { from, response });
            }
        }
        self.runtime.shard_mut().reuse_lists(sends, answers);
        if let Some(sync @ PendingSync::Memory { .. }) = self.runtime.sync_plan() {
            self.inbox.push(self.runtime.synced(&sync));
        }
        if !self.is_starting {
            // Ignored: writes then fail with the cause.
            let _ = self.runtime.maintain(now.monotonic_us);
        }
        // A replica may have become active in this turn, and then needs a tick soon.
        if self.is_starting {
            self.tick_due_us = now.monotonic_us + START_TICK_US;
        } else if self.runtime.shard().active_replicas() > 0 || !self.unready.is_empty() {
            self.tick_due_us = self.tick_due_us.min(now.monotonic_us + TICK_US);
        }
        let due_us = [wake_after_us, self.runtime.backlog_due_us()].into_iter().flatten().min();
        self.turn_due_us = due_us.map_or(u64::MAX, |due_us| now.monotonic_us + due_us);
        Ok(())
    }

    /// Returns true if an input needs a turn, or a part of a table that was read.
    fn has_input(&self) -> bool {
        let deferred = self.deferred_commits.unwrap_or(0).min(MAX_DEFERRED_COMMITS);
        !self.inbox.has_only_requests(deferred)
            || self.runtime.tables().as_ref().is_some_and(TableFile::has_read)
    }

    /// No immediate read overtakes a deferred commit: a task may read before it awaits its put.
    fn has_deferred_commits(&self) -> bool {
        self.deferred_commits.is_some_and(|commits| commits > 0)
    }

    /// Returns true if the database has no other shard.
    pub(crate) fn is_alone(&self) -> bool {
        self.only_range.is_some()
    }

    /// Sets whether a sync is in progress, or is being delayed. No new commit could end before it,
    /// so small blind ones wait for each other meanwhile, and share a turn and an entry.
    pub(crate) fn set_syncing(&mut self, is_syncing: bool) {
        self.deferred_commits = is_syncing.then_some(0);
    }

    fn spin_until_due(&self) {
        let mut now_us = self.clock.now_us();
        while now_us < self.turn_due_us && self.turn_due_us - now_us <= SPIN_US {
            std::hint::spin_loop();
            now_us = self.clock.now_us();
        }
    }

    /// Steps the router and carries out its effects.
    fn step(&mut self, input: RouterInput, now_us: u64, replies: &mut Replies) {
        let mut effects = mem::take(&mut self.effects);
        self.router.step(input, now_us, &mut effects);
        for effect in effects.drain(..) {
            match effect {
                RouterEffect::Send { to, request } if to == self.at => {
                    if let Some(deferred) = &mut self.deferred_commits
                        && let Operation::Commit { request, claim: None, .. } = &request.operation
                        && Batchable::commit(&request.commit).is_some()
                    {
                        *deferred += 1;
                    }
                    let connection = connection_of(to.shard);
                    self.inbox.push(Input::Request { connection, request });
                }
                RouterEffect::Send { to, request } => {
                    let from = self.at.shard;
                    self.neighbours.send(to.shard, Message::Request { from, request });
                }
                RouterEffect::Complete { id, result } => {
                    self.first_reads.complete(id);
                    replies.push((id.0, result.map_err(ClientError::of_router)));
                }
                // No message between shards gets lost, so there is nothing to connect.
                RouterEffect::Connect(_) | RouterEffect::Reconnect(_) => {}
            }
        }
        self.effects = effects;
    }

    /// Returns when something is due next.
    pub(crate) fn due_us(&self) -> u64 {
        if self.has_input() {
            return 0;
        }
        let due_us = self.tick_due_us.min(self.turn_due_us).min(self.renewal_due_us);
        self.router.next_due_us().map_or(due_us, |router_us| router_us.min(due_us))
    }

    /// Returns how long it takes until something is due.
    pub(crate) fn until_due(&self) -> Duration {
        Duration::from_micros(self.due_us().saturating_sub(self.clock.now_us()))
    }

    /// Returns the next sync of a log in a directory.
    pub(crate) fn sync_plan(&self) -> Option<SyncPlan> {
        match self.runtime.sync_plan()? {
            PendingSync::Directory(plan) => Some(plan),
            PendingSync::Memory { .. } => None,
        }
    }

    /// Fails if a file of the directory was removed or replaced.
    pub(crate) fn check_files(&self) -> Result<(), WalError> {
        self.runtime.log().check_files()
    }

    /// Copies what a sync writes.
    pub(crate) fn copy_pages(&self, plan: &SyncPlan, sync: &mut BlockingSync) {
        self.runtime.log().copy_pages(plan, sync);
    }

    /// Takes in a sync that took `took_us` microseconds.
    pub(crate) fn synced(&mut self, plan: SyncPlan, took_us: u64) {
        let now_us = self.clock.now_us();
        let bytes = plan.pages.end - plan.pages.start;
        self.runtime.shard_mut().record_sync(bytes, took_us, now_us);
        self.inbox.push(self.runtime.synced(&PendingSync::Directory(plan)));
    }
}

/// Returns the connection of a shard's router to any shard.
fn connection_of(router: ShardId) -> ConnectionId {
    ConnectionId(router.0.into())
}

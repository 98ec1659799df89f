//! The state machine of an embedded database, which its callers run.

use std::{
    collections::BTreeSet,
    io, thread,
    time::{Duration, Instant},
};

use palisade_client::{Cause, ClientError, Command};
use palisade_shard::FetchedRows;
use palisade_sync::{Alarm, group_commit::Machine};
use palisade_wal::{BlockingSync, SyncPlan, WalError};
use palisade_wire::{ClusterVersion, Outcome};

use crate::{
    commit_delay::{CommitDelay, Delay},
    local_shard::{LocalShard, Replies},
    messages::Message,
    routes::FirstKey,
};

/// Time limit for a shard to become ready. After that, the first calls wait for it.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// A request of a caller.
pub(crate) enum Request {
    Call(Command),
    /// A message of another shard. The reply is not needed.
    Message(Message),
    /// Ends the shard. Answered once its files are closed.
    Close,
}

/// A slow step, which one thread carries out for all callers.
pub(crate) enum Flush {
    Delay(Delay),
    Sync(LogSync),
}

/// A sync of the log.
pub(crate) struct LogSync {
    plan: SyncPlan,
    sync: BlockingSync,
    pub(crate) result: io::Result<()>,
    took: Duration,
}

/// A shard of a database, and whether the database has closed or stopped.
pub(crate) struct EmbeddedMachine {
    /// `None` once the directory is released.
    shard: Option<Box<LocalShard>>,
    /// Why calls fail, once they do.
    ended: Option<ClientError>,
    /// The calls without a reply.
    pending: BTreeSet<u64>,
    /// The requests to close the database.
    closing: Vec<u64>,
    /// Replies to be passed on in the next run.
    replies: Replies,
    /// `None` while a sync is in progress.
    sync: Option<BlockingSync>,
    delay: CommitDelay,
    /// When the timer wakes, on the shard's clock.
    alarm: Alarm,
}

impl EmbeddedMachine {
    pub(crate) fn new(shard: LocalShard) -> Self {
        Self {
            shard: Some(Box::new(shard)),
            ended: None,
            pending: BTreeSet::new(),
            closing: Vec::new(),
            replies: Vec::new(),
            sync: Some(BlockingSync::default()),
            delay: CommitDelay::default(),
            alarm: Alarm::default(),
        }
    }

    /// Runs the shard until it is ready, so that the first call does not wait for that.
    ///
    /// # Errors
    ///
    /// [`ClientError::Stopped`] if the log cannot be written.
    pub(crate) fn start_up(&mut self) -> Result<(), ClientError> {
        let deadline = Instant::now() + START_TIMEOUT;
        while self.shard().is_some_and(|shard| !shard.is_ready()) && Instant::now() < deadline {
            self.run_alone();
        }
        self.shard.iter_mut().for_each(|shard| shard.end_start());
        self.ended.clone().map_or(Ok(()), Err)
    }

    /// Lets the shard use a version, to which the directory must have been raised.
    pub(crate) fn use_version(&mut self, version: ClusterVersion) {
        self.shard.iter_mut().for_each(|shard| shard.use_version(version));
    }

    /// Runs the shard until checkpoints have released all segments before the active one. Gives up
    /// at the `deadline`, or if the file of the tables can't grow.
    ///
    /// # Errors
    ///
    /// [`ClientError::Stopped`] if the log or the tables cannot be written.
    pub(crate) fn release_log(&mut self, deadline: Instant) -> Result<(), ClientError> {
        let position = self.shard().map_or(0, LocalShard::active_segment);
        while let (None, Some(shard)) = (&self.ended, &mut self.shard) {
            match shard.request_release(position) {
                Ok(true) if Instant::now() < deadline => self.run_alone(),
                Ok(_) => break,
                Err(error) => self.end(stopped(Cause::new(error))),
            }
        }
        self.ended.clone().map_or(Ok(()), Err)
    }

    /// Runs the shard, and syncs its log if that is needed. Otherwise waits until something is due,
    /// or until a table was read.
    fn run_alone(&mut self) {
        self.run(&mut Vec::new());
        if let Some(mut flush) = self.begin_flush() {
            Self::flush(&mut flush);
            self.end_flush(flush);
        } else if let Some(shard) = self.shard() {
            thread::park_timeout(shard.until_due());
        }
    }

    /// Returns the shard, unless the database has ended.
    pub(crate) fn shard(&self) -> Option<&LocalShard> {
        self.shard.as_deref().filter(|_| self.ended.is_none())
    }

    /// Keeps rows in memory that a caller has read from tables.
    pub(crate) fn keep(&mut self, first: FirstKey<'_>, rows: &FetchedRows) {
        if let Some(shard) = self.shard.as_mut().filter(|_| self.ended.is_none()) {
            shard.keep(first, rows);
        }
    }

    /// Returns how long the timer may sleep, or `None` if it must end. The timer calls this in
    /// its own thread.
    pub(crate) fn next_sleep(&mut self) -> Option<Duration> {
        let (due_us, sleep) = (self.shard()?.due_us(), self.shard()?.until_due());
        self.alarm.set(due_us);
        Some(sleep)
    }

    /// Wakes the timer if something has become due before it would wake.
    fn advance_timer(&mut self) {
        if let Some(due_us) = self.shard().map(LocalShard::due_us) {
            self.alarm.advance(due_us);
        }
    }

    /// Ends the database: calls fail from now on.
    fn end(&mut self, reason: ClientError) {
        // The error of a disk must not be lost because the database was closed meanwhile.
        let has_stopped = matches!(reason, ClientError::Stopped { .. });
        if let Some(shard) = self.shard().filter(|_| has_stopped) {
            shard.stop_others(&reason);
        }
        if self.ended.is_none() || has_stopped {
            self.ended = Some(reason);
        }
        self.alarm.ring();
    }

    /// Replies to all calls, and releases the directory once no sync uses it.
    fn finish(&mut self, replies: &mut Replies) {
        let Some(reason) = &self.ended else { return };
        let pending = std::mem::take(&mut self.pending).into_iter();
        replies.extend(pending.map(|id| (id, Err(reason.clone()))));
        if self.sync.is_some() {
            self.shard = None;
            let has_stopped = matches!(reason, ClientError::Stopped { .. });
            let closed = if has_stopped { Err(reason.clone()) } else { Ok(Outcome::ControlDone) };
            replies.extend(self.closing.drain(..).map(|id| (id, closed.clone())));
        }
    }
}

/// Returns the error of the calls in progress when the database stops.
fn stopped(cause: Cause) -> ClientError {
    ClientError::Stopped { cause, outcome_unknown: true }
}

impl Machine for EmbeddedMachine {
    type Request = Request;
    type Reply = Result<Outcome, ClientError>;
    type Flush = Flush;

    fn start(&mut self, id: u64, request: Request) {
        match (request, &self.ended, &mut self.shard) {
            (Request::Call(command), None, Some(shard)) => {
                self.pending.insert(id);
                shard.start(id, command, &mut self.replies);
            }
            (Request::Call(_), ended, _) => {
                let mut error = ended.clone().unwrap_or(ClientError::Closed);
                if let ClientError::Stopped { outcome_unknown, .. } = &mut error {
                    *outcome_unknown = false;
                }
                self.replies.push((id, Err(error)));
            }
            (Request::Message(message), ended, shard) => {
                match (message, ended, shard) {
                    (Message::Stopped(reason), ..) => self.end(reason),
                    (message, None, Some(shard)) => shard.receive(message, &mut self.replies),
                    _ => {}
                }
                self.replies.push((id, Ok(Outcome::ControlDone)));
            }
            (Request::Close, ..) => {
                self.closing.push(id);
                let checked = self.shard().map_or(Ok(()), LocalShard::check_files);
                self.end(
                    checked.map_or_else(|it| stopped(Cause::new(it)), |()| ClientError::Closed),
                );
            }
        }
    }

    fn run(&mut self, replies: &mut Replies) {
        let first = replies.len();
        replies.append(&mut self.replies);
        if let (None, Some(shard)) = (&self.ended, &mut self.shard)
            && let Err(error) = shard.run(replies)
        {
            self.end(stopped(Cause::new(error)));
        }
        for (id, _) in &replies[first..] {
            self.pending.remove(id);
        }
        self.delay.set_calls(self.pending.len());
        self.finish(replies);
        self.advance_timer();
    }

    fn needs_flush(&self) -> bool {
        self.shard().is_some_and(|shard| shard.sync_plan().is_some())
    }

    fn begin_flush(&mut self) -> Option<Flush> {
        let plan = self.shard()?.sync_plan()?;
        let shard = self.shard.as_mut()?;
        shard.set_syncing(true);
        if let Some(delay) = self.delay.begin() {
            return Some(Flush::Delay(delay));
        }
        let mut sync = self.sync.take()?;
        shard.copy_pages(&plan, &mut sync);
        Some(Flush::Sync(LogSync { plan, sync, result: Ok(()), took: Duration::ZERO }))
    }

    fn flush(flush: &mut Flush) {
        let flush = match flush {
            Flush::Delay(delay) => return delay.wait(),
            Flush::Sync(sync) => sync,
        };
        let began = Instant::now();
        flush.result = flush.sync.carry_out(&flush.plan);
        flush.took = began.elapsed();
    }

    fn end_flush(&mut self, flush: Flush) {
        self.shard.iter_mut().for_each(|shard| shard.set_syncing(false));
        let LogSync { plan, sync, result, took } = match flush {
            Flush::Delay(delay) => return self.delay.end(&delay),
            Flush::Sync(sync) => sync,
        };
        self.sync = Some(sync);
        match (result, &mut self.shard) {
            (Ok(()), Some(shard)) => {
                // With several shards, most callers would return to another one.
                if shard.is_alone() {
                    self.delay.synced(took);
                }
                shard.synced(plan, u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
            }
            (Err(source), _) => {
                let path = plan.path.to_path_buf();
                self.end(stopped(Cause::new(WalError::Io { action: "sync", path, source })));
            }
            (Ok(()), None) => {}
        }
    }

    fn broken() -> Self::Reply {
        Err(stopped(Cause::new(
            "a call has panicked: drop all clients, open the database again, and report this bug",
        )))
    }
}

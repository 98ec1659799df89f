//! Keys with a time to live and leases, under the faults of a run: production's reaper on each node
//! that considers itself the leader of range 0, a writer, racers, the holders of leases, and a
//! watch.

mod holders;
mod parameters;
mod racer;
pub(crate) mod reapers;
pub(crate) mod stage;
mod writer;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, CallId, DataChange, ReadMode, ScanSpan, WatchLoop};
use palisade_wire::{Basis, Outcome, ReadKind, RecordKey, is_system_key};

use crate::{
    Parameters, Violation,
    invariants::{Deadlines, Expiries},
    parameters::stream,
};
use holders::Holders;
use racer::Racer;
use reapers::Reapers;
use stage::Stage;
use writer::{APPLICATION, TIMEOUT_US, Writer, commit_call, draw_key};

/// Interval between two looks at the calls of all parts.
pub(crate) const STEP_US: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct ExpiryLoad {
    random: fastrand::Rng,
    reapers: Reapers,
    holders: Holders,
    /// `None` until a read has chosen the timestamp at which it begins. Nothing is written before.
    watch: Option<WatchLoop>,
    watching: Option<CallId>,
    writing: Vec<CallId>,
    writer: Writer,
    racers: [Racer; 3],
    model: Expiries,
    deadlines: Deadlines,
    commits: u64,
}

impl ExpiryLoad {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "expiry");
        Self {
            reapers: Reapers::new(parameters, &mut random),
            holders: Holders::new(random.fork()),
            racers: [(); 3].map(|()| Racer::new(random.fork())),
            random,
            watch: None,
            watching: None,
            writing: Vec::new(),
            writer: Writer::default(),
            model: Expiries::default(),
            deadlines: Deadlines::default(),
            commits: 0,
        }
    }

    pub(crate) fn model(&self) -> &Expiries {
        &self.model
    }

    /// Stops the renewals of all leases.
    pub(crate) fn abandon_leases(&mut self) {
        self.holders.abandon_all(&mut self.model);
    }

    /// Returns the number of commits that the model has checked.
    pub(crate) fn commits(&self) -> u64 {
        self.commits
    }

    /// Returns the number of keys that have expired.
    pub(crate) fn expired(&self) -> u64 {
        self.model.expired
    }

    /// Draws a key at which a range may split: one that expires, or one among the records.
    pub(crate) fn draw_split_key(&self, random: &mut fastrand::Rng) -> Vec<u8> {
        let key = draw_key(random);
        let record = match (random.u8(0..4), self.holders.draw_lease(random)) {
            (0, _) => return key.into(),
            (1, Some(lease)) => RecordKey::Attachment(lease, &key),
            (2, Some(lease)) => RecordKey::Lease(lease),
            _ => RecordKey::Expiry(&key),
        };
        RecordKey::public_bound(&record.to_bytes()).to_vec()
    }

    /// Takes in the results of calls, and starts those that are due.
    pub(crate) fn act(&mut self, stage: &mut Stage<'_>) -> Result<(), Violation> {
        self.reapers.act(stage);
        self.follow(stage)?;
        let is_writing = self.watch.is_some() && stage.now_us < stage.parameters.fault_us;
        self.holders.act(stage, is_writing, &mut self.model);
        self.writing.retain(|id| stage.clients.take_direct(*id).is_none());
        let (has_deadlines, seen_ts) =
            (stage.has_deadlines(), self.watch.as_ref().map(WatchLoop::seen_ts));
        for racer in &mut self.racers {
            let passed_ts = seen_ts.filter(|_| is_writing && has_deadlines);
            self.deadlines.unchecked.extend(racer.act(stage, passed_ts));
        }
        if is_writing && self.writing.len() < 4 {
            let lease = self.holders.draw_lease(&mut self.random);
            let commit =
                self.writer.next_commit(stage.now_us, &mut self.random, lease, has_deadlines);
            let started =
                commit.and_then(|it| stage.start(APPLICATION, commit_call(it), TIMEOUT_US));
            self.writing.extend(started);
        }
        Ok(())
    }

    /// Passes the next changes of all keys to the model.
    fn follow(&mut self, stage: &mut Stage<'_>) -> Result<(), Violation> {
        let (now_us, violation) =
            (stage.now_us, |(invariant, detail)| Violation { invariant, detail });
        if let Some(id) = self.watching {
            let Some(result) = stage.clients.take_direct(id) else { return Ok(()) };
            match (&mut self.watch, result) {
                (None, Ok(Outcome::Value { basis: Basis::AsOf(at_ts), .. })) => {
                    self.watch = Some(watch_all_after(at_ts));
                }
                (None, _) => {}
                // After an error, the watch repeats its read.
                (Some(watch), result) => {
                    let mut events =
                        watch.answered(result, now_us).ok().flatten().unwrap_or_default();
                    events.sort_by_key(|event| (event.commit_ts, is_of_record(&event.change)));
                    for commit in events.chunk_by(|one, next| one.commit_ts == next.commit_ts) {
                        self.model.apply(commit).map_err(violation)?;
                        self.deadlines.apply(commit).map_err(violation)?;
                        self.commits += 1;
                    }
                    self.deadlines.check(watch.seen_ts()).map_err(violation)?;
                }
            }
        }
        let call =
            self.watch.as_mut().map_or_else(|| Some(first_read()), |it| it.next_call(now_us));
        self.watching = call.and_then(|call| stage.start(APPLICATION, call, TIMEOUT_US));
        Ok(())
    }
}

fn is_of_record(change: &DataChange) -> bool {
    matches!(change, DataChange::Put { key, .. } | DataChange::Delete { key } if is_system_key(key))
}

fn first_read() -> Call {
    let kind = ReadKind::Snapshot;
    let mode = ReadMode::AtTimestamp { kind, anywhere: false };
    Call::Get { key: "first".into(), mode }
}

fn watch_all_after(at_ts: Timestamp) -> WatchLoop {
    WatchLoop::after(ScanSpan::new(Bytes::new(), None), at_ts)
}

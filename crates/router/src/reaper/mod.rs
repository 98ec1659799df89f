//! The reaper, which deletes expired keys and leases: a state machine without I/O.
//!
//! ```text
//! watch, scans ──> schedule of expiries ── due ──> KeyJob: delete the keys, or migrate
//!              └─> schedule of leases ──── due ──> mark it ended ── the watch sees that ──┐
//!                                                  AttachmentJob, batch by batch <────────┘
//! ```
//!
//! The watch is its clock. Jobs run beside it, so a blocked commit does not stop the time.
//!
//! Invariants:
//! - Each commit expects the versions of all records and keys on which its deletes depend. So any
//!   number of reapers may run, and what one has in memory may be outdated.
//! - No key is deleted, and no lease marked, before the watch has passed its deadline.
//! - A lease is deleted with its last key, or after it.
//! - Its memory is bounded: by the two schedules, and by [`MAX_JOBS`] batches of each kind.
//!
//! Left out: which process runs it. See `docs/design/expiry.md`.

mod attachment_job;
mod calls;
mod fault;
mod key_job;
mod outages;
mod records;
mod schedule;
mod sweeps;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, Expected, LEASE_ENDED, LeaseId, Outcome, Prefix, RecordKey,
};

use crate::{
    RouterError,
    calls::{Call, CallId, ScanSpan},
};
use attachment_job::{AttachmentJob, Purpose};
use calls::{Answer, Calls};
use key_job::KeyJob;
use outages::{ttl_us, whole_grace_us};
use records::{Kind, Records};
use schedule::{Entry, Queue, SCHEDULE_BYTES};

pub use fault::ReaperFault;

/// The time limit of each call of a reaper.
pub const REAPER_TIMEOUT: Duration = Duration::from_secs(2);

/// Jobs that run at once, for keys and for leases. A job for keys usually has a full batch.
const MAX_JOBS: Jobs = Jobs { keys: [8, 1], leases: 32 };

/// The pause after a read of the records has failed, in microseconds.
const PAUSE_US: u64 = 100_000;

/// How often the watch must answer while there are leases or jobs, in microseconds.
const HEARTBEAT_US: u64 = 100_000;

/// The least time between two requests for the cluster version, in microseconds.
const INQUIRY_US: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Jobs {
    /// For each [`Queue`].
    keys: [usize; 2],
    leases: usize,
}

#[derive(Debug)]
enum Job {
    Keys(KeyJob, Queue),
    /// Reads the last renewal of a lease that is due.
    ReadRenewal(LeaseId, Entry),
    /// Marks a lease as ended.
    Mark(LeaseId, Entry),
    Purge(AttachmentJob, LeaseId, Entry),
    Sweep(AttachmentJob),
}

/// The part of the reaper that receives the answer to a call.
#[derive(Clone, Copy, Debug)]
enum Caller {
    Versions,
    Watch,
    Scan { kind: Kind, scan: u64 },
    Job { job: u64, number: usize },
}

/// The state of a reaper. Its driver starts each [`Reaper::next_call`] with the time limit
/// [`REAPER_TIMEOUT`], and passes the result to [`Reaper::answered`]. Times are microseconds of one
/// monotonic clock.
#[derive(Debug)]
pub struct Reaper {
    records: Records,
    jobs: BTreeMap<u64, Job>,
    running: Jobs,
    unsent: VecDeque<(Caller, Call)>,
    pending: BTreeMap<CallId, Caller>,
    /// Numbers calls and jobs.
    last_id: u64,
    is_watching: bool,
    /// The end of the pause after a failed read of the records.
    paused_until_us: Option<u64>,
    /// When the database is next asked whether it has deadlines. `None` while it is asked.
    inquiry_us: Option<u64>,
    /// Since when the watch has failed.
    blind_since_us: Option<u64>,
}

impl Default for Reaper {
    fn default() -> Self {
        Self::with_schedule_bytes(SCHEDULE_BYTES)
    }
}

impl Reaper {
    /// Returns a reaper with another limit on the memory of each schedule, for tests.
    pub fn with_schedule_bytes(schedule_bytes: usize) -> Self {
        Self {
            records: Records::new(schedule_bytes),
            jobs: BTreeMap::new(),
            running: Jobs::default(),
            unsent: VecDeque::new(),
            pending: BTreeMap::new(),
            last_id: 0,
            is_watching: false,
            paused_until_us: None,
            inquiry_us: Some(0),
            blind_since_us: None,
        }
    }

    /// Lets the time before a database of this process was opened count against its leases: no
    /// holder can have tried to renew one then.
    pub fn ignore_outages_before(&mut self, opened_ts: Timestamp) {
        self.records.outages.ignore_before(opened_ts);
    }

    /// Makes the reaper break a rule, in tests.
    pub fn plant(&mut self, fault: Planted<ReaperFault>) {
        self.records.planted = fault;
    }

    /// Returns the next call to start. After `None`, there is none before the next answer, or
    /// before [`Reaper::next_due_us`].
    pub fn next_call(&mut self, now_us: u64) -> Option<(CallId, Call)> {
        if self.unsent.is_empty() {
            self.start_jobs();
            self.read_records(now_us);
        }
        let (caller, call) = self.unsent.pop_front()?;
        self.last_id += 1;
        self.pending.insert(CallId(self.last_id), caller);
        Some((CallId(self.last_id), call))
    }

    /// Returns when a pause ends, if the reaper makes one.
    pub fn next_due_us(&self) -> Option<u64> {
        self.paused_until_us
    }

    /// Returns the timestamp whose versions the driver should protect, like those of a snapshot.
    /// If they are lost, the reaper scans all records again. `None` if there are no records.
    pub fn protected_ts(&self) -> Option<Timestamp> {
        let has_records = |kind| self.records.of(kind).has_records();
        self.records.now_ts().filter(|_| has_records(Kind::Lease) || has_records(Kind::Expiry))
    }

    /// Returns by when the watch must answer even without a change, or `None` if it need not.
    ///
    /// While there are leases, a longer silence would count as an outage. A job or a scan may
    /// schedule a record that is due at once.
    fn wake_ts(&self) -> Option<Timestamp> {
        let is_busy = !self.jobs.is_empty() || self.records.of(Kind::Expiry).is_scanning();
        let heartbeat_ts = self.records.now_ts()?.saturating_add_us(HEARTBEAT_US);
        if is_busy || self.records.of(Kind::Lease).has_records() {
            return Some(heartbeat_ts);
        }
        Some(self.records.of(Kind::Expiry).next_due_ts()).filter(|due_ts| *due_ts < Timestamp::MAX)
    }

    /// Returns how far its deletes are behind the deadlines, in microseconds.
    pub fn lag_us(&self, now_us: u64) -> u64 {
        self.records.overdue_us() + self.blind_since_us.map_or(0, |since_us| now_us - since_us)
    }

    /// Returns true if it knows that there is no lease and no time to live.
    pub fn is_empty(&self) -> bool {
        self.is_idle() && self.protected_ts().is_none()
    }

    /// Returns true if it knows the records, and none of them is due.
    pub fn is_idle(&self) -> bool {
        let is_idle = |kind| {
            let schedule = self.records.of(kind);
            !schedule.is_scanning()
                && self.records.now_ts().is_some_and(|it| it < schedule.next_due_ts())
        };
        self.jobs.is_empty() && is_idle(Kind::Lease) && is_idle(Kind::Expiry)
    }

    /// Takes in the result of a call.
    pub fn answered(&mut self, id: CallId, result: Result<Outcome, RouterError>, now_us: u64) {
        let read = match self.pending.remove(&id) {
            None => return,
            Some(Caller::Job { job, number }) => return self.continue_job(job, number, result),
            Some(Caller::Scan { kind, scan }) => self.records.scanned(kind, scan, result),
            Some(Caller::Versions) => {
                match result {
                    Ok(Outcome::Versions(it)) if it.cluster >= ClusterVersion::DEADLINES => {
                        self.records.enable_deadlines();
                    }
                    _ => self.inquiry_us = Some(now_us + INQUIRY_US),
                }
                Ok(())
            }
            Some(Caller::Watch) => {
                self.is_watching = false;
                let read = self.records.watched(result, now_us);
                self.blind_since_us = read.is_err().then(|| self.blind_since_us.unwrap_or(now_us));
                read
            }
        };
        if read.is_err() {
            self.paused_until_us = Some(now_us + PAUSE_US);
        }
    }

    fn read_records(&mut self, now_us: u64) {
        self.paused_until_us.take_if(|until_us| *until_us <= now_us);
        if self.paused_until_us.is_some() {
            return;
        }
        if self.inquiry_us.take_if(|due_us| *due_us <= now_us).is_some() {
            self.unsent.push_back((Caller::Versions, Call::Versions));
        }
        for kind in [Kind::Lease, Kind::Expiry] {
            let caller = Caller::Scan { kind, scan: self.records.scans };
            self.unsent.extend(self.records.scan_call(kind).map(|call| (caller, call)));
        }
        if !self.is_watching {
            let call = self.records.watch_call(self.wake_ts(), now_us);
            self.unsent.extend(call.map(|call| (Caller::Watch, call)));
            self.is_watching = true;
        }
    }

    fn start_jobs(&mut self) {
        let (has_deadlines, planted) = (self.records.has_deadlines(), self.records.planted);
        while self.running.leases < MAX_JOBS.leases
            && let Some((lease, entry)) = self.records.take_due_lease()
        {
            self.running.leases += 1;
            if entry.has_ended {
                let all = [RecordKey::ATTACHMENTS, &lease.to_bytes()].concat();
                self.purge(lease, entry, ScanSpan::over(Prefix(all)), true);
            } else {
                let read = calls::get(RecordKey::Renewal(lease).to_bytes());
                self.add(Job::ReadRenewal(lease, entry), vec![(0, read)]);
            }
        }
        for queue in Queue::ALL {
            while self.running.keys[queue as usize] < MAX_JOBS.keys[queue as usize]
                && let Some(due) = self.records.take_due_expiries(queue)
            {
                self.running.keys[queue as usize] += 1;
                let (job, calls) = KeyJob::start(due, has_deadlines, planted);
                self.add(Job::Keys(job, queue), calls);
            }
        }
        let now_ts = self.records.now_ts().filter(|_| self.records.of(Kind::Lease).has_records());
        if let Some(span) = now_ts.and_then(|now_ts| self.records.sweeps.next_batch(now_ts)) {
            let (job, calls) = AttachmentJob::start(Purpose::Sweep, span, has_deadlines, planted);
            self.add(Job::Sweep(job), calls);
        }
    }

    /// Starts to delete the next batch of a lease that has ended.
    fn purge(&mut self, lease: LeaseId, entry: Entry, span: ScanSpan, is_complete: bool) {
        let purpose = Purpose::Purge { lease, ended_ts: entry.version_ts, is_complete };
        let (job, calls) =
            AttachmentJob::start(purpose, span, self.records.has_deadlines(), self.records.planted);
        self.add(Job::Purge(job, lease, entry), calls);
    }

    fn add(&mut self, job: Job, calls: Calls) {
        self.last_id += 1;
        self.jobs.insert(self.last_id, job);
        self.send(self.last_id, calls);
    }

    fn send(&mut self, job: u64, calls: Calls) {
        let with_caller = |(number, call)| (Caller::Job { job, number }, call);
        self.unsent.extend(calls.into_iter().map(with_caller));
    }

    fn continue_job(&mut self, id: u64, number: usize, answer: Answer) {
        let (calls, is_done) = match self.jobs.get_mut(&id) {
            None => return,
            Some(Job::Keys(job, _)) => (job.answered(number, answer), job.is_done()),
            Some(Job::Purge(job, ..) | Job::Sweep(job)) => {
                (job.answered(number, answer), job.is_done())
            }
            Some(&mut Job::ReadRenewal(lease, entry)) => {
                let mark = self.mark_unless_renewed(lease, entry, answer);
                self.jobs.insert(id, Job::Mark(lease, entry));
                let is_done = mark.is_none();
                (mark.map(|call| (0, call)).into_iter().collect(), is_done)
            }
            Some(&mut Job::Mark(lease, entry)) => {
                let key = RecordKey::Lease(lease).to_bytes();
                match answer {
                    // The watch reports the mark, or the write of the lease that came first.
                    Ok(
                        Outcome::Committed { .. } | Outcome::ConditionFailed { condition: 0, .. },
                    ) => {}
                    Ok(Outcome::ConditionFailed { .. }) => {
                        self.records.postpone(Kind::Lease, &key, entry, 0);
                    }
                    // What has made the mark fail may have kept the holder from renewing, too.
                    _ => self.records.postpone(Kind::Lease, &key, entry, whole_grace_us(lease)),
                }
                (Vec::new(), true)
            }
        };
        self.send(id, calls);
        if is_done && let Some(job) = self.jobs.remove(&id) {
            self.end_job(job);
        }
    }

    /// Returns the commit that ends a lease, or schedules the lease again if its last renewal
    /// lasts.
    fn mark_unless_renewed(&mut self, lease: LeaseId, entry: Entry, read: Answer) -> Option<Call> {
        let key = RecordKey::Lease(lease).to_bytes();
        let Ok(renewal) = calls::value_of(read) else {
            self.records.postpone(Kind::Lease, &key, entry, whole_grace_us(lease));
            return None;
        };
        let renewed_ts = renewal.map(|(renewed_ts, _)| renewed_ts);
        // The lease is due again at the end of the renewal, when outages are considered.
        if let Some(due_ts) = renewed_ts.map(|it| it.saturating_add_us(ttl_us(lease)))
            && due_ts > entry.due_ts
        {
            self.records.extend_lease(&key, entry, due_ts);
            return None;
        }
        let renewal = renewed_ts.map_or(Expected::Absent, Expected::Version);
        let commit = Commit::new().expect(key.clone(), Expected::Version(entry.version_ts));
        let commit = commit.expect(RecordKey::Renewal(lease).to_bytes(), renewal);
        Some(calls::commit(commit.put(key, Bytes::from_static(LEASE_ENDED))))
    }

    fn end_job(&mut self, job: Job) {
        match job {
            Job::Keys(job, queue) => {
                self.running.keys[queue as usize] -= 1;
                for (key, entry) in job.failed {
                    self.records.retry(Kind::Expiry, &key, entry);
                }
                job.migrated.into_iter().for_each(|(key, it)| self.records.migrated(&key, it));
            }
            Job::ReadRenewal(..) | Job::Mark(..) => self.running.leases -= 1,
            Job::Purge(job, lease, entry) => {
                // A blocked batch does not hold up the later ones.
                let is_complete = !job.has_failed
                    && matches!(job.purpose, Purpose::Purge { is_complete: true, .. });
                if let Some(rest) = job.rest {
                    return self.purge(lease, entry, rest, is_complete);
                }
                self.running.leases -= 1;
                if !is_complete && !job.is_outdated {
                    self.records.retry(Kind::Lease, &RecordKey::Lease(lease).to_bytes(), entry);
                }
            }
            Job::Sweep(job) => {
                let deleted = if job.has_failed { 0 } else { job.deletes };
                let now_ts = self.records.now_ts().unwrap_or_default();
                self.records.sweeps.swept(job.rest, deleted, now_ts);
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Reads, changes and relies on a few keys, all within milliseconds of their deadlines.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{Call, CallId, Locks, ReadMode, ScanSpan, StoredRows, add_deadlines};
use palisade_wire::{
    Basis, Commit, CommitProtocol, Expected, ExpiryRecord, Outcome, ReadKind, RecordKey, SessionId,
    Span, TxnId,
};

use super::{
    stage::Stage,
    writer::{APPLICATION, TIMEOUT_US, commit_call},
};
use crate::invariants::{EXACT_KEYS, Sighting};

/// Keys that transactions write: the first is in the range of an exact key more often.
const WRITTEN_KEYS: [&str; 2] = ["user.", "z"];

/// What a racer does with the answer to its call.
#[derive(Debug)]
enum Step {
    Write,
    /// Checks a read. It began after `after_ts` had passed.
    Read {
        after_ts: Timestamp,
    },
    /// Commits on the condition that the key stays as it was read.
    ReadForCondition,
    ReadLocked(Locks),
    /// Checks that the version still held at the commit.
    Commit(Option<Timestamp>, Option<Locks>),
}

/// One caller.
#[derive(Debug)]
pub(super) struct Racer {
    random: fastrand::Rng,
    key: &'static str,
    /// The next call, and when it is due.
    next: Option<(Call, u64)>,
    running: Option<CallId>,
    step: Step,
}

impl Racer {
    pub(super) fn new(random: fastrand::Rng) -> Self {
        Self { random, key: EXACT_KEYS[0], next: None, running: None, step: Step::Write }
    }

    /// Takes in the result of its call, and starts the next one if that is due. `passed_ts` has
    /// passed, and is `None` if nothing new may begin.
    pub(super) fn act(
        &mut self,
        stage: &mut Stage<'_>,
        passed_ts: Option<Timestamp>,
    ) -> Option<Sighting> {
        if let Some(id) = self.running {
            let outcome = stage.clients.take_direct(id)?.ok();
            self.running = None;
            return self.answered(outcome.as_ref(), stage.now_us);
        }
        if self.next.is_none() {
            self.next =
                Some((self.draw_call(passed_ts?), stage.now_us + self.random.u64(0..30_000)));
        }
        let (call, _) = self.next.take_if(|(_, due_us)| *due_us <= stage.now_us)?;
        if let (Step::Read { after_ts }, Some(passed_ts)) = (&mut self.step, passed_ts) {
            *after_ts = passed_ts;
        }
        self.running = stage.start(APPLICATION, call, TIMEOUT_US);
        None
    }

    fn draw_call(&mut self, after_ts: Timestamp) -> Call {
        self.key = EXACT_KEYS[self.random.usize(..EXACT_KEYS.len())];
        let (key, random) = (Bytes::from_static(self.key.as_bytes()), &mut self.random);
        let get = |mode| Call::Get { key: key.clone(), mode };
        let (step, call) = match random.u8(0..12) {
            0..5 => (Step::Write, commit_call(draw_write(&key, random))),
            5 => (Step::Read { after_ts }, get(ReadMode::Latest)),
            6 => {
                let Span { begin, end } = Span::key(&key);
                let span = ScanSpan::new(begin, end);
                (Step::Read { after_ts }, Call::Scan { span, mode: ReadMode::Latest })
            }
            7 => {
                let mode = ReadMode::AtTimestamp { kind: ReadKind::Snapshot, anywhere: true };
                (Step::Read { after_ts }, get(mode))
            }
            8..10 => (Step::ReadForCondition, get(ReadMode::Latest)),
            _ => {
                let owner = TxnId { session: SessionId(random.u64(..)), sequence: 1 };
                let (start_ts, tokens, exclusive, unanswered) = Default::default();
                let locks = Locks {
                    owner,
                    start_ts,
                    tokens,
                    exclusive,
                    waits: true,
                    speculates: false,
                    is_narrow: false,
                    number: 0,
                    unanswered,
                };
                (Step::ReadLocked(locks.clone()), get(ReadMode::Locked(locks)))
            }
        };
        self.step = step;
        call
    }

    fn answered(&mut self, outcome: Option<&Outcome>, now_us: u64) -> Option<Sighting> {
        let key = self.key;
        let sighting =
            |version_ts, at_ts, is_commit| Some(Sighting { key, version_ts, at_ts, is_commit });
        let read = outcome.and_then(read_of);
        let (commit, locks, version_ts) =
            match (std::mem::replace(&mut self.step, Step::Write), read) {
                (Step::Read { .. }, Some((Basis::AsOf(at_ts), seen, _))) => {
                    return sighting(seen, at_ts, false);
                }
                (Step::Read { after_ts }, Some((_, seen, since_ts))) => {
                    return sighting(seen, after_ts.max(since_ts), false);
                }
                (Step::ReadForCondition, Some((_, seen, _))) => {
                    let expected = seen.map_or(Expected::Absent, Expected::Version);
                    (Commit::new().expect(key, expected).put(WRITTEN_KEYS[1], ""), None, seen)
                }
                (Step::ReadLocked(locks), Some((Basis::Locked(grant), seen, _))) => {
                    let locks = Locks {
                        start_ts: Some(grant.start_ts),
                        tokens: vec![grant.token],
                        ..locks
                    };
                    let written = WRITTEN_KEYS.get(self.random.usize(0..3));
                    (
                        written.map_or(Commit::new(), |key| Commit::new().put(*key, "")),
                        Some(locks),
                        seen,
                    )
                }
                (Step::Commit(seen, locks), _) => {
                    if let Some(Outcome::Committed { commit_ts, .. }) = outcome {
                        return sighting(seen, *commit_ts, true);
                    }
                    self.next = locks.map(|locks| (Call::Rollback(locks), now_us));
                    return None;
                }
                _ => return None,
            };
        let protocol =
            if self.random.bool() { CommitProtocol::Classic } else { CommitProtocol::Parallel };
        self.step = Step::Commit(version_ts, locks.clone());
        self.next =
            Some((Call::Commit { commit, locks, protocol }, now_us + self.random.u64(0..10_000)));
        None
    }
}

/// Returns a write with a short time to live, or a change of the expiry alone.
fn draw_write(key: &Bytes, random: &mut fastrand::Rng) -> Commit {
    let record_key = RecordKey::Expiry(key).to_bytes();
    let record = ExpiryRecord::After { ttl_us: random.u64(0..40_000) }.to_bytes();
    let mut commit = match random.u8(0..6) {
        0 => Commit::new().delete(record_key),
        1 => Commit::new().put(record_key, record),
        _ => Commit::new().put(key, "expiring").put(record_key, record),
    };
    add_deadlines(&mut commit, StoredRows::ChangedByCommit);
    commit
}

/// Returns the basis of a read, the version of the value, and since when the key is as it was read.
fn read_of(outcome: &Outcome) -> Option<(Basis, Option<Timestamp>, Timestamp)> {
    match *outcome {
        Outcome::Value { basis, version_ts, ref value } => {
            Some((basis, value.as_ref().map(|_| version_ts), version_ts))
        }
        Outcome::Page { basis, ref page } if page.resume.is_none() => {
            Some((basis, page.rows.first().map(|row| row.version_ts), page.as_of_ts))
        }
        _ => None,
    }
}

//! The table of outcomes, which makes retries of commits safe.
//!
//! The problem: a client whose connection broke does not know whether its commit took effect, and
//! must send it again. The naive way, to run it again, undoes what another client wrote in between.
//! So every commit carries an id that is fixed before its first send, and the range remembers the
//! outcome under that id.
//!
//! Forgetting is safe because every request carries the timestamp at which it expires. The outcome
//! is remembered until then, or until the session settles it because it no longer waits for the
//! answer. A retry, however late it arrives, finds the outcome or is refused:
//!
//! ```text
//! request of expiry 50    commit at 20 -- remembered --------| 50: forgotten
//! a retry at 30: the outcome of 20          a retry at 60: expired
//! ```
//!
//! The bound is on sessions and outcomes together. The table is a function of the applied commands
//! alone, and so is the queue that decides which session is forgotten next.

use std::{
    collections::{BTreeSet, VecDeque},
    iter,
};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{CommitRequest, Reader, SessionId, TxnId, WireError};

use crate::{CommitCommand, Fingerprint, shared_sessions::SharedSessions};

/// Limit on the sessions and outcomes that one range remembers: about 64 MiB.
const MAX_ENTRIES: usize = 1 << 20;

/// Limit on the outcomes remembered for one session.
const MAX_OUTCOMES: usize = 64 * 1024;

/// Leaders keep decisions from exceeding these limits by more than an eighth, so that the piece of
/// a session still fits an entry.
const MAX_DECIDED_ENTRIES: usize = MAX_ENTRIES + MAX_ENTRIES / 8;
const MAX_DECIDED_OUTCOMES: usize = MAX_OUTCOMES + MAX_OUTCOMES / 8;

/// No entry is being applied if a session is overdue by this long, in microseconds.
const OVERDUE_US: u64 = 1_000_000;

/// Limit on the sessions that one commit forgets or puts back into the queue.
const FORGOTTEN_PER_COMMIT: usize = 32;

/// In a piece, replace the index of the failed condition if the commit took effect or was aborted.
const COMMITTED: u16 = u16::MAX;
const ABORTED: u16 = u16::MAX - 1;

/// Bytes of a session in a piece, and of each of its outcomes.
const HEAD_BYTES: usize = 32;
const OUTCOME_BYTES: usize = 22;

/// The outcomes of a range's commits, by session.
#[derive(Debug, Default)]
pub struct OutcomeTable {
    sessions: SharedSessions<SessionOutcomes>,
    /// When each session is checked for expiry next: never after its `expires_ts`.
    queue: BTreeSet<(Timestamp, SessionId)>,
    /// The number of sessions and outcomes together.
    entries: usize,
}

#[derive(Clone, Debug)]
struct SessionOutcomes {
    settled_below: u64,
    /// Sorted by sequence.
    outcomes: VecDeque<Remembered>,
    /// The latest expiry of its requests.
    expires_ts: Timestamp,
    /// The timestamp under which the queue has this session.
    queued_ts: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct Remembered {
    sequence: u64,
    fingerprint: u32,
    settled: Settled,
}

impl Remembered {
    fn new(attempt: &Attempt, settled: Settled) -> Self {
        Self { sequence: attempt.txn.sequence, fingerprint: attempt.fingerprint, settled }
    }
}

/// One try of a commit, as the table of outcomes sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The id of the commit, the same for all of its tries.
    pub txn: TxnId,
    /// Distinguishes another commit under the same id: see [`CommitCommand::fingerprint`].
    pub fingerprint: u32,
    /// The session no longer waits for outcomes of this range below this sequence.
    pub settled_below: u64,
    /// The commit must not run after this timestamp.
    pub expires_ts: Timestamp,
}

impl Attempt {
    /// Returns the try that a request makes.
    pub fn new(request: &CommitRequest) -> Self {
        Self {
            txn: request.txn,
            fingerprint: CommitCommand::fingerprint(&request.commit),
            settled_below: request.settled_below,
            expires_ts: request.expires_ts,
        }
    }
}

/// The outcome of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The commit took effect at this timestamp.
    Committed(Timestamp),
    /// A condition did not hold. This is remembered, too: the condition could hold when a late copy
    /// of the request arrives, after the client has received the failure.
    Failed {
        /// Index of the condition in the commit, from 0.
        condition: u16,
        /// The range's last timestamp when the conditions were checked.
        as_of_ts: Timestamp,
    },
    /// The transaction covered several ranges, and was aborted.
    Aborted,
}

/// What the table knows of a commit's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The id is unknown: the commit may run.
    New,
    /// The commit has ended with this outcome.
    Settled(Settled),
    /// The commit has expired, or its session has settled it. It must not run, and the table does
    /// not know whether it ran before.
    Expired,
    /// The id was used for another commit.
    Reused,
    /// The commit must not run, because too many sessions or outcomes are remembered. Retryable.
    Full,
}

impl OutcomeTable {
    /// Creates an empty table.
    pub fn new() -> Self {
        Self::default()
    }

    /// Looks up a commit at `now_ts`, before it runs. Changes nothing.
    pub fn look_up(&self, attempt: &Attempt, now_ts: Timestamp) -> Verdict {
        let Attempt { txn, fingerprint, settled_below, expires_ts } = *attempt;
        let is_late = expires_ts < now_ts;
        let Some(session) = self.sessions.get(txn.session) else {
            return match (is_late, self.has_room(2)) {
                (true, _) => Verdict::Expired,
                (false, false) => Verdict::Full,
                (false, true) => Verdict::New,
            };
        };
        match session.find(txn.sequence) {
            Ok(at) => {
                let known = session.outcomes[at];
                // An abort may be recorded by a coordinator that does not know the writes.
                if known.fingerprint == fingerprint || known.settled == Settled::Aborted {
                    Verdict::Settled(known.settled)
                } else {
                    Verdict::Reused
                }
            }
            Err(_) if is_late || txn.sequence < session.settled_below => Verdict::Expired,
            Err(_) => {
                let makes_room =
                    session.outcomes.front().is_some_and(|it| it.sequence < settled_below);
                let has_room = session.outcomes.len() < MAX_OUTCOMES && self.has_room(1);
                if makes_room || has_room { Verdict::New } else { Verdict::Full }
            }
        }
    }

    /// Returns the outcome of a commit, if it is remembered.
    pub fn outcome_of(&self, txn: TxnId) -> Option<Settled> {
        let session = self.sessions.get(txn.session)?;
        session.find(txn.sequence).ok().map(|at| session.outcomes[at].settled)
    }

    /// Records the outcome of a transaction over several ranges, unless it is known, or its session
    /// has settled it. A full table records it as well: the outcome is decided.
    pub fn record_decided(&mut self, attempt: &Attempt, settled: Settled) {
        let Some(session) = self.sessions.get_mut(attempt.txn.session) else {
            return self.record(attempt, settled);
        };
        let sequence = attempt.txn.sequence;
        match session.find(sequence) {
            Err(at) if sequence >= session.settled_below => {
                self.entries = self.entries + 1 - session.insert(at, attempt, settled);
            }
            _ => session.expires_ts = session.expires_ts.max(attempt.expires_ts),
        }
    }

    /// Returns true if a leader may begin work that ends in [`OutcomeTable::record_decided`], while
    /// up to `pending` other outcomes are still to be recorded, and up to `batched` of commits. A
    /// full table refuses those.
    pub fn has_room_for_decision(
        &self,
        session: SessionId,
        (pending, batched): (usize, usize),
        now_ts: Timestamp,
    ) -> bool {
        let outcomes = self.sessions.get(session).map_or(0, |session| session.outcomes.len());
        let outcomes = outcomes.max(MAX_OUTCOMES.min(outcomes + batched));
        let entries = self.entries.max(MAX_ENTRIES.min(self.entries + 2 * batched));
        // Only an entry makes the table forget.
        let needs_entry = || pending == 0 && self.expires(now_ts.saturating_sub_us(OVERDUE_US));
        outcomes + pending < MAX_DECIDED_OUTCOMES
            && (entries + 2 * pending < MAX_DECIDED_ENTRIES || needs_entry())
    }

    /// Keeps what is known of a session until a request has expired, so that a late copy of it is
    /// refused. Has no effect if nothing is known.
    pub fn refuse_late_copies(&mut self, attempt: &Attempt) {
        if let Some(session) = self.sessions.get_mut(attempt.txn.session) {
            session.expires_ts = session.expires_ts.max(attempt.expires_ts);
        }
    }

    fn has_room(&self, entries: usize) -> bool {
        self.entries + entries <= MAX_ENTRIES
    }

    /// Returns true if [`OutcomeTable::forget_expired`] may make room at `now_ts`.
    #[inline]
    pub fn expires(&self, now_ts: Timestamp) -> bool {
        self.queue.first().is_some_and(|(queued_ts, _)| *queued_ts < now_ts)
    }

    /// Records the outcome of a commit for which [`OutcomeTable::look_up`] returned
    /// [`Verdict::New`]. Forgets the outcomes that its session has settled.
    ///
    /// # Panics
    ///
    /// If the outcome is known already.
    pub fn record(&mut self, attempt: &Attempt, settled: Settled) {
        let Attempt { txn, expires_ts, .. } = *attempt;
        let Some(session) = self.sessions.get_mut(txn.session) else {
            let (outcomes, queued_ts) = (VecDeque::new(), expires_ts);
            let session = SessionOutcomes { settled_below: 0, outcomes, expires_ts, queued_ts };
            self.insert(txn.session, session);
            return self.record(attempt, settled);
        };
        let Err(at) = session.find(txn.sequence) else { unreachable!("{txn:?} has ended twice") };
        self.entries = self.entries + 1 - session.insert(at, attempt, settled);
    }

    /// Takes commits that can't fail, each with its timestamp. For each in turn, it calls
    /// [`OutcomeTable::forget_expired`], looks the commit up, records it if it is new, and passes
    /// the verdict to `apply`.
    #[inline]
    pub fn record_each<T>(
        &mut self,
        mut commits: impl Iterator<Item = (Attempt, Timestamp, T)>,
        mut apply: impl FnMut(Verdict, Timestamp, T),
    ) {
        let mut next = commits.next();
        while let Some((Attempt { txn, .. }, first_ts, _)) = next {
            self.forget_expired(first_ts);
            let forgets_ts = self.queue.first().map_or(Timestamp::MAX, |(queued_ts, _)| *queued_ts);
            // One search serves a run of commits that each are the latest of the same session.
            let (mut session, mut is_first) = (self.sessions.get_mut(txn.session), true);
            while let Some(session) = &mut session
                && let Some((attempt, commit_ts, commit)) = next.take_if(|(attempt, ts, _)| {
                    attempt.txn.session == txn.session
                        && *ts <= forgets_ts.min(attempt.expires_ts)
                        && self.entries < MAX_ENTRIES
                        && session.can_append(attempt.txn.sequence)
                })
            {
                self.entries = self.entries + 1 - session.follow(&attempt);
                session
                    .outcomes
                    .push_back(Remembered::new(&attempt, Settled::Committed(commit_ts)));
                apply(Verdict::New, commit_ts, commit);
                (next, is_first) = (commits.next(), false);
            }
            if let Some((attempt, commit_ts, commit)) = next.take_if(|_| is_first) {
                let verdict = self.look_up(&attempt, commit_ts);
                if verdict == Verdict::New {
                    self.record(&attempt, Settled::Committed(commit_ts));
                }
                apply(verdict, commit_ts, commit);
                next = commits.next();
            }
        }
    }

    /// Checks a limited number of sessions, and forgets those whose requests have all expired
    /// before `now_ts`. Call it for every commit that is applied, before the lookup, even if the
    /// commit is then refused: a full table thus makes room while it refuses everything.
    #[inline]
    pub fn forget_expired(&mut self, now_ts: Timestamp) {
        if self.expires(now_ts) {
            self.check_queued(now_ts);
        }
    }

    fn check_queued(&mut self, now_ts: Timestamp) {
        for _ in 0..FORGOTTEN_PER_COMMIT {
            let Some((queued_ts, id)) = self.queue.first().copied() else { return };
            if queued_ts >= now_ts {
                return;
            }
            self.queue.pop_first();
            let session = self.sessions.get_mut(id).expect("the queue holds sessions");
            assert_eq!(session.queued_ts, queued_ts, "{id:?} is queued at another time");
            if session.expires_ts >= now_ts {
                session.queued_ts = session.expires_ts;
                self.queue.insert((session.queued_ts, id));
            } else {
                self.entries -= 1 + session.outcomes.len();
                self.sessions.remove(id);
            }
        }
    }

    /// Returns at most how many bytes the pieces of [`OutcomeTable::to_pieces`] take together.
    pub fn pieces_bytes(&self) -> u64 {
        (self.sessions.len() * HEAD_BYTES + self.entries * OUTCOME_BYTES) as u64
    }

    /// Returns the table as it is now, encoded for a range's snapshot: one piece for each session.
    /// The table may change while the pieces are read.
    pub fn to_pieces(&self) -> OutcomePieces {
        OutcomePieces { sessions: self.sessions.clone(), visited: None }
    }

    /// Adds the session in a piece from [`OutcomeTable::to_pieces`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the piece is cut short or too long, if its outcomes are not sorted, or if
    /// the table has the session already. Not retryable.
    pub fn restore(&mut self, piece: Bytes) -> Result<(), WireError> {
        let (id, session) = SessionOutcomes::from_piece(piece)?;
        if self.sessions.get(id).is_some() {
            return Err(WireError::Invalid("a snapshot has a session twice"));
        }
        self.insert(id, session);
        Ok(())
    }

    /// Adds the session in a piece of a parent's table. If another parent has the session
    /// too, the result has the outcomes of both, and does not depend on their order.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the piece is not from [`OutcomeTable::to_pieces`]. Not retryable.
    pub fn inherit(&mut self, piece: Bytes) -> Result<(), WireError> {
        let (id, mut session) = SessionOutcomes::from_piece(piece)?;
        if let Some(known) = self.sessions.get(id) {
            self.entries -= 1 + known.outcomes.len();
            self.queue.remove(&(known.queued_ts, id));
            session.unite(known);
        }
        self.insert(id, session);
        Ok(())
    }

    /// Returns true if each session that has not expired at `now_ts` has at most 32,768 outcomes.
    /// Two such tables can be [inherited](OutcomeTable::inherit) by one child.
    pub fn can_unite(&self, now_ts: Timestamp) -> bool {
        let fits = |outcomes| outcomes <= MAX_OUTCOMES / 2;
        fits(self.entries)
            || self.sessions.values().all(|it| it.expires_ts < now_ts || fits(it.outcomes.len()))
    }

    fn insert(&mut self, id: SessionId, session: SessionOutcomes) {
        self.entries += 1 + session.outcomes.len();
        self.queue.insert((session.queued_ts, id));
        self.sessions.insert(id, session);
    }
}

/// The encoded sessions of a table at one moment: see [`OutcomeTable::to_pieces`].
#[derive(Clone, Debug, Default)]
pub struct OutcomePieces {
    sessions: SharedSessions<SessionOutcomes>,
    visited: Option<SessionId>,
}

impl OutcomePieces {
    /// Returns the next piece, but skips the sessions that [`OutcomeTable::forget_expired`] may
    /// forget at `now_ts`.
    pub fn next_unexpired(&mut self, now_ts: Timestamp) -> Option<Bytes> {
        let encode = |id, it: &SessionOutcomes| (it.expires_ts >= now_ts).then(|| it.to_piece(id));
        iter::from_fn(|| self.sessions.visit_next(&mut self.visited, encode)).flatten().next()
    }

    /// Adds the values of the next session to a checksum, instead of encoding them. Returns about
    /// how many bytes they take, or `None` after the last session. Replicas compare the result, so
    /// it changes only with a cluster version.
    pub fn add_next_to(&mut self, sum: &mut Fingerprint) -> Option<usize> {
        self.sessions.visit_next(&mut self.visited, |id, session| {
            let SessionOutcomes { settled_below, outcomes, expires_ts, queued_ts } = session;
            sum.add_numbers(0, [id.0, *settled_below, expires_ts.to_bits(), queued_ts.to_bits()]);
            for &Remembered { sequence, fingerprint, settled } in outcomes {
                let (tag, condition, ts) = match settled {
                    Settled::Committed(commit_ts) => (1, 0, commit_ts),
                    Settled::Failed { condition, as_of_ts } => (2, condition, as_of_ts),
                    Settled::Aborted => (3, 0, Timestamp::ZERO),
                };
                let numbers = [sequence, fingerprint.into(), condition.into(), ts.to_bits()];
                sum.add_numbers(tag, numbers);
            }
            HEAD_BYTES + outcomes.len() * OUTCOME_BYTES
        })
    }
}

impl Iterator for OutcomePieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.sessions.visit_next(&mut self.visited, |id, session| session.to_piece(id))
    }
}

impl SessionOutcomes {
    fn from_piece(piece: Bytes) -> Result<(SessionId, Self), WireError> {
        let outcomes = piece.len().saturating_sub(HEAD_BYTES) / OUTCOME_BYTES;
        let mut reader = Reader::new(piece);
        let id = SessionId(reader.u64()?);
        let settled_below = reader.u64()?;
        let expires_ts = Timestamp::from_bits(reader.u64()?);
        let queued_ts = Timestamp::from_bits(reader.u64()?);
        let outcome = |_| {
            let (sequence, fingerprint) = (reader.u64()?, reader.u32()?);
            let (condition, ts) = (reader.u16()?, Timestamp::from_bits(reader.u64()?));
            let settled = match condition {
                COMMITTED => Settled::Committed(ts),
                ABORTED if ts == Timestamp::ZERO => Settled::Aborted,
                ABORTED => {
                    return Err(WireError::Invalid("an aborted transaction has a timestamp"));
                }
                condition => Settled::Failed { condition, as_of_ts: ts },
            };
            Ok(Remembered { sequence, fingerprint, settled })
        };
        let outcomes = (0..outcomes).map(outcome).collect::<Result<VecDeque<_>, WireError>>()?;
        reader.finish()?;
        let sequences = outcomes.iter().map(|outcome| outcome.sequence);
        if !sequences.is_sorted_by(|one, next| one < next) {
            return Err(WireError::Invalid("the outcomes of a session are not sorted"));
        }
        Ok((id, Self { settled_below, outcomes, expires_ts, queued_ts }))
    }

    /// Returns true if a sequence is above all that are known or settled, and there is room.
    #[inline]
    fn can_append(&self, sequence: u64) -> bool {
        self.outcomes.back().is_none_or(|last| last.sequence < sequence)
            && self.settled_below <= sequence
            && self.outcomes.len() < MAX_OUTCOMES
    }

    /// Adds an outcome at the index from [`SessionOutcomes::find`]. Returns how many the session
    /// has settled, which are forgotten.
    #[inline]
    fn insert(&mut self, at: usize, attempt: &Attempt, settled: Settled) -> usize {
        let forgotten = self.follow(attempt);
        let at = at.saturating_sub(forgotten);
        match at == self.outcomes.len() {
            true => self.outcomes.push_back(Remembered::new(attempt, settled)),
            false => self.outcomes.insert(at, Remembered::new(attempt, settled)),
        }
        forgotten
    }

    /// Takes in the expiry of a new commit, and forgets the outcomes that it settles. Returns their
    /// number.
    #[inline]
    fn follow(&mut self, &Attempt { settled_below, expires_ts, .. }: &Attempt) -> usize {
        self.expires_ts = self.expires_ts.max(expires_ts);
        self.settled_below = self.settled_below.max(settled_below);
        let before = self.outcomes.len();
        while self.outcomes.pop_front_if(|first| first.sequence < settled_below).is_some() {}
        before - self.outcomes.len()
    }

    fn unite(&mut self, other: &Self) {
        self.settled_below = self.settled_below.min(other.settled_below);
        self.expires_ts = self.expires_ts.max(other.expires_ts);
        self.queued_ts = self.queued_ts.min(other.queued_ts);
        // A participant records an abort for a late copy of a transaction that has committed.
        let rank = |settled| match settled {
            Settled::Committed(commit_ts) => (0, commit_ts, 0),
            Settled::Failed { condition, as_of_ts } => (1, as_of_ts, condition),
            Settled::Aborted => (2, Timestamp::ZERO, 0),
        };
        let mut all: Vec<_> = self.outcomes.iter().chain(&other.outcomes).copied().collect();
        all.sort_by_key(|it| (it.sequence, rank(it.settled), it.fingerprint));
        all.dedup_by_key(|it| it.sequence);
        self.outcomes = all.into();
    }

    fn to_piece(&self, id: SessionId) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(id.0);
        out.put_u64_le(self.settled_below);
        out.put_u64_le(self.expires_ts.to_bits());
        out.put_u64_le(self.queued_ts.to_bits());
        for outcome in &self.outcomes {
            out.put_u64_le(outcome.sequence);
            out.put_u32_le(outcome.fingerprint);
            let (condition, ts) = match outcome.settled {
                Settled::Committed(commit_ts) => (COMMITTED, commit_ts),
                Settled::Failed { condition, as_of_ts } => (condition, as_of_ts),
                Settled::Aborted => (ABORTED, Timestamp::ZERO),
            };
            out.put_u16_le(condition);
            out.put_u64_le(ts.to_bits());
        }
        out.freeze()
    }

    /// Returns the index of a sequence, or where to insert it. Checks the end first, because
    /// sequences arrive nearly in order.
    #[inline(always)]
    fn find(&self, sequence: u64) -> Result<usize, usize> {
        match self.outcomes.back() {
            Some(last) if last.sequence >= sequence => {
                self.outcomes.binary_search_by_key(&sequence, |outcome| outcome.sequence)
            }
            _ => Err(self.outcomes.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(session: u64, sequence: u64) -> TxnId {
        TxnId { session: SessionId(session), sequence }
    }

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn committed(us: u64) -> Verdict {
        Verdict::Settled(Settled::Committed(ts(us)))
    }

    /// Default expiry of the commits in these tests.
    const EXPIRES_US: u64 = 1_000;

    fn attempt(txn: TxnId, settled_below: u64, expires_us: u64) -> Attempt {
        Attempt { txn, fingerprint: 77, settled_below, expires_ts: ts(expires_us) }
    }

    /// Looks up and records a commit, as the application of an entry does.
    fn apply(table: &mut OutcomeTable, attempt: Attempt, us: u64) -> Verdict {
        table.forget_expired(ts(us));
        let verdict = table.look_up(&attempt, ts(us));
        if verdict == Verdict::New {
            table.record(&attempt, Settled::Committed(ts(us)));
        }
        verdict
    }

    fn record(table: &mut OutcomeTable, of: TxnId, settled_below: u64, us: u64) {
        assert_eq!(apply(table, attempt(of, settled_below, EXPIRES_US), us), Verdict::New);
    }

    fn look_up(table: &OutcomeTable, of: TxnId, us: u64) -> Verdict {
        table.look_up(&attempt(of, 0, EXPIRES_US), ts(us))
    }

    #[test]
    fn runs_of_commits_are_recorded_like_single_ones() {
        let mut random = fastrand::Rng::with_seed(3);
        let (mut together, mut singly) = (OutcomeTable::new(), OutcomeTable::new());
        let (mut us, mut session, mut seen) = (0, 0, Vec::new());
        for _ in 0..400 {
            let next = |_| {
                // After a pause, more sessions have expired than one commit forgets.
                us += if random.u8(..) == 0 { 2_000 } else { 1 };
                session = if random.bool() { session } else { random.u64(..80) };
                let of = txn(session, us + random.u64(..4));
                let (settled_below, expires_us) = (us + random.u64(..3), us + random.u64(..300));
                let fingerprint = random.u32(..2);
                (Attempt { fingerprint, ..attempt(of, settled_below, expires_us - 1) }, us)
            };
            let commits: Vec<_> = (0..40).map(next).collect();
            let with_ts = commits.iter().map(|&(attempt, us)| (attempt, ts(us), (attempt, us)));
            together.record_each(with_ts, |verdict, _, (attempt, us)| {
                assert_eq!(verdict, apply(&mut singly, attempt, us));
                seen.push(std::mem::discriminant(&verdict));
            });
            assert!(together.to_pieces().eq(singly.to_pieces()));
            assert_eq!(together.entries, singly.entries);
        }
        for verdict in [Verdict::New, Verdict::Expired, Verdict::Reused, committed(0)] {
            assert!(seen.contains(&std::mem::discriminant(&verdict)), "no {verdict:?}");
        }
    }

    #[test]
    fn pending_decisions_count_toward_the_limit_of_their_session() {
        let mut table = OutcomeTable::new();
        record(&mut table, txn(1, 5), 5, 1);
        let has_room =
            |session, pending| table.has_room_for_decision(SessionId(session), (pending, 0), ts(2));
        assert!(has_room(1, MAX_DECIDED_OUTCOMES - 2) && !has_room(1, MAX_DECIDED_OUTCOMES - 1));
        assert!(has_room(2, MAX_DECIDED_OUTCOMES - 1) && !has_room(2, MAX_DECIDED_OUTCOMES));
    }

    #[test]
    fn batched_commits_count_until_the_table_would_refuse_them() {
        let has_room =
            |counts| OutcomeTable::new().has_room_for_decision(SessionId(1), counts, ts(2));
        assert!(
            has_room((MAX_DECIDED_OUTCOMES - 9, 8)) && !has_room((MAX_DECIDED_OUTCOMES - 9, 9))
        );
        let reserve = MAX_DECIDED_OUTCOMES - MAX_OUTCOMES;
        assert!(has_room((reserve - 1, 1 << 30)) && !has_room((reserve, 1 << 30)));
    }

    #[test]
    fn failed_outcome_is_recorded_and_restored() {
        let mut table = OutcomeTable::new();
        let failed = Settled::Failed { condition: 3, as_of_ts: ts(5) };
        table.record(&attempt(txn(1, 5), 5, EXPIRES_US), failed);
        let mut restored = OutcomeTable::new();
        table.to_pieces().for_each(|piece| restored.restore(piece).unwrap());
        assert_eq!(look_up(&restored, txn(1, 5), 9), Verdict::Settled(failed));
    }

    #[test]
    fn retry_returns_first_outcome_and_detects_reused_id() {
        let mut table = OutcomeTable::new();
        assert_eq!(look_up(&table, txn(1, 5), 1), Verdict::New);
        record(&mut table, txn(1, 5), 5, 1);
        assert_eq!(look_up(&table, txn(1, 5), 9), committed(1));
        let other = Attempt { fingerprint: 78, ..attempt(txn(1, 5), 5, EXPIRES_US) };
        assert_eq!(table.look_up(&other, ts(9)), Verdict::Reused);
        assert_eq!(look_up(&table, txn(2, 5), 9), Verdict::New);
    }

    #[test]
    fn sequences_may_arrive_out_of_order_and_expire_once_settled() {
        let mut table = OutcomeTable::new();
        for sequence in [3, 1, 2] {
            record(&mut table, txn(1, sequence), 1, sequence);
        }
        assert_eq!(look_up(&table, txn(1, 1), 9), committed(1));
        record(&mut table, txn(1, 4), 3, 4);
        assert_eq!(look_up(&table, txn(1, 1), 9), Verdict::Expired);
        assert_eq!(look_up(&table, txn(1, 3), 9), committed(3));
        // A late duplicate of a settled commit is refused, even if it never reached this range.
        assert_eq!(look_up(&table, txn(1, 0), 9), Verdict::Expired);
    }

    #[test]
    fn child_unites_the_outcomes_of_a_session_in_any_order() {
        let (mut lower, mut upper) = (OutcomeTable::new(), OutcomeTable::new());
        record(&mut lower, txn(1, 1), 0, 10);
        record(&mut lower, txn(1, 3), 0, 30);
        record(&mut upper, txn(1, 2), 2, 20);
        upper.record(&attempt(txn(1, 3), 2, EXPIRES_US), Settled::Aborted);
        let pieces = [[&lower, &upper], [&upper, &lower]].map(|parents| {
            let mut child = OutcomeTable::new();
            for piece in parents.into_iter().flat_map(OutcomeTable::to_pieces) {
                child.inherit(piece).unwrap();
            }
            for sequence in 1..=3 {
                assert_eq!(look_up(&child, txn(1, sequence), 40), committed(sequence * 10));
            }
            let pieces: Vec<_> = child.to_pieces().collect();
            child.forget_expired(ts(EXPIRES_US + 1));
            assert_eq!(child.pieces_bytes(), 0);
            pieces
        });
        assert_eq!(pieces[0], pieces[1]);
    }

    #[test]
    fn pieces_restore_complete_table() {
        let mut table = OutcomeTable::new();
        for sequence in 1..4 {
            record(&mut table, txn(1, sequence), 2, sequence);
            record(&mut table, txn(2, sequence), 0, sequence);
        }
        let mut restored = OutcomeTable::new();
        for piece in table.to_pieces() {
            assert!(restored.restore(piece.slice(..piece.len() - 1)).is_err());
            restored.restore(piece).unwrap();
        }
        for (session, sequence) in [(1, 0), (1, 1), (1, 3), (2, 1), (2, 3), (2, 4)] {
            let found = |table: &OutcomeTable| look_up(table, txn(session, sequence), 9);
            assert_eq!(found(&restored), found(&table), "{session} {sequence}");
        }
        assert_eq!((&restored.queue, restored.entries), (&table.queue, table.entries));
    }

    #[test]
    fn forgotten_commit_is_refused_as_expired() {
        let mut table = OutcomeTable::new();
        record(&mut table, txn(1, 1), 0, 10);
        // Still remembered after its expiry, because `forget_expired` has not run since.
        assert_eq!(look_up(&table, txn(1, 1), EXPIRES_US + 500), committed(10));
        apply(&mut table, attempt(txn(2, 1), 0, 3 * EXPIRES_US), EXPIRES_US + 1);
        assert_eq!((table.sessions.len(), table.entries), (1, 2));
        assert_eq!(look_up(&table, txn(1, 1), EXPIRES_US + 1), Verdict::Expired);
        // A commit that first arrives after its expiry is refused, too.
        assert_eq!(look_up(&table, txn(3, 1), EXPIRES_US + 1), Verdict::Expired);
        assert_eq!(look_up(&table, txn(3, 1), EXPIRES_US), Verdict::New);
    }

    #[test]
    fn session_is_kept_until_its_last_request_expires() {
        let mut table = OutcomeTable::new();
        for (sequence, expires_us) in [(1, 100), (2, 300), (3, 200)] {
            apply(&mut table, attempt(txn(1, sequence), 0, expires_us), sequence);
        }
        let third = attempt(txn(1, 3), 0, 200);
        for us in [101, 201, 300] {
            apply(&mut table, attempt(txn(us, 1), 0, 1_000_000), us);
            assert_eq!(table.look_up(&third, ts(us)), committed(3));
        }
        apply(&mut table, attempt(txn(9, 1), 0, 1_000_000), 301);
        assert_eq!(table.look_up(&third, ts(301)), Verdict::Expired);
    }

    /// Returns a full table of sessions with one outcome each.
    fn full() -> OutcomeTable {
        let mut table = OutcomeTable::new();
        for session in 0..MAX_ENTRIES as u64 / 2 {
            record(&mut table, txn(session, 1), 0, 1);
        }
        assert_eq!(table.entries, MAX_ENTRIES);
        table
    }

    #[test]
    fn full_table_refuses_new_commits_unless_session_settles() {
        let mut table = full();
        let fresh = attempt(txn(u64::MAX, 1), 0, 1_000_000);
        assert_eq!(apply(&mut table, fresh, 2), Verdict::Full);
        assert_eq!(apply(&mut table, attempt(txn(0, 2), 0, EXPIRES_US), 2), Verdict::Full);
        assert_eq!(apply(&mut table, attempt(txn(0, 2), 2, EXPIRES_US), 2), Verdict::New);
        assert_eq!(table.entries, MAX_ENTRIES);
    }

    #[test]
    fn full_table_frees_space_as_sessions_expire() {
        let mut table = full();
        let fresh = |sequence| attempt(txn(u64::MAX, sequence), 0, 1_000_000);
        let us = EXPIRES_US + 1;
        assert!(table.expires(ts(us)) && !table.expires(ts(EXPIRES_US)));
        for sequence in 1..100 {
            assert_eq!(apply(&mut table, fresh(sequence), us), Verdict::New);
        }
        assert!(table.entries < MAX_ENTRIES);
    }
}

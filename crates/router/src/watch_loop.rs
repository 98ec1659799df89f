//! The loop of a watch: a state machine without I/O, which chooses reads and joins their pages.
//!
//! A round reads the writes of all ranges of the span, after the last timestamp that was seen and
//! up to one new timestamp. It begins with a call that waits at the leaders for the next change.
//! In one range, the answer is the whole round. Over several, it names the round's timestamp.
//!
//! If the call can't wait, the round polls: it reads at the present, but at least an interval after
//! the last round. A read waits at the shard until its timestamp has passed, so the loop needs no
//! timer. The present is estimated: if 100 ms had passed at the monotonic time 7 ms, the round that
//! begins at 37 ms reads at 130 ms.
//!
//! A transaction that exceeds a page comes in parts, in a round that begins at the timestamp just
//! before it. Each part resumes at a key, as the page of a range does.
//!
//! Invariants:
//! - `seen_ts` never decreases, and all changes up to it were returned exactly once.
//! - The delay of one answer does not add to that of the next. An estimate that is wrong, after a
//!   slow answer, a suspend or by drift, is used for [`ESTIMATE_US`] at most.

use palisade_clock::Timestamp;
use palisade_wire::{Basis, MAX_HOLD_US, Outcome, Page, ReadKind, Rejection, Row, Span};

use crate::{
    DataChange, RouterError, WatchEvent,
    calls::{Call, ReadMode, ScanSpan},
};

/// The least time between two rounds over several ranges, in microseconds.
const WIDE_US: u64 = 2_000;

/// The least time between two polls, in microseconds: while there are changes, and while idle.
const ACTIVE_US: u64 = 5_000;
const IDLE_US: u64 = 80_000;

/// How long a watch only polls after two calls in a row could not wait, in microseconds.
const POLLING_US: u64 = 1_000_000;

/// How long the present is estimated before a shard chooses a timestamp again, in microseconds.
/// Such a read waits for twice the error bound of the clock.
const ESTIMATE_US: u64 = 10_000_000;

/// The state of a watch. Its driver makes the [`WatchLoop::next_call`], and passes the result to
/// [`WatchLoop::answered`]. A call may be abandoned. Times are microseconds of one monotonic clock.
#[derive(Debug)]
pub struct WatchLoop {
    span: ScanSpan,
    seen_ts: Timestamp,
    /// The timestamp of the last round, or of the next one if it is above `seen_ts`.
    read_ts: Timestamp,
    /// `None` until a shard has chosen a fresh timestamp.
    present: Option<Present>,
    interval_us: u64,
    /// See [`WatchLoop::wake_by`].
    wake_ts: Timestamp,
    /// True if the last call could not wait, so that the next round polls.
    must_poll: bool,
    /// Until when all rounds poll.
    polls_until_us: u64,
    /// True if the last call that tried to wait could not.
    was_refused: bool,
    /// True while calls wait. The leaders then follow the span, and answer at less cost.
    is_followed: bool,
    last_call: Begun,
    /// The round in progress, from its first page on.
    round: Option<Round>,
}

/// Who chooses the timestamp of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Begun {
    /// The leader, once there are changes.
    Waiting,
    /// The shard, at the present.
    Fresh,
    /// This loop.
    Timed,
}

/// What the answers have shown of the cluster's time.
#[derive(Clone, Copy, Debug)]
struct Present {
    /// A timestamp, and a monotonic time at which it had passed.
    passed: (Timestamp, u64),
    /// When a shard last chose a fresh timestamp.
    fresh_us: u64,
}

#[derive(Debug)]
struct Round {
    after_ts: Timestamp,
    at_ts: Timestamp,
    /// The part of the span that is still to be read.
    left: ScanSpan,
    /// All pages so far are complete up to here.
    complete_ts: Timestamp,
    deleted_spans: Vec<(Span, Timestamp)>,
    /// The writes of keys.
    events: Vec<WatchEvent>,
}

impl Present {
    fn fresh(now_ts: Timestamp, now_us: u64) -> Self {
        Self { passed: (now_ts, now_us), fresh_us: now_us }
    }

    fn ts(&self, now_us: u64) -> Timestamp {
        let (passed_ts, at_us) = self.passed;
        passed_ts.saturating_add_us(now_us.saturating_sub(at_us))
    }
}

impl WatchLoop {
    /// Begins a watch of the changes after `seen_ts`.
    pub fn after(span: ScanSpan, seen_ts: Timestamp) -> Self {
        Self {
            span,
            seen_ts,
            read_ts: Timestamp::ZERO,
            present: None,
            interval_us: ACTIVE_US,
            wake_ts: Timestamp::MAX,
            must_poll: false,
            polls_until_us: 0,
            was_refused: false,
            is_followed: false,
            last_call: Begun::Waiting,
            round: None,
        }
    }

    /// Begins a watch after the timestamp of a fresh snapshot, whose first answer came at `now_us`.
    pub fn from_present(span: ScanSpan, now_ts: Timestamp, now_us: u64) -> Self {
        let present = Some(Present::fresh(now_ts, now_us));
        Self { read_ts: now_ts, present, ..Self::after(span, now_ts) }
    }

    /// Makes the next rounds end soon after a timestamp has passed, also without changes.
    /// Otherwise an idle watch advances only within [`MAX_HOLD_US`].
    pub fn wake_by(&mut self, wake_ts: Timestamp) {
        self.wake_ts = wake_ts;
    }

    /// Returns the last argument of [`WatchLoop::wake_by`], or the highest timestamp.
    pub fn wake_ts(&self) -> Timestamp {
        self.wake_ts
    }

    /// Returns the timestamp up to which all changes were returned.
    pub fn seen_ts(&self) -> Timestamp {
        self.seen_ts
    }

    /// Returns the next read, or `None` if the span can hold no key.
    pub fn next_call(&mut self, now_us: u64) -> Option<Call> {
        let (span, kind) = match &self.round {
            Some(round) => (&round.left, ReadKind::AsOf(round.at_ts)),
            // The last round has returned only the first of its changes, or none.
            None if self.seen_ts < self.read_ts => (&self.span, ReadKind::AsOf(self.read_ts)),
            None if self.may_wait(now_us) => return self.wait(),
            None => (&self.span, self.poll_ts(now_us).map_or(ReadKind::Snapshot, ReadKind::AsOf)),
        };
        self.last_call = if kind == ReadKind::Snapshot { Begun::Fresh } else { Begun::Timed };
        // For a while, followers do not know everything up to a fresh timestamp.
        let anywhere = self.last_call == Begun::Timed && !self.is_followed;
        let mode = ReadMode::AtTimestamp { kind, anywhere };
        let span = ScanSpan { after_ts: Some(self.seen_ts), ..span.clone() };
        if self.round.as_ref().is_some_and(Round::may_have_parts) {
            // A wide scan would read the following ranges, and drop their pages after each part.
            return Some(Call::Scan { span, mode });
        }
        (!span.is_empty()).then_some(Call::WideScan { span, mode })
    }

    fn may_wait(&self, now_us: u64) -> bool {
        !self.must_poll && self.polls_until_us <= now_us && self.seen_ts < self.wake_ts
    }

    fn wait(&mut self) -> Option<Call> {
        self.last_call = Begun::Waiting;
        let span = ScanSpan { after_ts: Some(self.seen_ts), ..self.span.clone() };
        let until_wake_us = self.wake_ts.physical_us().saturating_sub(self.seen_ts.physical_us());
        let max_hold_us = until_wake_us.min(MAX_HOLD_US);
        (!span.is_empty()).then_some(Call::AwaitChanges { span, max_hold_us })
    }

    /// Returns the timestamp of the next poll, or `None` if a shard must choose it.
    fn poll_ts(&self, now_us: u64) -> Option<Timestamp> {
        let present = self.present.filter(|present| now_us < present.fresh_us + ESTIMATE_US)?;
        Some(present.ts(now_us).max(self.read_ts.saturating_add_us(self.interval_us)))
    }

    /// Takes in the result of the last call. Returns the changes if it ends a round, in the order
    /// of their timestamps. There may be none.
    ///
    /// # Errors
    ///
    /// [`RouterError::WatchTooOld`] if the changes are not kept any more, [`RouterError::Protocol`]
    /// for an answer that is no page, or the error of the call. No change is lost.
    pub fn answered(
        &mut self,
        result: Result<Outcome, RouterError>,
        now_us: u64,
    ) -> Result<Option<Vec<WatchEvent>>, RouterError> {
        let (at_ts, page) = match result {
            Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page }) => (at_ts, *page),
            Ok(Outcome::Kept) if self.last_call == Begun::Waiting => {
                self.must_poll = true;
                // Once may be an old position. Otherwise, further tries would add to an overload.
                if std::mem::replace(&mut self.was_refused, true) {
                    (self.polls_until_us, self.is_followed) = (now_us + POLLING_US, false);
                } else if self.is_followed {
                    // The cluster's time may have leapt, as after a power loss.
                    self.present = None;
                }
                return Ok(None);
            }
            Ok(other) => return Err(RouterError::unexpected(&other)),
            Err(RouterError::Rejected(Rejection::Collected)) => {
                return Err(RouterError::WatchTooOld { after_ts: self.seen_ts });
            }
            Err(error) => return Err(error),
        };
        if self.last_call == Begun::Waiting {
            (self.is_followed, self.was_refused) = (true, false);
            if page.as_of_ts == Timestamp::ZERO {
                // One of several ranges has answered. Under load, each round reads all of them.
                self.read_ts = at_ts.max(self.read_ts.saturating_add_us(WIDE_US));
                return Ok(None);
            }
        }
        let mut round = self.round.take().unwrap_or_else(|| self.begin_round(at_ts, now_us));
        if round.add(page) {
            self.round = Some(round);
            return Ok(None);
        }
        // The watch may begin in the future.
        self.seen_ts = self.seen_ts.max(round.complete_ts);
        let events = round.into_events();
        self.interval_us =
            if events.is_empty() { (2 * self.interval_us).min(IDLE_US) } else { ACTIVE_US };
        Ok(Some(events))
    }

    /// Begins a round with its first answer.
    fn begin_round(&mut self, at_ts: Timestamp, now_us: u64) -> Round {
        (self.read_ts, self.must_poll) = (at_ts, false);
        if self.last_call == Begun::Fresh {
            self.present = Some(Present::fresh(at_ts, now_us));
        } else if let Some(present) = &mut self.present {
            present.passed = (present.ts(now_us).max(at_ts), now_us);
        }
        Round {
            after_ts: self.seen_ts,
            at_ts,
            left: self.span.clone(),
            complete_ts: at_ts,
            deleted_spans: Vec::new(),
            events: Vec::new(),
        }
    }
}

impl Round {
    /// Returns true if the round covers one timestamp, as it does after a part of a transaction.
    fn may_have_parts(&self) -> bool {
        self.after_ts < self.complete_ts && self.after_ts.next() == self.complete_ts
    }

    /// Adds the page of some keys. Returns true if more follow.
    fn add(&mut self, page: Page) -> bool {
        page.deleted_spans.into_iter().for_each(|(span, ts)| self.add_span(span, ts));
        self.complete_ts = self.complete_ts.min(page.as_of_ts);
        let put = |Row { key, value, version_ts }| (DataChange::Put { key, value }, version_ts);
        let writes = page.rows.into_iter().map(put);
        let deletes = page.deletes.into_iter().map(|(key, ts)| (DataChange::Delete { key }, ts));
        let event = |(change, commit_ts)| WatchEvent { change, commit_ts };
        self.events.extend(writes.chain(deletes).map(event));
        let Some(resume) = page.resume else { return false };
        self.left.begin = resume;
        !self.left.is_empty()
    }

    /// Adds a deleted span, or extends the one that the last part of its transaction has cut.
    fn add_span(&mut self, span: Span, ts: Timestamp) {
        let is_head =
            |it: &&mut (Span, Timestamp)| it.1 == ts && it.0.end.as_ref() == Some(&span.begin);
        if self.may_have_parts()
            && span.begin == self.left.begin
            && let Some((head, _)) = self.deleted_spans.iter_mut().rfind(is_head)
        {
            head.end = span.end;
        } else {
            self.deleted_spans.push((span, ts));
        }
    }

    /// Returns the whole transactions in order, each with its deleted spans first.
    fn into_events(self) -> Vec<WatchEvent> {
        let Self { complete_ts, deleted_spans, mut events, .. } = self;
        let event =
            |(span, commit_ts)| WatchEvent { change: DataChange::DeleteSpan(span), commit_ts };
        events.splice(..0, deleted_spans.into_iter().map(event));
        // A range that has sent only the first of its changes limits all others.
        events.retain(|event| event.commit_ts <= complete_ts);
        events.sort_by_key(|event| event.commit_ts);
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_that_is_refused_twice_polls_for_a_while() {
        let mut watch = WatchLoop::after(ScanSpan::over(..), Timestamp::ZERO);
        let mut waits = Vec::new();
        for now_us in (1..=12).map(|step| step * POLLING_US / 8) {
            if let Some(Call::AwaitChanges { .. }) = watch.next_call(now_us) {
                waits.push(now_us * 8 / POLLING_US);
                assert_eq!(watch.answered(Ok(Outcome::Kept), now_us), Ok(None));
                assert!(matches!(watch.next_call(now_us), Some(Call::WideScan { .. })));
            }
            let at_ts = Timestamp::from_physical_us(now_us);
            let page = Box::new(Page::without_changes(at_ts));
            let answer = Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page });
            assert_eq!(watch.answered(answer, now_us), Ok(Some(Vec::new())));
        }
        assert_eq!(waits, [1, 2, 10]);
    }

    #[test]
    fn polls_ask_for_the_present_although_their_answers_run_ahead_of_the_estimate() {
        let mut watch = WatchLoop::from_present(ScanSpan::over(..), Timestamp::ZERO, 0);
        watch.wake_by(Timestamp::ZERO);
        let is_fresh = |now_us| {
            let Some(Call::WideScan { mode: ReadMode::AtTimestamp { kind, .. }, .. }) =
                watch.next_call(now_us)
            else {
                panic!("the watch polls")
            };
            let ReadKind::AsOf(at_ts) = kind else { return true };
            let page = Box::new(Page::without_changes(at_ts));
            watch.answered(Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page }), now_us).unwrap();
            false
        };
        assert!((0..=ESTIMATE_US).step_by(1_000).any(is_fresh));
    }

    #[test]
    fn parts_of_a_transaction_are_returned_together() {
        let [commit_ts, at_ts] = [10, 20].map(Timestamp::from_physical_us);
        let span = |begin: &'static str, end: &'static str| Span {
            begin: begin.into(),
            end: Some(end.into()),
        };
        let page = |deleted: Span, as_of_ts| {
            let resume = deleted.end.clone().filter(|_| as_of_ts == commit_ts);
            let deletes = vec![(deleted.begin.clone(), commit_ts), ("later".into(), at_ts)];
            let deletes = deletes.into_iter().filter(|(_, ts)| *ts <= as_of_ts).collect();
            let (rows, deleted_spans) = (Vec::new(), vec![(deleted, commit_ts)]);
            let page = Box::new(Page { as_of_ts, rows, deletes, deleted_spans, resume });
            Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page })
        };
        let mut watch = WatchLoop::after(ScanSpan::over(..), commit_ts.previous());
        for (begin, end) in [("a", "b"), ("b", "c")] {
            assert_eq!(watch.answered(page(span(begin, end), commit_ts), 0), Ok(None));
            assert_eq!(watch.answered(Err(RouterError::NodeDown), 0), Err(RouterError::NodeDown));
            let Some(Call::Scan { span, .. }) = watch.next_call(0) else {
                panic!("a part is read from one range")
            };
            assert_eq!((span.begin, span.after_ts), (end.into(), Some(commit_ts.previous())));
        }
        let deletes = ["a", "b", "c"].map(|key| DataChange::Delete { key: key.into() });
        let changes = [DataChange::DeleteSpan(span("a", "d"))].into_iter().chain(deletes);
        let events = changes.map(|change| WatchEvent { change, commit_ts }).collect();
        assert_eq!(watch.answered(page(span("c", "d"), at_ts), 0), Ok(Some(events)));
        assert_eq!(watch.seen_ts(), commit_ts);
    }
}

//! The locked reads of a patient transaction.
//!
//! Two transactions that lock keys in the same order must not deadlock. So the reads of a wave do
//! not wait. If one is refused, the later ones give their locks back, and it waits alone:
//!
//! ```text
//! wave   a granted   b refused   c granted, and released
//! then               b waits
//! wave                           c
//! ```
//!
//! In a cluster, the reads of one range share a request, which stops at the first refusal. Only
//! such a wave may have spans, because a scan of its own always waits.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use palisade_clock::Timestamp;
use palisade_router::{Call, Locks, ReadMode, ScanSpan};
use palisade_wire::{LockChange, Outcome, RangeIds, ReadItem, Span, Strength, check_key};

use super::{
    Transaction, Validity,
    read_log::{LockedRead, Target, grant_of, value_of},
};
use crate::{ClientError, Rejection, error::unexpected, transaction::many_reads::MAX_WAVE_READS};

/// What to read, and the strength of its lock.
pub(super) type Wanted = (Target, Strength);

pub(super) type Answer = Result<Outcome, ClientError>;

const LOCK_HELD: ClientError = ClientError::Rejected(Rejection::LockHeld);

impl Transaction {
    /// Locks keys in their order, and returns their values. Before those, caches `guards` as
    /// `get_guarded` does.
    #[doc(hidden)]
    pub async fn get_locked(
        &mut self,
        guards: &[Bytes],
        reads: &[(&Bytes, Strength)],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        for guard in guards {
            self.cache_leased(Some(guard)).await;
        }
        if !self.is_patient() {
            return Box::pin(self.get_side_by_side(guards, reads)).await;
        }
        let mut wanted = self.uncached(guards, reads.len())?;
        let uncached = wanted.len();
        if uncached == 0
            && !self.patient().locked_ahead.is_empty()
            && let Some(values) = self.values_locked_ahead(reads)
        {
            return values;
        }
        for read @ &(key, strength) in reads {
            check_key(key).map_err(ClientError::rejected)?;
            wanted.extend(self.needs_request(*read).then(|| (Target::Key(key.clone()), strength)));
        }
        let mut answers = self.read_in_order(&wanted).await?.into_iter();
        self.cache_guards(&wanted[..uncached], &mut answers);
        let mut stored = answers.map(value_of);
        let resolve = |read: &(&Bytes, Strength)| {
            let value = if self.needs_request(*read) { stored.next().flatten() } else { None };
            self.writes.resolve(read.0, value)
        };
        reads.iter().map(resolve).collect()
    }

    /// Locks the first page of each span in their order, and returns its stored rows. Before those,
    /// caches `guards`. Only for a cluster.
    pub(in crate::transaction) async fn lock_pages(
        &mut self,
        guards: &[Bytes],
        spans: &[ScanSpan],
        strength: Strength,
    ) -> Result<Vec<Outcome>, ClientError> {
        for guard in guards {
            self.cache_leased(Some(guard)).await;
        }
        let mut wanted = self.uncached(guards, spans.len())?;
        let uncached = wanted.len();
        let page_of = |span: &ScanSpan| ScanSpan { max_rows: span.max_rows.max(1), ..span.clone() };
        wanted.extend(spans.iter().map(|span| (page_of(span).into(), strength)));
        let mut answers = self.read_in_order(&wanted).await?.into_iter();
        self.cache_guards(&wanted[..uncached], &mut answers);
        Ok(answers.collect())
    }

    /// Returns the reads of the guards that need one, with room for so many more.
    pub(super) fn uncached(
        &self,
        guards: &[Bytes],
        more: usize,
    ) -> Result<Vec<Wanted>, ClientError> {
        let mut wanted = Vec::with_capacity(guards.len() + more);
        for key in guards {
            if self.cached_value(key, false).is_none() && self.needs_stored(key)? {
                wanted.push((Target::Key(key.clone()), Strength::Shared));
            }
        }
        Ok(wanted)
    }

    /// Takes the answer for each of those reads.
    pub(super) fn cache_guards(
        &mut self,
        reads: &[Wanted],
        answers: &mut impl Iterator<Item = Outcome>,
    ) {
        for ((target, _), answer) in reads.iter().zip(answers) {
            let Target::Key(key) = target else { unreachable!("a guard is a key") };
            self.cached.insert(key.clone(), value_of(answer));
        }
    }

    /// The lock under which it has written a key may not allow the delete of that.
    pub(super) fn needs_request(&self, (key, strength): (&Bytes, Strength)) -> bool {
        strength == Strength::Exclusive || self.writes.needs_stored(key)
    }

    async fn get_side_by_side(
        &mut self,
        guards: &[Bytes],
        reads: &[(&Bytes, Strength)],
    ) -> Result<Vec<Option<Bytes>>, ClientError> {
        let reads: Vec<_> =
            reads.iter().map(|(key, strength)| (*key, strength.is_exclusive())).collect();
        let guards = Vec::from_iter(guards.iter().map(|key| (key, false)));
        self.read_and_cache(&reads, &guards, self.call_deadline()).await
    }

    /// Reads a key as [`Transaction::try_get_for_update`] does, under a lock of any strength.
    #[doc(hidden)]
    pub async fn try_get_locked(
        &mut self,
        key: &Bytes,
        strength: Strength,
    ) -> Result<Option<Bytes>, ClientError> {
        if !self.is_patient() || !self.needs_stored(key)? {
            return self.try_get_for_update(key).await;
        }
        let answer = self.request(&[(Target::Key(key.clone()), strength)], false).await?.pop();
        self.writes.resolve(key, value_of(answer.ok_or(LOCK_HELD)?))
    }

    /// Makes a patient transaction lock keys exclusively, even if it has written them.
    #[doc(hidden)]
    pub async fn lock_keys(&mut self, keys: &[Bytes]) -> Result<(), ClientError> {
        keys.iter().try_for_each(|key| check_key(key)).map_err(ClientError::rejected)?;
        let wanted = keys.iter().filter(|_| self.is_patient());
        let wanted: Vec<_> =
            wanted.map(|key| (Target::Key(key.clone()), Strength::Exclusive)).collect();
        self.read_in_order(&wanted).await.map(drop)
    }

    /// Makes a patient transaction lock a span exclusively, without reading it.
    #[doc(hidden)]
    pub async fn lock_span(&mut self, Span { begin, end }: Span) -> Result<(), ClientError> {
        let span = ScanSpan { max_rows: 0, ..ScanSpan::new(begin, end) };
        let mut left = self.is_patient().then_some(span);
        while let Some(span) = left.take().filter(|span| !span.is_empty()) {
            match self.read_patiently(span.clone().into(), Strength::Exclusive).await? {
                Outcome::Page { page, .. } => left = page.resume.map(|at| span.split(at).1),
                other => return Err(unexpected(&other)),
            }
        }
        Ok(())
    }

    /// Returns true if it has written a key.
    #[doc(hidden)]
    pub fn has_written(&self, key: &[u8]) -> bool {
        self.writes.get(key).is_some()
    }

    /// Reads the stored value of a key and its version, for the calls of all transactions.
    pub(in crate::transaction) async fn read_key_patiently(
        &mut self,
        key: Bytes,
        exclusive: bool,
    ) -> Result<(Timestamp, Option<Bytes>), ClientError> {
        let strength = if exclusive { Strength::Exclusive } else { Strength::Shared };
        match self.read_patiently(Target::Key(key), strength).await? {
            Outcome::Value { version_ts, value, .. } => Ok((version_ts, value)),
            other => Err(unexpected(&other)),
        }
    }

    /// Waits for one lock, and returns the answer of its read.
    pub(crate) async fn read_patiently(&mut self, target: Target, strength: Strength) -> Answer {
        self.request(&[(target, strength)], true).await?.pop().ok_or(LOCK_HELD)
    }

    /// Takes some locks in their order, and returns the answers of their reads.
    pub(super) async fn read_in_order(
        &mut self,
        wanted: &[Wanted],
    ) -> Result<Vec<Outcome>, ClientError> {
        let (mut answers, mut was_refused) = (Vec::new(), false);
        let mut most = MAX_WAVE_READS;
        while answers.len() < wanted.len() {
            let left = &wanted[answers.len()..];
            let wave = &left[..if was_refused { 1 } else { left.len().min(most) }];
            let granted = self.request(wave, wave.len() == 1).await?;
            // A span on the disk is refused too, and so may be all that follow it.
            most = match wave.get(granted.len()) {
                Some((Target::Span(_), _)) => granted.len().max(1),
                None if !was_refused => MAX_WAVE_READS.min(2 * most),
                _ => most,
            };
            was_refused = granted.len() < wave.len();
            if answers.is_empty() {
                answers = granted;
            } else {
                answers.extend(granted);
            }
        }
        Ok(answers)
    }

    /// Sends a wave, also after a change of leader. Returns the answers before the first refusal.
    pub(super) async fn request(
        &mut self,
        wave: &[Wanted],
        waits: bool,
    ) -> Result<Vec<Outcome>, ClientError> {
        let mut tries = 0;
        loop {
            if self.patient().validity != Validity::Current {
                Box::pin(self.revalidate(&mut tries)).await?;
            }
            self.withdraw_pending();
            if !self.patient().releases.is_empty() {
                Box::pin(self.await_releases()).await?;
            }
            let numbers = self.next_numbers(wave.len())?;
            let answers = if wave.len() > 1 && !self.client.transport.is_in_process() {
                Box::pin(self.send_together(wave, numbers.clone())).await
            } else {
                self.send_reads(wave.iter().zip(numbers.clone()), waits).await
            };
            match answers.and_then(|answers| self.keep_granted(wave, &numbers, answers)) {
                Ok(granted) => return Ok(granted),
                Err(error) => {
                    self.withdraw_pending();
                    self.doubt_or_fail(error)?;
                }
            }
        }
    }

    async fn await_releases(&mut self) -> Result<(), ClientError> {
        let (owner, deadline) = (self.locks.owner, self.call_deadline());
        let calls = self.patient().releases.clone().into_iter().map(|(range, numbers)| {
            let change = LockChange::Release(numbers);
            self.client.start_until(Call::ChangeLocks { range, owner, change }, deadline)
        });
        try_join_all(calls).await.inspect_err(|error| self.record_failure(error))?;
        self.patient().releases.clear();
        Ok(())
    }

    fn next_numbers(&mut self, count: usize) -> Result<Range<u32>, ClientError> {
        let patient = self.patient();
        let first = patient.next_number;
        // The last number is that of the commit.
        let end = first.checked_add(count as u32).ok_or(ClientError::TooManyCalls)?;
        patient.next_number = end;
        Ok(patient.pending.insert(first..end).clone())
    }

    /// Does the work of [`Transaction::send_reads`] for reads that do not wait, with one request
    /// for each range. A key without an answer is read alone, and such a span counts as refused.
    async fn send_together(
        &mut self,
        wave: &[Wanted],
        numbers: Range<u32>,
    ) -> Result<Vec<Answer>, ClientError> {
        self.admit()?;
        let unanswered = self.locks.unanswered.len();
        self.locks.unanswered.extend(wave.iter().map(|(target, _)| target.to_span()));
        let numbered = wave.iter().zip(numbers.clone());
        let item_of = |((target, strength), number): (&Wanted, u32)| ReadItem {
            target: target.to_item(),
            strength: *strength,
            number,
        };
        let locks = Locks {
            tokens: self.locks.tokens.clone(),
            waits: false,
            number: numbers.start,
            ..Locks::new(self.locks.owner, self.locks.start_ts)
        };
        let items = numbered.clone().map(item_of).collect();
        let call = Call::ReadMany { items, mode: ReadMode::Locked(locks) };
        let found = match self.client.start_until(call, self.call_deadline()).await? {
            Outcome::Many(found) => found,
            other => return Err(unexpected(&other)),
        };
        let answer_of = |((target, _), found): (&Wanted, Option<Outcome>)| match (found, target) {
            (None, Target::Key(_)) => None,
            (None | Some(Outcome::Rejected(_)), _) => Some(Err(LOCK_HELD)),
            (Some(outcome), _) => Some(Ok(outcome)),
        };
        let answers = Vec::from_iter(wave.iter().zip(found).map(answer_of));
        self.record_answers(answers.iter().flatten())?;
        let left = numbered.zip(&answers).filter(|(_, answer)| answer.is_none());
        let left = Vec::from_iter(left.map(|(read, _)| read));
        let mut alone = self.send_reads(left.into_iter(), false).await?.into_iter();
        self.locks.unanswered.truncate(unanswered);
        Ok(answers.into_iter().filter_map(|answer| answer.or_else(|| alone.next())).collect())
    }

    /// Sends reads side by side, each with its number, and records their tokens. Fails with the
    /// first error other than a refusal.
    pub(super) async fn send_reads(
        &mut self,
        reads: impl Iterator<Item = (&Wanted, u32)>,
        waits: bool,
    ) -> Result<Vec<Answer>, ClientError> {
        self.admit()?;
        let (deadline, unanswered) = (self.call_deadline(), self.locks.unanswered.len());
        let calls = reads.map(|((target, strength), number)| {
            self.locks.unanswered.push(target.to_span());
            let locks = Locks {
                tokens: self.locks.tokens.clone(),
                exclusive: strength.is_exclusive(),
                is_narrow: strength.is_narrow(),
                waits,
                number,
                ..Locks::new(self.locks.owner, self.locks.start_ts)
            };
            self.client.start_until(target.to_call(locks), deadline)
        });
        let answers = join_all(calls).await;
        self.record_answers(answers.iter())?;
        self.locks.unanswered.truncate(unanswered);
        Ok(answers)
    }

    fn record_answers<'a>(
        &mut self,
        answers: impl Iterator<Item = &'a Answer>,
    ) -> Result<(), ClientError> {
        for answer in answers.filter(|answer| **answer != Err(LOCK_HELD)) {
            let answer = answer.as_ref().map_err(Clone::clone)?;
            answer.visible_ts().into_iter().for_each(|ts| self.client.state.observe(ts));
            let grant = grant_of(answer)?;
            // The range can't detect an earlier token in a read that was sent without one.
            if self
                .locks
                .claim_in(grant.token.range)
                .token
                .is_some_and(|known| known != grant.token)
            {
                return Err(ClientError::Aborted);
            }
            self.record_grant(grant);
        }
        Ok(())
    }

    /// Logs the reads before the first refusal, and notes the locks of later ones for their
    /// release.
    fn keep_granted(
        &mut self,
        wave: &[Wanted],
        numbers: &Range<u32>,
        answers: Vec<Answer>,
    ) -> Result<Vec<Outcome>, ClientError> {
        let kept = answers.iter().take_while(|answer| answer.is_ok()).count();
        let early =
            answers[kept..].iter().flatten().map(|answer| Ok(grant_of(answer)?.token.range));
        let mut ranges = early.collect::<Result<RangeIds, ClientError>>()?;
        ranges.sort_unstable();
        ranges.dedup();
        let later = numbers.start + kept as u32..numbers.end;
        self.patient().releases.extend(ranges.into_iter().map(|range| (range, later.clone())));
        let granted: Vec<_> = answers.into_iter().map_while(Result::ok).collect();
        for ((wanted, number), answer) in wave.iter().zip(numbers.clone()).zip(&granted) {
            let (read, _) = LockedRead::of(wanted, number, answer)?;
            if let (Target::Key(key), true) = (&read.target, read.strength.is_exclusive()) {
                self.read_for_update.insert(key.clone());
            }
            self.patient().record(read);
        }
        self.patient().pending = None;
        Ok(granted)
    }
}

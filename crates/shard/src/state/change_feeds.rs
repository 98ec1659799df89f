//! The records of change feeds in a range, and the hold on its history that follows from them.
//!
//! Only the first range learns of every acknowledgement, so the position in another one may lag.
//! A range therefore never takes a feed for expired at its limit. It keeps the last `max_age_us` of
//! its history instead, and releases that once its position is twice as old:
//!
//! | position | limit | now | the history is held from |
//! | --- | --- | --- | --- |
//! | day 10 | 7 days | day 12 | day 10 |
//! | day 10 | 7 days | day 20 | day 13 |
//! | day 10 | 7 days | day 25 | not at all |
//!
//! Invariants:
//! - The records are a function of the applied entries.
//! - A step changes only a record with the same definition, or replaces or removes that of an
//!   earlier feed.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;
use palisade_storage::{Engine, Request};
use palisade_txn::ChangeFeedCommand;
use palisade_wire::{
    ChangeFeedPhase as Phase, ChangeFeedRecord, ChangeFeedRefusal as Refusal, ChangeFeedReply,
    ChangeFeedRequest, ChangeFeedStep as Step, Decode, Encode, MAX_CHANGE_FEEDS, Reader, Span,
    WireError,
};

/// Limit on the records of a range. The late copy of a request may leave one without a feed.
const MAX_RECORDS: usize = 2 * MAX_CHANGE_FEEDS;

/// A record takes about this many bytes beside its name and its span.
const RECORD_BYTES: usize = 30;

/// The change feeds of one range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangeFeeds {
    /// In the order of their names, which differ.
    records: Vec<ChangeFeedRecord>,
    /// True in a pending child whose parents have records. It holds all versions until its seal.
    holds_all: bool,
}

impl ChangeFeeds {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty() && !self.holds_all
    }

    pub(crate) fn records(&self) -> &[ChangeFeedRecord] {
        &self.records
    }

    /// Returns about how many bytes the records take in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        let bytes = |it: &ChangeFeedRecord| it.name.len() + it.span.bytes() + RECORD_BYTES;
        self.records.iter().map(bytes).sum::<usize>() as u64
    }

    /// Returns the hold at a time. A time in the past, such as zero, only keeps more.
    pub(crate) fn held_ts(&self, now_ts: Timestamp) -> Option<Timestamp> {
        let of_records = self.records.iter().filter_map(|record| held_ts(record, now_ts));
        of_records.chain(self.holds_all.then_some(Timestamp::ZERO)).min()
    }

    /// Returns the records whose spans lie within `span`.
    pub(crate) fn list(&self, span: &Span, now_ts: Timestamp) -> ChangeFeedReply {
        let is_within = |it: &&ChangeFeedRecord| {
            it.span.within(&span.begin, span.end.as_deref()).as_ref() == Some(&it.span)
        };
        ChangeFeedReply::Records(self.records.iter().filter(is_within).cloned().collect(), now_ts)
    }

    /// Makes a pending child hold all versions. `records` replace its own, if there are any.
    pub(crate) fn inherit(&mut self, records: Vec<ChangeFeedRecord>, engine: &mut Engine) {
        self.holds_all = true;
        if !records.is_empty() {
            self.records = records;
        }
        engine.request(Request::Hold(self.held_ts(Timestamp::ZERO)));
    }

    /// Reduces the hold of a pending child to that of its records, at its seal.
    pub(super) fn end_inheritance(&mut self, engine: &mut Engine) {
        self.holds_all = false;
        engine.request(Request::Hold(self.held_ts(Timestamp::ZERO)));
    }

    /// Ends all feeds, because a restore replaces the rows by writes that are no transactions.
    pub(super) fn clear(&mut self, engine: &mut Engine) {
        self.records.clear();
        engine.request(Request::Hold(self.held_ts(Timestamp::ZERO)));
    }

    /// Raises the position of a new feed to the first one that every replica can hold. Call it
    /// before the command is proposed: later feeds take the position of a record as proof that the
    /// range has the history from there on, also if its client never ends the creation. `last_ts`
    /// is the timestamp of the last write that is proposed, applied or not.
    pub(crate) fn limit_position(
        &self,
        command: &mut ChangeFeedCommand,
        last_ts: Timestamp,
        engine: &Engine,
    ) {
        let ChangeFeedCommand { now_ts, retained_ts, request } = command;
        if let ChangeFeedRequest::Change(Step::Create | Step::Hold, record) = request {
            let first_ts = self.first_position(record, (*now_ts, *retained_ts), last_ts, engine);
            record.position_ts = record.position_ts.max(first_ts);
            // A write of this turn may be ahead of the clock.
            *now_ts = first_ts.max(*now_ts);
        }
    }

    /// Applies a command, and returns the reply.
    pub(super) fn apply(
        &mut self,
        command: ChangeFeedCommand,
        engine: &mut Engine,
    ) -> ChangeFeedReply {
        let ChangeFeedCommand { now_ts, retained_ts, request } = command;
        let (step, record) = match request {
            ChangeFeedRequest::List(span) => return self.list(&span, now_ts),
            ChangeFeedRequest::Change(step, record) => (step, record),
        };
        let result = match step {
            Step::Deactivate | Step::Remove => self.change(step, &record, now_ts),
            _ if record.position_ts.max(record.created_ts) > now_ts => Err(Refusal::InFuture),
            Step::Create | Step::Hold => {
                let first_ts =
                    self.first_position(&record, (now_ts, retained_ts), engine.last_ts(), engine);
                self.add(step, record, now_ts).map(|position_ts| position_ts.max(first_ts))
            }
            _ => self.change(step, &record, now_ts),
        };
        engine.request(Request::Hold(self.held_ts(now_ts)));
        result.map_or_else(ChangeFeedReply::Refused, ChangeFeedReply::Position)
    }

    /// Returns the first position that every replica can hold for a new feed, after a write at
    /// `last_ts`. This replica may have earlier versions in memory, which another one lacks.
    fn first_position(
        &self,
        new: &ChangeFeedRecord,
        (now_ts, retained_ts): (Timestamp, Timestamp),
        last_ts: Timestamp,
        engine: &Engine,
    ) -> Timestamp {
        let others = self.records.iter().filter(|record| record.name != new.name);
        let kept_ts = others.filter_map(|it| held_ts(it, now_ts)).fold(retained_ts, Ord::min);
        kept_ts.min(last_ts).max(engine.status().first_ts)
    }

    /// Adds a record unless it is there. Returns a position that is not below that of the record:
    /// an earlier copy of the request may have been proposed with a later one.
    fn add(
        &mut self,
        step: Step,
        new: ChangeFeedRecord,
        now_ts: Timestamp,
    ) -> Result<Timestamp, Refusal> {
        let (position_ts, new) =
            (new.position_ts, ChangeFeedRecord { phase: Phase::Creating, ..new });
        if let Some(known) = self.records.iter_mut().find(|known| known.name == new.name) {
            if known.is_same_feed(&new) {
                return Ok(position_ts.max(known.position_ts));
            }
            let is_in_use = step == Step::Create && known.phase == Phase::Active;
            if is_in_use || known.created_ts >= new.created_ts {
                return Err(Refusal::Exists);
            }
            *known = new;
            return Ok(position_ts);
        }
        if step == Step::Hold && self.records.len() >= MAX_RECORDS {
            self.records.retain(|record| held_ts(record, now_ts).is_some());
        }
        if self.records.len() >= if step == Step::Create { MAX_CHANGE_FEEDS } else { MAX_RECORDS } {
            return Err(Refusal::TooMany);
        }
        let at = self.records.partition_point(|known| known.name < new.name);
        self.records.insert(at, new);
        Ok(position_ts)
    }

    /// Carries out a step on an existing record. Returns its position.
    fn change(
        &mut self,
        step: Step,
        wanted: &ChangeFeedRecord,
        now_ts: Timestamp,
    ) -> Result<Timestamp, Refusal> {
        // An interrupted deletion may have left the record of an earlier feed.
        let is_left = |known: &ChangeFeedRecord| {
            step == Step::Remove
                && known.name == wanted.name
                && known.created_ts < wanted.created_ts
        };
        let at = self.records.iter().position(|known| known.is_same_feed(wanted) || is_left(known));
        let at = at.ok_or(Refusal::NotFound)?;
        let record = &mut self.records[at];
        let position_ts = record.position_ts.max(wanted.position_ts);
        match (step, record.phase) {
            (Step::Remove, _) => return Ok(self.records.remove(at).position_ts),
            (Step::Deactivate, _) => record.phase = Phase::Deleting,
            (Step::Activate, Phase::Creating | Phase::Active) => {
                (record.phase, record.position_ts) = (Phase::Active, position_ts);
            }
            (Step::Acknowledge, Phase::Active) if record.is_expired(now_ts) => {
                return Err(Refusal::Expired);
            }
            (Step::Acknowledge, Phase::Active) | (Step::Advance, _) => {
                record.position_ts = position_ts;
            }
            _ => return Err(Refusal::NotFound),
        }
        Ok(record.position_ts)
    }
}

/// Returns the timestamp from which on a record holds the history, or `None` if it has lapsed.
fn held_ts(record: &ChangeFeedRecord, now_ts: Timestamp) -> Option<Timestamp> {
    let oldest_ts = now_ts.saturating_sub_us(record.max_age_us);
    (!record.is_expired(oldest_ts)).then(|| record.position_ts.max(oldest_ts))
}

impl Encode for ChangeFeeds {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.holds_all));
        self.records.encode(out);
    }
}

impl Decode for ChangeFeeds {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { holds_all: reader.bool()?, records: Vec::decode(reader)? })
    }
}

#[cfg(test)]
mod tests {
    use palisade_storage::{EngineConfig, StoredData, Ticket};

    use super::*;

    const ALL_KEYS: Span = Span { begin: bytes::Bytes::new(), end: None };

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    /// Returns a feed that was created at 10, with a limit of 7.
    fn feed(name: &str, position_us: u64) -> ChangeFeedRecord {
        ChangeFeedRecord {
            name: name.to_owned(),
            span: ALL_KEYS,
            created_ts: ts(10),
            max_age_us: 7,
            position_ts: ts(position_us),
            phase: Phase::Creating,
        }
    }

    struct Range(ChangeFeeds, Engine);

    impl Range {
        fn new() -> Self {
            let (data, config) = (StoredData::default(), EngineConfig::default());
            Self(ChangeFeeds::default(), Engine::open(data, ALL_KEYS, config, Ticket::default()))
        }

        fn step(&mut self, step: Step, feed: ChangeFeedRecord, us: u64) -> Result<u64, Refusal> {
            let request = ChangeFeedRequest::Change(step, feed);
            let command =
                ChangeFeedCommand { now_ts: ts(us), retained_ts: Timestamp::MAX, request };
            match self.0.apply(command, &mut self.1) {
                ChangeFeedReply::Position(position_ts) => Ok(position_ts.physical_us()),
                ChangeFeedReply::Refused(refusal) => Err(refusal),
                other => panic!("{other:?}"),
            }
        }

        fn with_active_feed() -> Self {
            let mut range = Self::new();
            assert_eq!(range.step(Step::Create, feed("a", 10), 10), Ok(10));
            assert_eq!(range.step(Step::Acknowledge, feed("a", 10), 10), Err(Refusal::NotFound));
            assert_eq!(range.step(Step::Activate, feed("a", 10), 10), Ok(10));
            range
        }
    }

    #[test]
    fn hold_slides_at_the_limit_and_lapses_at_twice_the_limit() {
        let feeds = Range::with_active_feed().0;
        let held = [12, 20, 24, 25].map(|now| feeds.held_ts(ts(now)).map(Timestamp::physical_us));
        assert_eq!(held, [Some(10), Some(13), Some(17), None]);
    }

    #[test]
    fn position_rises_until_the_feed_expires() {
        let mut range = Range::with_active_feed();
        assert_eq!(range.step(Step::Acknowledge, feed("a", 18), 17), Err(Refusal::InFuture));
        assert_eq!(range.step(Step::Acknowledge, feed("a", 12), 17), Ok(12));
        assert_eq!(range.step(Step::Acknowledge, feed("a", 11), 17), Ok(12));
        assert_eq!(range.step(Step::Acknowledge, feed("a", 19), 20), Err(Refusal::Expired));
    }

    #[test]
    fn late_copies_change_nothing() {
        let mut range = Range::with_active_feed();
        let active = range.0.clone();
        for step in [Step::Create, Step::Hold, Step::Activate] {
            assert_eq!(range.step(step, feed("a", 10), 11), Ok(10));
        }
        let earlier = ChangeFeedRecord { created_ts: ts(9), ..feed("a", 11) };
        let narrower = ChangeFeedRecord { span: Span::key(b"k"), ..feed("a", 11) };
        for step in Step::ALL {
            assert!(range.step(step, earlier.clone(), 11).is_err(), "{step:?}");
            assert!(range.step(step, narrower.clone(), 11).is_err(), "{step:?}");
        }
        assert_eq!(range.0, active);
        assert_eq!(range.step(Step::Deactivate, feed("a", 10), 11), Ok(10));
        assert_eq!(range.step(Step::Activate, feed("a", 10), 11), Err(Refusal::NotFound));
    }

    #[test]
    fn removal_also_takes_the_record_of_an_earlier_feed() {
        let mut range = Range::with_active_feed();
        let later = ChangeFeedRecord { created_ts: ts(11), ..feed("a", 11) };
        assert_eq!(range.step(Step::Remove, later, 11), Ok(10));
        assert!(range.0.is_empty() && !range.1.status().is_held);
    }

    #[test]
    fn only_an_active_feed_keeps_its_name() {
        let mut range = Range::with_active_feed();
        let later = ChangeFeedRecord { created_ts: ts(11), ..feed("a", 11) };
        assert_eq!(range.step(Step::Create, later.clone(), 11), Err(Refusal::Exists));
        range.step(Step::Deactivate, feed("a", 10), 11).unwrap();
        assert_eq!(range.step(Step::Create, later.clone(), 11), Ok(11));
        assert_eq!(range.0.records, [later]);
    }

    #[test]
    fn feed_begins_after_the_last_write_unless_another_one_holds_it() {
        let mut range = Range::new();
        range.1.raise(ts(12));
        for _ in 0..2 {
            assert_eq!(range.step(Step::Hold, feed("a", 10), 13), Ok(12));
        }
        range.step(Step::Advance, feed("a", 12), 13).unwrap();
        range.1.raise(ts(15));
        assert_eq!(range.step(Step::Hold, feed("b", 13), 16), Ok(13));
        assert_eq!(range.step(Step::Hold, feed("c", 11), 16), Ok(12));
    }

    #[test]
    fn repeated_creation_is_not_granted_less_than_its_record_holds() {
        for step in [Step::Create, Step::Hold] {
            let mut range = Range::new();
            assert_eq!(range.step(step, feed("a", 12), 13), Ok(12));
            assert_eq!(range.step(step, feed("a", 10), 13), Ok(12));
        }
    }

    #[test]
    fn records_are_bounded() {
        let mut range = Range::new();
        for (step, limit) in [(Step::Create, MAX_CHANGE_FEEDS), (Step::Hold, MAX_RECORDS)] {
            for number in range.0.records.len()..limit {
                range.step(step, feed(&number.to_string(), 10), 10).unwrap();
            }
            assert_eq!(range.step(step, feed("more", 10), 10), Err(Refusal::TooMany));
        }
        assert_eq!(range.step(Step::Hold, feed("more", 25), 25), Ok(25));
        assert_eq!(range.0.records.len(), 1);
    }
}

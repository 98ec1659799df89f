//! The delivery of events, by relays that take turns.
//!
//! One row states how long after its own commit the next turn may begin. A relay writes its lease
//! there, renews it while it delivers a batch, and then writes zero, or the pause after a failure.
//!
//! - An event is deleted only after a sink has accepted it.
//! - An event goes to a sink only after sinks have accepted all events that committed before it.
//!
//! Neither depends on the turns, which only avoid duplicates.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use palisade_client::{Bytes, Client, ClientError, Expected, Snapshot, Timestamp};

use super::store::{Pending, Store};
use crate::recipes::{
    error::RecipeError,
    message_id::MessageId,
    record::{RecordReader, RecordWriter},
    renewal::LeasePolicy,
    retries::{Backoff, error_text},
    time,
};

/// An event, as a relay passes it to its sink.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The idempotency key, which is the same in all deliveries.
    pub key: Bytes,
    /// The bytes that were added.
    pub payload: Bytes,
    /// The timestamp of the transaction that added the event.
    pub commit_ts: Timestamp,
    /// How often a sink has returned an error for this event.
    pub failures: u64,
}

/// The state of an outbox, at one timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutboxStatus {
    /// The number of events that are not known to be delivered.
    pub pending: u64,
    /// How often a sink has returned an error for the oldest of them.
    pub failures: u64,
    /// The last of these errors, cut to 1,024 bytes.
    pub last_error: Option<String>,
}

/// The row that the relays share.
#[derive(Clone, Debug, Default)]
struct Turn {
    /// The time from the commit of this row until the next turn may begin.
    pause: Duration,
    failure: Option<Failure>,
}

/// The errors of sinks for one event, which a relay without the turn may have delivered since.
#[derive(Clone, Debug)]
struct Failure {
    event: MessageId,
    count: u64,
    last_error: String,
}

impl Turn {
    fn failures_of(&self, event: MessageId) -> u64 {
        self.failure.as_ref().filter(|failure| failure.event == event).map_or(0, |it| it.count)
    }

    /// Returns the time at which the next turn may begin, for the row with this version.
    fn free_ts(&self, version_ts: Option<Timestamp>) -> Timestamp {
        time::after(version_ts.unwrap_or(Timestamp::ZERO), self.pause)
    }

    /// Writes the row of this turn again, if it has the version `lease_ts`. Returns the last
    /// version that is known to be of this turn.
    async fn renew(&self, client: &Client, key: Bytes, lease_ts: Timestamp) -> Timestamp {
        let unchanged = Expected::Version(lease_ts);
        if let Ok(renewed) = client.compare_and_set(key.clone(), unchanged, self.encode()).await {
            return renewed.commit_ts;
        }
        // A renewal with an unknown outcome may have written it. No other turn begins that early.
        let row = client.get(key).await.ok().flatten().filter(|row| row.value == self.encode());
        let own_ts = row.map(|row| row.version_ts).filter(|ts| *ts < self.free_ts(Some(lease_ts)));
        own_ts.unwrap_or(lease_ts)
    }

    fn encode(&self) -> Bytes {
        let pause_us = u64::try_from(self.pause.as_micros()).unwrap_or(u64::MAX);
        let mut record = RecordWriter::new().number(pause_us).flag(self.failure.is_some());
        if let Some(Failure { event, count, last_error }) = &self.failure {
            record = record.bytes(event.as_bytes()).number(*count).bytes(last_error);
        }
        record.finish()
    }

    fn decode(fields: &mut RecordReader) -> Option<Self> {
        let mut turn = Self { pause: Duration::from_micros(fields.number()?), failure: None };
        if fields.flag()? {
            let event = MessageId::from_bytes(&fields.bytes()?)?;
            turn.failure =
                Some(Failure { event, count: fields.number()?, last_error: fields.text()? });
        }
        Some(turn)
    }
}

/// The work that a relay finds in one snapshot.
enum Work {
    /// The oldest events, with the last turn and its version.
    Batch(Vec<Pending>, Turn, Option<Timestamp>),
    /// The next turn may begin at this time.
    Paused(Timestamp),
    /// No event is pending.
    None,
}

/// A relay on an asynchronous client. [`Outbox`](super::Outbox) documents the calls.
#[derive(Clone, Debug)]
pub(super) struct Relay {
    pub(super) store: Store,
    pub(super) lease: LeasePolicy,
    pub(super) backoff: Backoff,
}

impl Relay {
    pub(super) fn new(store: Store) -> Self {
        Self { store, lease: LeasePolicy::DEFAULT, backoff: Backoff::DEFAULT }
    }

    pub(super) async fn run<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        mut sink: impl FnMut(Event) -> F,
    ) -> RecipeError {
        let mut errors = 0;
        loop {
            match self.deliver(Duration::MAX, &mut sink).await {
                Ok(_) => errors = 0,
                Err(error) if error.is_retryable() => {
                    errors += 1;
                    time::sleep(self.backoff.pause(errors)).await;
                }
                Err(error) => return error,
            }
        }
    }

    pub(super) async fn deliver<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        wait: Duration,
        mut sink: impl FnMut(Event) -> F,
    ) -> Result<usize, RecipeError> {
        let (client, key) = (&self.store.client, self.store.turn_key());
        let (mut now_ts, mut work) = self.find_work().await?;
        let deadline_ts = time::after(now_ts, wait);
        loop {
            let limit = time::until(now_ts, deadline_ts);
            match work {
                Work::Batch(events, last, version_ts) => {
                    let delivered = self.take_turn(&events, last, version_ts, &mut sink).await?;
                    if delivered > 0 || limit.is_zero() {
                        return Ok(delivered);
                    }
                }
                _ if limit.is_zero() => return Ok(0),
                Work::Paused(free_ts) => {
                    let limit = limit.min(time::until(now_ts, free_ts));
                    time::wait_for_change(client, &key..=&key, now_ts, limit).await?;
                }
                Work::None => {
                    time::wait_for_change(client, self.store.events(), now_ts, limit).await?;
                }
            }
            (now_ts, work) = self.find_work().await?;
        }
    }

    pub(super) async fn status(&self) -> Result<OutboxStatus, RecipeError> {
        let snapshot = self.store.client.snapshot();
        let pending = self.store.count(&snapshot).await?;
        let mut status = OutboxStatus { pending, failures: 0, last_error: None };
        if let Some(failure) = self.last_turn(&snapshot).await?.0.failure
            && self.store.is_pending(&snapshot, failure.event).await?
        {
            (status.failures, status.last_error) = (failure.count, Some(failure.last_error));
        }
        Ok(status)
    }

    async fn find_work(&self) -> Result<(Timestamp, Work), RecipeError> {
        let snapshot = self.store.client.snapshot();
        let (last, version_ts) = self.last_turn(&snapshot).await?;
        let now_ts = time::snapshot_ts(&snapshot, &self.store.turn_key()).await?;
        let free_ts = last.free_ts(version_ts);
        if free_ts > now_ts {
            return Ok((now_ts, Work::Paused(free_ts)));
        }
        let events = self.store.oldest(&snapshot).await?;
        let work =
            if events.is_empty() { Work::None } else { Work::Batch(events, last, version_ts) };
        Ok((now_ts, work))
    }

    async fn last_turn(&self, at: &Snapshot) -> Result<(Turn, Option<Timestamp>), RecipeError> {
        let key = self.store.turn_key();
        let Some(row) = at.get(&key).await? else { return Ok((Turn::default(), None)) };
        Ok((RecordReader::decode(&key, &row.value, Turn::decode)?, Some(row.version_ts)))
    }

    /// Delivers the first of `events`, unless another relay has begun a turn since `version_ts`.
    /// Returns their number.
    async fn take_turn<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        events: &[Pending],
        last: Turn,
        version_ts: Option<Timestamp>,
        sink: impl FnMut(Event) -> F,
    ) -> Result<usize, RecipeError> {
        let (client, key) = (&self.store.client, self.store.turn_key());
        let leased = Turn { pause: self.lease.duration, ..last };
        let unchanged = version_ts.map_or(Expected::Absent, Expected::Version);
        let lease_ts = match client.compare_and_set(key.clone(), unchanged, leased.encode()).await {
            Err(ClientError::ConditionFailed { .. }) => return Ok(0),
            committed => committed?.commit_ts,
        };
        let row = (client.clone(), key.clone(), leased.clone());
        let renew = move |lease_ts| {
            let (client, key, turn) = row.clone();
            async move { turn.renew(&client, key, lease_ts).await }
        };
        let passing = self.pass_to_sink(events, &leased, sink);
        let (passed, lease_ts) = self.lease.renew_during(passing, lease_ts, renew).await;
        let (delivered, next) = passed?;
        let deletion = self.store.deletion(&events[..delivered]);
        let end = deletion.clone().expect(key.clone(), Expected::Version(lease_ts));
        match client.commit(end.put(key, next.encode())).await {
            // The turn has passed to another relay. Without these commits, two relays with a sink
            // that is slower than the lease would repeat one event forever, and count no failure.
            Err(ClientError::ConditionFailed { .. }) => {
                if delivered > 0 {
                    client.commit(deletion).await?;
                }
                if let Some(failure) = next.failure {
                    self.count_late_failure(failure).await?;
                }
            }
            Ok(_) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(delivered)
    }

    /// Adds a failure to the row of another relay's turn, and keeps the rest of its lease or pause.
    /// The failure stays uncounted if that row changes meanwhile.
    async fn count_late_failure(&self, failure: Failure) -> Result<(), RecipeError> {
        let (client, key) = (&self.store.client, self.store.turn_key());
        let snapshot = client.snapshot();
        if !self.store.is_pending(&snapshot, failure.event).await? {
            return Ok(());
        }
        let (last, version_ts) = self.last_turn(&snapshot).await?;
        let rest = time::until(time::snapshot_ts(&snapshot, &key).await?, last.free_ts(version_ts));
        let count = last.failures_of(failure.event).saturating_add(1);
        let pause = rest.max(self.backoff.pause(count));
        let next = Turn { pause, failure: Some(Failure { count, ..failure }) };
        let unchanged = version_ts.map_or(Expected::Absent, Expected::Version);
        match client.compare_and_set(key, unchanged, next.encode()).await {
            Ok(_) | Err(ClientError::ConditionFailed { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Passes events on until one fails, or half of the lease is used. Returns the number of
    /// delivered events, and the row that ends the turn.
    async fn pass_to_sink<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        events: &[Pending],
        turn: &Turn,
        mut sink: impl FnMut(Event) -> F,
    ) -> Result<(usize, Turn), RecipeError> {
        #[expect(clippy::disallowed_methods, reason = "only ends a batch early")]
        let start = Instant::now();
        for (delivered, Pending { id, key, commit_ts }) in events.iter().enumerate() {
            if delivered > 0 && start.elapsed() > self.lease.duration / 2 {
                return Ok((delivered, Turn::default()));
            }
            let Some(payload) = self.store.payload(*id).await? else { continue };
            let failures = turn.failures_of(*id);
            let event = Event { key: key.clone(), payload, commit_ts: *commit_ts, failures };
            if let Err(last_error) = sink(event).await.map_err(error_text) {
                let count = failures.saturating_add(1);
                let failure = Some(Failure { event: *id, count, last_error });
                return Ok((delivered, Turn { pause: self.backoff.pause(count), failure }));
            }
        }
        Ok((events.len(), Turn::default()))
    }
}

#[cfg(feature = "embedded")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::locks::run;

    #[test]
    fn turn_outlasts_a_renewal_whose_answer_was_lost_but_not_its_lease() {
        run(async |db| {
            for (pause, is_kept) in [(Duration::from_hours(1), true), (Duration::ZERO, false)] {
                let turn = Turn { pause, failure: None };
                let lease_ts = db.put("turn", turn.encode()).await.unwrap().commit_ts;
                let later_ts = turn.renew(&db, "turn".into(), lease_ts).await;
                let known_ts = turn.renew(&db, "turn".into(), lease_ts).await;
                assert_eq!(known_ts, if is_kept { later_ts } else { lease_ts });
            }
        });
    }
}

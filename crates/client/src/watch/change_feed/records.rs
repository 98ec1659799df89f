//! Reads and changes the records of change feeds in the ranges, while those split and merge.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::{StreamExt, future::join_all, stream};
use palisade_access::Rights;
use palisade_clock::Timestamp;
use palisade_map::RangeMap;
use palisade_router::Call;
use palisade_wire::{
    ChangeFeedRecord, ChangeFeedRefusal, ChangeFeedReply, ChangeFeedRequest, ChangeFeedStep,
    Outcome, RangeId, Span,
};

use super::ChangeFeedError;
use crate::{Client, ClientError, Rejection, UsersError, error::unexpected};

/// Ranges that are asked side by side.
const MAX_CONCURRENT_STEPS: usize = 64;

/// How often a step is tried, if a range retires each time.
const MAX_ROUNDS: u32 = 16;

/// How long a list of the feeds waits for a range to show that it has their history.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

const ALL_KEYS: Span = Span { begin: Bytes::new(), end: None };

/// The records in the ranges of a client's database.
#[derive(Clone, Copy, Debug)]
pub(super) struct Records<'a>(pub(super) &'a Client);

impl Records<'_> {
    /// Returns the feeds whose spans the user may read, in the order of their names. Each comes
    /// with the time of the reply.
    pub(super) async fn list(self) -> Result<Vec<(ChangeFeedRecord, Timestamp)>, ChangeFeedError> {
        match self.list_within(ALL_KEYS).await {
            Err(ChangeFeedError::Client(ClientError::Rejected(Rejection::NotPermitted))) => {}
            result => return result,
        }
        let identity = self.0.internal().whoami().await.map_err(|error| match error {
            UsersError::Client(error) => error,
            UsersError::Policy(error) => ClientError::Protocol(error.to_string()),
        })?;
        let mut feeds = Vec::new();
        for span in identity.grants.iter().collect::<Rights>().read.spans() {
            feeds.extend(self.list_within(span.clone()).await?);
        }
        feeds.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        Ok(feeds)
    }

    async fn list_within(
        self,
        span: Span,
    ) -> Result<Vec<(ChangeFeedRecord, Timestamp)>, ChangeFeedError> {
        match self.ask_first_range(&ChangeFeedRequest::List(span)).await? {
            ChangeFeedReply::Records(feeds, now_ts) => {
                Ok(feeds.into_iter().map(|feed| (feed, now_ts)).collect())
            }
            ChangeFeedReply::Refused(ChangeFeedRefusal::NotFinalized) => {
                Err(ChangeFeedError::NotFinalized)
            }
            other => Err(unexpected(&Outcome::ChangeFeed(Box::new(other))).into()),
        }
    }

    /// Returns the feed with a name, and the time of the reply.
    pub(super) async fn find(
        self,
        name: &str,
    ) -> Result<(ChangeFeedRecord, Timestamp), ChangeFeedError> {
        let found = self.list().await?.into_iter().find(|(feed, _)| feed.name == name);
        found.ok_or_else(|| ChangeFeedError::NotFound { name: name.to_owned() })
    }

    /// Carries out a step in the first range. Returns its position.
    pub(super) async fn change_first(
        self,
        step: ChangeFeedStep,
        feed: &ChangeFeedRecord,
    ) -> Result<Timestamp, ChangeFeedError> {
        let request = ChangeFeedRequest::Change(step, feed.clone());
        position_of(self.ask_first_range(&request).await?, feed)
    }

    /// Returns true if no replica of one of a feed's ranges can read at its position. A range that
    /// does not answer counts as complete.
    pub(super) async fn has_lost_changes(
        self,
        feed: &ChangeFeedRecord,
    ) -> Result<bool, ChangeFeedError> {
        let (map, Span { begin, end }) = (self.0.internal().topology().await?.ranges, &feed.span);
        let first_key = |start: &[u8]| Bytes::copy_from_slice(start.max(begin).max(&[0]));
        let ranges = map.overlapping(begin, end.as_deref()).iter();
        let keys: Vec<_> = ranges.map(|known| first_key(&known.start)).collect();
        let client = self.0.with_timeout(PROBE_TIMEOUT.min(self.0.timeout));
        let snapshot = client.snapshot_at(feed.position_ts);
        let reads = stream::iter(keys).map(|key| snapshot.get(key));
        let results: Vec<_> =
            reads.buffer_unordered(MAX_CONCURRENT_STEPS).map(Result::err).collect().await;
        if !results.iter().any(|it| matches!(it, Some(ClientError::SnapshotTooOld { .. }))) {
            return Ok(false);
        }
        // A reader may have moved the position meanwhile, and so released the history.
        Ok(self.list().await?.iter().any(|(known, _)| known == feed))
    }

    /// Carries out a step in all ranges. Returns their results.
    pub(super) async fn change_all(
        self,
        step: ChangeFeedStep,
        feed: &ChangeFeedRecord,
    ) -> Result<Vec<Result<Timestamp, ChangeFeedError>>, ClientError> {
        let with_keys = |map: &RangeMap| {
            let ids = map.all_ranges().map(|known| known.range);
            ids.filter(|range| *range != RangeId::CONTROL).collect()
        };
        self.change_each(step, feed, with_keys).await
    }

    /// Carries out a step in the ranges that have keys of the feed. Returns their results.
    pub(super) async fn change_own(
        self,
        step: ChangeFeedStep,
        feed: &ChangeFeedRecord,
    ) -> Result<Vec<Result<Timestamp, ChangeFeedError>>, ClientError> {
        let Span { begin, end } = &feed.span;
        let own = |map: &RangeMap| {
            map.overlapping(begin, end.as_deref()).iter().map(|known| known.range).collect()
        };
        self.change_each(step, feed, own).await
    }

    /// Carries out a step until all selected ranges of one map have it. Children inherit it. A
    /// removal reaches the first range last, so the feed stays listed until it is complete.
    async fn change_each(
        self,
        step: ChangeFeedStep,
        feed: &ChangeFeedRecord,
        select: impl Fn(&RangeMap) -> Vec<RangeId>,
    ) -> Result<Vec<Result<Timestamp, ChangeFeedError>>, ClientError> {
        let request = ChangeFeedRequest::Change(step, feed.clone());
        let (mut done, mut results, begun_at) = (BTreeSet::new(), Vec::new(), Instant::now());
        for _ in 0..MAX_ROUNDS {
            let map = self.0.internal().topology().await?.ranges;
            let mut ranges = select(&map);
            ranges.retain(|range| !done.contains(range));
            let mut is_complete = step != ChangeFeedStep::Remove || ranges.len() <= 1;
            if !is_complete {
                ranges.retain(|range| *range != map.find(&[]).range);
            }
            // A range that is unavailable must not keep the step from those after it.
            let mut replies = Vec::new();
            for batch in ranges.chunks(MAX_CONCURRENT_STEPS) {
                replies.extend(join_all(batch.iter().map(|it| self.ask(*it, &request))).await);
            }
            for (range, reply) in ranges.into_iter().zip(replies) {
                let reply = reply?;
                is_complete &= reply.is_some();
                done.extend(reply.is_some().then_some(range));
                results.extend(reply.map(|reply| position_of(reply, feed)));
            }
            if is_complete {
                return Ok(results);
            }
        }
        Err(ranges_keep_changing(begun_at))
    }

    async fn ask_first_range(
        self,
        request: &ChangeFeedRequest,
    ) -> Result<ChangeFeedReply, ClientError> {
        let (internal, begun_at) = (self.0.internal(), Instant::now());
        // A user's view of the map may hide that range. Any other one names it then.
        let mut range = internal.topology().await?.ranges.find(&[]).range;
        for _ in 0..MAX_ROUNDS {
            range = match self.ask(range, request).await? {
                Some(ChangeFeedReply::FirstRange(first)) => first,
                Some(reply) => return Ok(reply),
                None => internal.fetch_topology().await?.ranges.find(&[]).range,
            };
        }
        Err(ranges_keep_changing(begun_at))
    }

    /// Returns the reply of a range, or `None` if the client's map does not have it any more.
    async fn ask(
        self,
        range: RangeId,
        request: &ChangeFeedRequest,
    ) -> Result<Option<ChangeFeedReply>, ClientError> {
        match self.0.call(Call::ChangeFeed { range, request: Box::new(request.clone()) }).await {
            Ok(Outcome::ChangeFeed(reply)) => Ok(Some(*reply)),
            Ok(other) => Err(unexpected(&other)),
            Err(ClientError::Rejected(Rejection::WrongRange)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn position_of(
    reply: ChangeFeedReply,
    feed: &ChangeFeedRecord,
) -> Result<Timestamp, ChangeFeedError> {
    match reply {
        ChangeFeedReply::Position(position_ts) => Ok(position_ts),
        ChangeFeedReply::Refused(refusal) => Err(ChangeFeedError::refused(refusal, feed)),
        other => Err(unexpected(&Outcome::ChangeFeed(Box::new(other))).into()),
    }
}

fn ranges_keep_changing(begun_at: Instant) -> ClientError {
    let reason = "the ranges keep changing: pause that with `palisade range auto off`";
    ClientError::Deadline { after: begun_at.elapsed(), reason, outcome_unknown: true }
}

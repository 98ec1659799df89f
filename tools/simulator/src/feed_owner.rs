//! The owner of a change feed, who creates, advances and replaces it while the cluster serves.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_shard::{ConnectionId, Shard};
use palisade_wire::{
    ChangeFeedPhase, ChangeFeedRecord, ChangeFeedReply, ChangeFeedRequest, ChangeFeedStep,
    ClusterVersion, Operation, Outcome, RangeId, Span,
};

use crate::{Parameters, Violation, World, node::Node, parameters::stream};

const MAX_PAUSE_US: u64 = 1_000_000;

/// Keeps a feed in a quarter of the runs.
#[derive(Debug)]
pub(crate) struct FeedOwner {
    random: fastrand::Rng,
    next_us: u64,
    feed: Option<ChangeFeedRecord>,
    /// All feeds that it has created. A range may have missed the removal of one.
    created: Vec<ChangeFeedRecord>,
    /// The holds of that feed without an answer.
    asked: Vec<(ConnectionId, RangeId)>,
    /// The timestamp from which on each range has promised its history.
    held: BTreeMap<RangeId, Timestamp>,
}

impl FeedOwner {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "feed owner");
        // A restore in a run with SQL would end the feed.
        let may_have_feed = !parameters.faults.is_empty() && !parameters.runs_sql;
        let has_feed = may_have_feed && random.u8(0..4) == 0;
        let next_us = if has_feed { 0 } else { u64::MAX };
        let (created, asked, held) = Default::default();
        Self { random, next_us, feed: None, created, asked, held }
    }

    /// Sends the next step to all ranges, if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        let is_old = |node: &Node| node.installation.program == ClusterVersion::OLDEST;
        if world.now_us < self.next_us || world.nodes.iter().any(is_old) {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..MAX_PAUSE_US);
        self.take_answers(world);
        let created_ts = Timestamp::from_physical_us(world.now_us + 1);
        let feed = self.feed.get_or_insert_with(|| ChangeFeedRecord {
            name: format!("feed-{}", world.now_us),
            span: Span { begin: Bytes::new(), end: None },
            created_ts,
            max_age_us: u64::MAX / 4,
            position_ts: created_ts,
            phase: ChangeFeedPhase::Creating,
        });
        if self.created.last().is_none_or(|last| last.name != feed.name) {
            self.created.push(feed.clone());
        }
        let step = match self.random.u8(0..12) {
            0 => ChangeFeedStep::Remove,
            1..4 => ChangeFeedStep::Advance,
            _ => ChangeFeedStep::Hold,
        };
        if step == ChangeFeedStep::Advance {
            feed.position_ts = self.held.values().copied().fold(feed.position_ts, Ord::max);
        }
        let ranges: Vec<_> = world.latest_ranges().ranges().iter().map(|it| it.range).collect();
        for range in ranges.into_iter().filter(|range| *range != RangeId::CONTROL) {
            // A range takes a position as proof that it has the history from there on.
            let may_advance = step != ChangeFeedStep::Advance || self.held.contains_key(&range);
            let Some(to) = world.sequencer(range).filter(|_| may_advance) else { continue };
            let request = Box::new(ChangeFeedRequest::Change(step, feed.clone()));
            let connection = world.send(to, Operation::ChangeFeed { range, request });
            self.asked.extend((step == ChangeFeedStep::Hold).then_some((connection, range)));
        }
        if step == ChangeFeedStep::Remove {
            (self.feed, self.asked, self.held) = Default::default();
        }
    }

    fn take_answers(&mut self, world: &mut World) {
        self.asked.retain(|(connection, range)| {
            let Some(outcome) = world.answer(*connection, 0) else { return true };
            if let Outcome::ChangeFeed(reply) = outcome
                && let ChangeFeedReply::Position(first_ts) = *reply
            {
                self.held.entry(*range).or_insert(first_ts);
            }
            false
        });
    }

    /// Deletes all feeds after a last check, if a replica lacks their history. A move may wait for
    /// their readers then.
    pub(crate) fn release_moves(&mut self, world: &mut World) -> Result<(), Violation> {
        let lacks_history =
            |(_, shard): (_, &Shard)| shard.views().any(|it| it.lacks_held_history());
        if self.created.is_empty() || !world.shards().any(lacks_history) {
            return Ok(());
        }
        self.check(world)?;
        self.feed = None;
        let ranges: Vec<_> = world.latest_ranges().ranges().iter().map(|it| it.range).collect();
        for range in ranges.into_iter().filter(|range| *range != RangeId::CONTROL) {
            let Some(to) = world.sequencer(range) else { continue };
            for feed in &self.created {
                let request = ChangeFeedRequest::Change(ChangeFeedStep::Remove, feed.clone());
                world.send(to, Operation::ChangeFeed { range, request: Box::new(request) });
            }
        }
        Ok(())
    }

    /// Checks that a replica of each range has the promised history, unless a disk has lost it, or
    /// a replica has dropped its own. A move is no excuse, also not with a snapshot that lacks it.
    pub(crate) fn check(&self, world: &World) -> Result<(), Violation> {
        let may_be_lost = world.parameters.may_lose_node()
            || world.nodes.iter().any(Node::has_abandoned_history)
            || world.parameters.first_version < ClusterVersion::HISTORY_QUERIES
                && world.nodes.iter().any(Node::has_shortened_history);
        let Some(feed) = self.feed.as_ref().filter(|_| !may_be_lost) else { return Ok(()) };
        for (range, first_ts) in &self.held {
            let from_ts = feed.position_ts.max(*first_ts);
            let views = world.shards().filter_map(|(_, shard)| shard.view(*range));
            let kept: Vec<_> = views.map(|view| view.history_ts()).collect();
            let is_kept = kept.iter().flatten().any(|kept_ts| *kept_ts <= from_ts);
            if !is_kept && world.latest_ranges().get(*range).is_some() {
                let detail = format!("{range} has promised {from_ts:?}, and keeps {kept:?}");
                return Err(Violation { invariant: "a feed holds the history", detail });
            }
        }
        Ok(())
    }
}

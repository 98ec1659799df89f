//! Serves the requests for change feeds, and moves their hold with the time.

use palisade_clock::{Now, Timestamp};
use palisade_map::RangeMap;
use palisade_storage::Request;
use palisade_txn::{ChangeFeedCommand, Command};
use palisade_wire::{
    ChangeFeedRefusal, ChangeFeedReply, ChangeFeedRequest, ClusterVersion, Outcome, Rejection,
};

use super::{
    Replica,
    inventory::{entries_after, last_proposed_ts},
};
use crate::turn::{RequestOrigin, Served, Turn};

impl Replica {
    /// Starts an [`Operation::ChangeFeed`](palisade_wire::Operation::ChangeFeed).
    pub(crate) fn serve_change_feed(
        &mut self,
        origin: RequestOrigin,
        request: ChangeFeedRequest,
        ranges: &RangeMap,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        if turn.version < ClusterVersion::RECORDED_VERSIONS {
            return Ok(Served::Done(ChangeFeedRefusal::NotFinalized.into()));
        }
        if request.is_for_first_range() && !self.descriptor.start.is_empty() {
            let reply = ChangeFeedReply::FirstRange(ranges.find(&[]).range);
            return Ok(Served::Done(Outcome::ChangeFeed(Box::new(reply))));
        }
        self.lead(turn)?;
        let now_ts = Timestamp::from_physical_us(turn.now.wall.latest_us);
        // A backup lists the feeds, and must work on a full log, to which nothing is added.
        if let (ChangeFeedRequest::List(span), Some(data)) = (&request, self.applied.state.data())
            && self.group.is_leased(turn.context())
            && self.applied.index >= self.group.last_index()
        {
            let reply = data.change_feeds.list(span, now_ts);
            return Ok(Served::Done(Outcome::ChangeFeed(Box::new(reply))));
        }
        // Acknowledging and deleting a feed release history, like deletes of keys.
        if !turn.budget.accepts_deletes_of_keys() {
            return Err(Rejection::LogFull);
        }
        let retained_ts = match self.config.history_us {
            // A database without files has one replica, and no replay.
            _ if turn.disk.max_slots() == 0 => Timestamp::ZERO,
            0 => Timestamp::MAX,
            history_us => now_ts.saturating_sub_us(history_us),
        };
        let mut command = ChangeFeedCommand { now_ts, retained_ts, request };
        if let Some(data) = self.applied.state.data()
            && turn.version >= ClusterVersion::RAISED_POSITIONS
        {
            self.group.close_batch(turn.context());
            let unapplied = entries_after(&self.group, self.applied.index);
            let last_ts = last_proposed_ts(unapplied).max(self.engine().last_ts());
            data.change_feeds.limit_position(&mut command, last_ts, self.engine());
        }
        self.propose(origin, Command::ChangeFeed(Box::new(command)).to_payload(), turn)
    }

    /// Returns whether the range has records of change feeds, or `None` for range 0.
    pub(crate) fn has_change_feeds(&self) -> Option<bool> {
        Some(!self.applied.state.data()?.change_feeds.is_empty())
    }

    /// Releases the versions that are older than the limits of the feeds.
    #[inline]
    pub(super) fn move_hold(&mut self, now: Now) {
        if let Some(data) = self.applied.state.data().filter(|it| !it.change_feeds.is_empty()) {
            let now_ts = Timestamp::from_physical_us(now.wall.earliest_us);
            self.applied.engine.request(Request::Hold(data.change_feeds.held_ts(now_ts)));
        }
    }
}

//! Reads at timestamps that may lie in the future.
//!
//! They wait until the timestamp has passed. Until then, a commit could still be proposed below it.
//! They also wait until the ceiling covers it, because a cold start could begin below it.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_wire::{Operation, ReadItem, ReadKind, Rejection};

use crate::turn::{RequestOrigin, settled_ts};

/// Reads that may wait at one shard.
const MAX_EARLY: usize = 16 * 1024;

/// How far ahead a watch may ask for changes, in microseconds.
const WATCH_US: u64 = 100_000;

/// Reads that wait for their timestamps to pass.
#[derive(Debug)]
pub(crate) struct EarlyReads {
    /// Reads by timestamp, then in order of arrival.
    waiting: BTreeMap<(Timestamp, u64), (RequestOrigin, Operation)>,
    next_number: u64,
    /// How far ahead a timestamp may lie, in microseconds: by the error of the clocks, and by what
    /// a watch waits for.
    max_ahead_us: u64,
    pub(crate) ceiling_ts: Timestamp,
}

impl EarlyReads {
    pub(crate) fn new(max_offset_us: u64) -> Self {
        // Two clocks may be wrong by `max_offset_us` in opposite directions. The edges of their
        // intervals may be off by as much again.
        let max_ahead_us = 4 * max_offset_us + WATCH_US;
        Self { waiting: BTreeMap::new(), next_number: 0, max_ahead_us, ceiling_ts: Timestamp::MAX }
    }

    /// Returns true if an operation need not wait, and otherwise queues a copy of it. A
    /// snapshot read gets its timestamp here: the latest that true time may be, which is not below
    /// any acknowledged commit, because that has passed in true time.
    pub(crate) fn pass(
        &mut self,
        origin: RequestOrigin,
        operation: &mut Operation,
        hasty: bool,
        now: Now,
    ) -> Result<bool, Rejection> {
        let (Operation::Get { kind, .. }
        | Operation::Scan { kind, .. }
        | Operation::ReadMany { kind, .. }
        | Operation::RunProgram { kind, .. }) = operation
        else {
            return Ok(true);
        };
        let certain_us = now.wall.latest_us - now.wall.earliest_us;
        match kind {
            ReadKind::Snapshot => *kind = of_now(now),
            // No timestamp that has certainly passed is this recent.
            ReadKind::Stale { max_us, .. } if *max_us <= certain_us => *kind = of_now(now),
            _ => {}
        }
        let at_ts = match *kind {
            ReadKind::AsOf(at_ts) => at_ts,
            // The replica may choose any timestamp that has passed.
            ReadKind::Stale { at_least, .. } => at_least.max(settled_ts(now, Timestamp::MAX)),
            _ => return Ok(true),
        };
        if at_ts <= settled_ts(now, self.ceiling_ts) || hasty {
            return Ok(true);
        }
        if now.wall.until_passed_us(at_ts) > self.max_ahead_us {
            return Err(Rejection::NotYet);
        }
        if self.waiting.len() >= MAX_EARLY {
            return Err(Rejection::Overloaded);
        }
        self.next_number += 1;
        self.waiting.insert((at_ts, self.next_number), (origin, detached(operation.clone())));
        Ok(false)
    }

    /// Removes and returns a read whose timestamp has passed. While the time is unknown, returns
    /// any read, so that it is rejected.
    pub(crate) fn next(&mut self, now: Now) -> Option<(RequestOrigin, Operation)> {
        let first = self.waiting.first_entry()?;
        let is_due = first.key().0 <= settled_ts(now, self.ceiling_ts);
        (is_due || now.wall == Interval::UNKNOWN).then(|| first.remove())
    }

    /// Returns the microseconds until the next timestamp has passed, at the earliest. The driver
    /// runs a turn when the ceiling rises.
    pub(crate) fn next_us(&self, now: Now) -> Option<u64> {
        let ((at_ts, _), _) = self.waiting.first_key_value()?;
        let waits_for_ceiling = *at_ts > self.ceiling_ts && now.wall.has_passed(*at_ts);
        (!waits_for_ceiling).then(|| now.wall.until_passed_us(*at_ts))
    }

    /// Returns the timestamp that the ceiling must cover for the next read. A caller may ask for
    /// one in the future, which must not move the time of a cold start.
    pub(crate) fn wanted_ts(&self, now: Now) -> Timestamp {
        let first_ts = self.waiting.first_key_value().map_or(Timestamp::ZERO, |(key, _)| key.0);
        first_ts.min(Timestamp::from_physical_us(now.wall.earliest_us))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

fn of_now(now: Now) -> ReadKind {
    ReadKind::AsOf(Timestamp::from_physical_us(now.wall.latest_us))
}

/// Copies the keys: a waiting read must not keep its receive buffer alive.
fn detached(operation: Operation) -> Operation {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    match operation {
        Operation::Get { range, key, kind } => Operation::Get { range, key: copy(&key), kind },
        Operation::Scan { mut scan, kind } => {
            scan.begin = copy(&scan.begin);
            scan.end = scan.end.as_ref().map(copy);
            Operation::Scan { scan, kind }
        }
        Operation::ReadMany { range, items, kind } => Operation::ReadMany {
            range,
            items: items.iter().map(ReadItem::detached).collect(),
            kind,
        },
        Operation::RunProgram { mut scan, kind } => {
            scan.scan.begin = copy(&scan.scan.begin);
            scan.scan.end = scan.scan.end.as_ref().map(copy);
            Operation::RunProgram { scan, kind }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::RangeId;

    use super::*;
    use crate::restore_rule::RestoreRule;
    use crate::turn::ConnectionId;

    #[test]
    fn read_ahead_of_the_ceiling_gets_a_turn_to_ask_for_a_higher_one() {
        let at = |us| Now { monotonic_us: us, wall: Interval::around(us, 0) };
        let (mut reads, at_ts) = (EarlyReads::new(1), Timestamp::from_physical_us(900));
        reads.ceiling_ts = Timestamp::from_physical_us(500);
        let connection = ConnectionId(0);
        let origin = RequestOrigin {
            connection,
            request_id: 1,
            since_us: 0,
            restores: RestoreRule::UNBOUND,
        };
        let mut get =
            Operation::Get { range: RangeId(1), key: "k".into(), kind: ReadKind::AsOf(at_ts) };
        assert_eq!(reads.pass(origin, &mut get, false, at(100)), Ok(false));
        assert_eq!(reads.next_us(at(100)), Some(801));
        assert_eq!((reads.next_us(at(901)), reads.wanted_ts(at(901))), (None, at_ts));
        assert!(reads.next(at(901)).is_none());
        reads.ceiling_ts = at_ts;
        assert!(reads.next(at(901)).is_some());
    }
}

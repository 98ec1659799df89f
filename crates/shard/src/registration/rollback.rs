//! Detects a log that went back in time: an older copy of a directory has forgotten promises.
//!
//! A shard's heartbeats carry its [`Mark`]: its start, and how many of its writes are durable. Each
//! peer records the latest mark, and sends it back. The log lists where its own starts have ended.
//!
//! ```text
//! the log       start 4: 900 writes ── start 5: 70 writes      a peer has seen (5, 70)
//! a copy of it  start 4: 600 writes ── start 5': 1 write       lacks that mark, and is refused
//! ```
//!
//! Invariants:
//! - A mark leaves a shard only after it is durable. So the true log contains every mark.
//! - A peer accepts a start only after that start has found the peer's mark in its log.
//! - A start sends no mark until all shards of its node have checked their logs. Otherwise peers
//!   would accept an idle shard of a refused copy, and then refuse the true log.
//! - Two shards are *linked* once each has accepted the start of the other.
//!
//! Left out: a copy that no peer has seen surpassed. See `docs/design/registration.md`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{BufMut, BytesMut};
use palisade_wire::{Decode, Encode, PeerAddress, Reader, ShardId, WireError};

/// Starts that a log lists at most. A mark of an earlier one can't be checked, and passes.
const MAX_STARTS: usize = 64;

/// Age of an unrecorded mark at which it is recorded beside other writes, and at which it is
/// recorded alone, in microseconds.
const RECORD_BESIDE_US: u64 = 400_000;
const RECORD_ALONE_US: u64 = 800_000;

/// Bytes of an encoded [`Mark`], and of a peer's address.
const MARK_BYTES: usize = 32;
const ADDRESS_BYTES: usize = 4;

/// A point in the life of a shard's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Random number drawn when the log was created.
    pub incarnation: u64,
    /// The number of the start.
    pub session: u64,
    /// Random number drawn at the start. A copy repeats the session, and draws another nonce.
    pub nonce: u64,
    /// Number of writes since the start.
    pub writes: u64,
}

impl Mark {
    fn is_of_same_start(self, other: Self) -> bool {
        Self { writes: other.writes, ..self } == other
    }
}

/// The part of a heartbeat by which two shards check their logs, from cluster version 20 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The sender's last durable write of a group. `None` while the sender or another shard of its
    /// node waits for the marks of peers, and once it is refused.
    pub own: Option<Mark>,
    /// The latest mark of the receiver that the sender has accepted.
    pub seen: Option<Mark>,
    /// The last `seen` from the receiver that the sender has found in its log.
    pub found: Option<Mark>,
}

/// The marks in a shard's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedMarks {
    /// The end of each recent start, oldest first. The sessions rise.
    pub starts: VecDeque<Mark>,
    /// The latest mark of each peer.
    pub seen: BTreeMap<PeerAddress, Mark>,
    /// A mark that the log lacks, and the peer that has seen it. The shard is refused for good.
    pub lacks: Option<(PeerAddress, Mark)>,
}

/// The starts of a shard's log, and the marks of its peers.
#[derive(Debug)]
pub(crate) struct RollbackDetector {
    /// The last of its starts is the present one, with its last durable write of a group.
    marks: RecordedMarks,
    /// True if the log has a durable record with marks. Until then, none is sent or accepted.
    is_in_use: bool,
    /// See [`Marks::found`].
    found: BTreeMap<PeerAddress, Mark>,
    linked: BTreeSet<PeerAddress>,
    /// Peers whose first heartbeat this start waits for, and until when.
    awaited: BTreeSet<PeerAddress>,
    awaited_until_us: Option<u64>,
    /// Other shards of the node that have not checked their logs yet.
    unchecked_siblings: BTreeSet<ShardId>,
    /// Since when `marks.seen` is ahead of the last record, on the monotonic clock.
    unrecorded_since_us: Option<u64>,
    has_unrecorded_start: bool,
    /// The planted fault: every mark counts as found.
    trusts_log: bool,
}

/// The result of a peer's heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Meeting {
    /// True if the heartbeat counts: it is of the accepted start of a linked peer.
    pub(crate) is_valid: bool,
    /// True if the peer waits for the next heartbeat, to link up.
    pub(crate) is_reply_due: bool,
}

impl RollbackDetector {
    /// Begins a start. `recorded` is `None` for a new log, and for one of cluster version 19.
    pub(crate) fn new(recorded: Option<RecordedMarks>, start: Mark) -> Self {
        let is_in_use = recorded.is_some();
        let mut marks = recorded.unwrap_or_default();
        marks.starts.push_back(start);
        marks.starts.drain(..marks.starts.len().saturating_sub(MAX_STARTS));
        Self {
            marks,
            is_in_use,
            found: BTreeMap::new(),
            linked: BTreeSet::new(),
            awaited: BTreeSet::new(),
            awaited_until_us: None,
            unchecked_siblings: BTreeSet::new(),
            unrecorded_since_us: None,
            has_unrecorded_start: false,
            trusts_log: false,
        }
    }

    /// Plants the fault that the shard finds every mark in its log.
    pub(crate) fn trust_log(&mut self) {
        self.trusts_log = true;
    }

    /// Makes the start wait for a heartbeat of each of these peers. If there are any, it also waits
    /// until the `siblings` have checked their logs.
    pub(crate) fn await_peers(
        &mut self,
        peers: impl Iterator<Item = PeerAddress>,
        siblings: impl Iterator<Item = ShardId>,
    ) {
        self.awaited = peers.collect();
        if !self.awaited.is_empty() {
            self.unchecked_siblings = siblings.collect();
        }
    }

    /// Ends the wait for peers `wait_us` after the first call.
    pub(crate) fn tick(&mut self, wait_us: u64, now_us: u64) {
        if now_us >= *self.awaited_until_us.get_or_insert(now_us + wait_us) {
            self.awaited.clear();
        }
    }

    /// Returns true if the wait for peers has ended, and the log contains all of their marks.
    pub(crate) fn is_log_checked(&self) -> bool {
        self.awaited.is_empty() && self.marks.lacks.is_none()
    }

    /// Records that another shard of the node has checked its log.
    pub(crate) fn sibling_checked(&mut self, sibling: ShardId) {
        self.unchecked_siblings.remove(&sibling);
    }

    /// Returns true if all shards of the node have checked their logs.
    pub(crate) fn is_checked(&self) -> bool {
        self.is_log_checked() && self.unchecked_siblings.is_empty()
    }

    /// Returns a mark that the log lacks, and the peer that has seen it.
    pub(crate) fn lacks(&self) -> Option<(PeerAddress, Mark)> {
        self.marks.lacks
    }

    /// Returns true if this shard and a peer have accepted each other's starts.
    pub(crate) fn is_linked(&self, peer: PeerAddress) -> bool {
        self.linked.contains(&peer)
    }

    fn own(&self) -> Mark {
        *self.marks.starts.back().expect("the present start is listed")
    }

    /// Records that write number `writes` of this start is durable, and is one of a group. The
    /// shard's own records do not count: two peers would record each other's records for ever.
    pub(crate) fn group_write_durable(&mut self, writes: u64) {
        self.marks.starts.back_mut().expect("the present start is listed").writes = writes;
    }

    /// Records that a record with marks is durable.
    pub(crate) fn record_durable(&mut self) {
        self.is_in_use = true;
    }

    /// Returns the marks for a heartbeat, or `None` while the log has none.
    pub(crate) fn marks_for(&self, to: PeerAddress, is_refused: bool) -> Option<Marks> {
        self.is_in_use.then(|| Marks {
            own: (self.is_checked() && !is_refused).then(|| self.own()),
            seen: self.marks.seen.get(&to).copied(),
            found: self.found.get(&to).copied(),
        })
    }

    /// Takes in the marks of a peer's heartbeat, which may be late by any time.
    pub(crate) fn receive(
        &mut self,
        from: PeerAddress,
        marks: Option<Marks>,
        now_us: u64,
    ) -> Meeting {
        self.awaited.remove(&from);
        let own = self.own();
        let seen = marks.and_then(|marks| marks.seen);
        let mut is_reply_due = false;
        // A mark of another incarnation is about another log, which `registration` decides.
        if let Some(seen) = seen.filter(|seen| seen.incarnation == own.incarnation) {
            if self.contains(seen) || self.trusts_log {
                let earlier = self.found.insert(from, seen);
                is_reply_due = earlier.is_none_or(|earlier| !earlier.is_of_same_start(seen));
            } else {
                self.marks.lacks.get_or_insert((from, seen));
            }
        }
        let known = self.marks.seen.get(&from).copied();
        let is_accepted = match marks {
            None => known.is_none(),
            Some(Marks { own: None, .. }) => false,
            Some(_) if !self.is_in_use => true,
            Some(Marks { own: Some(mark), found, .. }) => self.accept(from, mark, found, now_us),
        };
        is_reply_due |= known.map(|it| it.nonce) != self.marks.seen.get(&from).map(|it| it.nonce);
        let accepts_me = match seen {
            Some(seen) => seen.is_of_same_start(own),
            // One of both is at cluster version 19, so there is nothing to compare.
            None => marks.is_none() || !self.is_in_use,
        };
        if is_accepted && accepts_me {
            self.linked.insert(from);
        }
        Meeting { is_valid: is_accepted && self.is_linked(from), is_reply_due }
    }

    fn contains(&self, mark: Mark) -> bool {
        let starts = &self.marks.starts;
        let is_forgotten = starts.len() == MAX_STARTS && mark.session < starts[0].session;
        is_forgotten
            || starts.iter().any(|end| end.is_of_same_start(mark) && mark.writes <= end.writes)
    }

    /// Keeps a peer's mark if it continues the known one. Returns false if it is of another start
    /// that has not found the known mark: an earlier one, or that of a copy.
    fn accept(&mut self, from: PeerAddress, mark: Mark, found: Option<Mark>, now_us: u64) -> bool {
        match self.marks.seen.get(&from).copied() {
            Some(known) if known.is_of_same_start(mark) => {
                if mark.writes <= known.writes {
                    return true;
                }
            }
            Some(known) if found != Some(known) => return false,
            _ => self.has_unrecorded_start = true,
        }
        self.marks.seen.insert(from, mark);
        self.unrecorded_since_us.get_or_insert(now_us);
        true
    }

    /// Returns true if the marks of peers should be recorded in this turn. `has_writes` is true if
    /// the turn needs a sync anyway.
    pub(crate) fn is_record_due(&self, has_writes: bool, is_stopping: bool, now_us: u64) -> bool {
        let wait_us = if has_writes { RECORD_BESIDE_US } else { RECORD_ALONE_US };
        self.unrecorded_since_us.is_some_and(|since_us| {
            self.has_unrecorded_start || is_stopping || since_us + wait_us <= now_us
        })
    }

    /// Appends the marks to a record that is write number `writes` of this start.
    pub(crate) fn record(&mut self, writes: u64, out: &mut BytesMut) {
        (self.unrecorded_since_us, self.has_unrecorded_start) = (None, false);
        let mut marks = self.marks.clone();
        marks.starts.back_mut().expect("the present start is listed").writes = writes;
        marks.encode(out);
    }

    /// Returns at most how many bytes [`RollbackDetector::record`] appends.
    pub(crate) fn record_bytes(&self) -> usize {
        let marks = self.marks.starts.len() + self.marks.seen.len() + 2;
        marks * (MARK_BYTES + ADDRESS_BYTES)
    }
}

impl Encode for Mark {
    fn encode(&self, out: &mut BytesMut) {
        for number in [self.incarnation, self.session, self.nonce, self.writes] {
            out.put_u64_le(number);
        }
    }
}

impl Decode for Mark {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (incarnation, session, nonce) = (reader.u64()?, reader.u64()?, reader.u64()?);
        Ok(Self { incarnation, session, nonce, writes: reader.u64()? })
    }
}

impl Encode for Marks {
    fn encode(&self, out: &mut BytesMut) {
        for mark in [self.own, self.seen, self.found] {
            out.put_u8(u8::from(mark.is_some()));
            mark.inspect(|mark| mark.encode(out));
        }
    }
}

impl Decode for Marks {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let mut next = || reader.bool()?.then(|| Mark::decode(reader)).transpose();
        Ok(Self { own: next()?, seen: next()?, found: next()? })
    }
}

impl Encode for RecordedMarks {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16_le(u16::try_from(self.starts.len()).expect("starts are limited"));
        self.starts.iter().for_each(|mark| mark.encode(out));
        out.put_u16_le(u16::try_from(self.seen.len()).expect("peers are few"));
        for (peer, mark) in &self.seen {
            peer.encode(out);
            mark.encode(out);
        }
        out.put_u8(u8::from(self.lacks.is_some()));
        if let Some((peer, mark)) = self.lacks {
            peer.encode(out);
            mark.encode(out);
        }
    }
}

impl Decode for RecordedMarks {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let of_peer = |reader: &mut Reader| -> Result<_, WireError> {
            Ok((PeerAddress::decode(reader)?, Mark::decode(reader)?))
        };
        let starts = (0..reader.u16()?).map(|_| Mark::decode(reader)).collect::<Result<_, _>>()?;
        let seen = (0..reader.u16()?).map(|_| of_peer(reader)).collect::<Result<_, _>>()?;
        let lacks = reader.bool()?.then(|| of_peer(reader)).transpose()?;
        Ok(Self { starts, seen, lacks })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(session: u64, nonce: u64) -> Mark {
        Mark { incarnation: 1, session, nonce, writes: 10 }
    }

    #[test]
    fn log_contains_its_own_marks_and_those_too_old_to_check() {
        let mut rollback_detector = RollbackDetector::new(None, start(5, 5));
        assert!(!rollback_detector.contains(start(4, 4)), "the log has never listed that start");
        for session in 6..100 {
            rollback_detector =
                RollbackDetector::new(Some(rollback_detector.marks), start(session, session));
        }
        assert_eq!(rollback_detector.marks.starts.len(), MAX_STARTS);
        assert!((5..100).all(|session| rollback_detector.contains(start(session, session))));
        assert!(
            !rollback_detector.contains(start(90, 1))
                && !rollback_detector.contains(start(100, 100))
        );
        assert!(!rollback_detector.contains(Mark { writes: 11, ..start(90, 90) }));
    }
}

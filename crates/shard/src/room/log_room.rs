//! How much a shard may still write as its log fills up.
//!
//! A full log must empty itself: checkpoints release its head, and they need log themselves. So
//! clients may use only the *room*: what can be appended such that the log can still rewrite the
//! whole state, even if the node crashes once in the middle of a checkpoint and has to begin it
//! again. Changed rows count as state, because the file of the tables may be full when they are
//! due. Each kind of write stops at its own reserve:
//!
//! ```text
//! room 64 MiB          16 MiB              12 MiB                            0
//! ──────┼─────────────────┼───────────────────┼──────────────────────────────┤
//!   commits are slowed  commits are         entries of peers are
//!   to what checkpoints rejected with       dropped, deletes rejected
//!   keep up with        `LogFull`
//!
//! left                                                     4 MiB             0
//! ───────────────────────────────────────────────────────────┼───────────────┤
//!                                                 checkpoints wait,      a write that does
//!                                                 unless small       not fit ends the process
//! ```
//!
//! The bytes that the runtime keeps free for one turn count neither as room nor as left. Reads and
//! rollbacks are always served, so the entries that a failover needs are accepted down to 4 MiB.
//!
//! A disk may become full while the log is far below its limit. If a rewrite of the whole state
//! does not make enough room then, deletes are accepted without room: only they make the state
//! smaller. Followers take them if their whole group is full: see `full_shards`.
//!
//! # The room
//!
//! With a capacity of 100, a state of 20, and a log of 60 whose head is pinned by one group with a
//! state of 5: rewriting everything needs 20 of the 40 that are left, so the room is 20. But if
//! that group rewrites its state (5), and the next group is pinned at 50 from the end, then 100 −
//! 50 − 5 − 20 = 25 are left beyond a whole rewrite, and 35 before it: the room is 25.

use palisade_wal::Position;
use palisade_wire::{Commit, Operation};

use super::{thresholds::LogReserve, usage::StateSize};

/// The room is granted to commits over at least this many ticks.
const LEAST_TICKS: u64 = 32;

/// The extent of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSpace {
    /// The first position that is kept.
    pub first: Position,
    /// Where the active segment begins. No rewrite releases the log beyond it.
    pub active: Position,
    /// The end of the last record.
    pub end: Position,
    /// Bytes that can be appended before the log is full: up to its limit, or less on a full disk.
    pub left_bytes: u64,
    /// The configured limit. `u64::MAX` if there is none.
    pub limit_bytes: u64,
    /// The size of a segment.
    pub segment_bytes: u64,
}

/// A part of the state that must be rewritten before the log can be released beyond a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rewrite {
    /// The log is kept from here on until this part is rewritten.
    pub(crate) from: Position,
    /// What is still to be written. `u64::MAX` if no rewrite releases the log from there on.
    pub(crate) bytes: u64,
}

/// Bytes that may still be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRoom {
    /// Bytes that can be appended before the log is full.
    left_bytes: u64,
    /// Bytes that can be appended such that the log can still rewrite the whole state.
    room_bytes: u64,
    /// Bytes of checkpoints that must be written until that much is free.
    rewrite_bytes: u64,
    /// How much more room there is after that than at once.
    gained_bytes: u64,
    /// The most that a rewrite of some first segments releases beyond what it writes.
    freed_bytes: u64,
    /// Bytes that the state may take, counted up to four times, and still grow.
    usable_bytes: u64,
    /// Bytes that a state and its rewrite may take for good. One segment stays free, and a rewrite
    /// may begin at the end of another.
    lasting_bytes: u64,
    /// The bytes that are kept or left, less the reserve. A full disk lowers this.
    capacity_bytes: u64,
    /// True if the state can't be rewritten, or leaves too little room for values after that, as on
    /// a full disk. Only deletes help.
    is_stuck: bool,
}

/// Whether commits may write values, from the mildest answer to the strictest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Growth {
    /// They may.
    Accepted,
    /// Not until checkpoints or pending commits have made the state smaller.
    Later,
    /// Not until the process has the files and the memory for another segment. Only heartbeats
    /// state this, from cluster version 22 on.
    OutOfResources,
    /// The state is too large, and no checkpoint can move it to tables.
    Refused,
}

/// The commits that remove data, by the room that they need, from most to least. A log takes those
/// of one kind and of all later kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Removal {
    /// A commit with values, or a chunk, that [makes room](Commit::makes_room).
    Step,
    /// Deletes of keys, also those that are staged already.
    Keys,
    /// Deletes of spans, which free more than they take.
    Spans,
}

impl Removal {
    /// Returns the kind of a commit that needs no room.
    pub(crate) fn of(commit: &Commit) -> Self {
        match commit.deleted_spans() {
            _ if commit.is_staged() => Self::Keys,
            _ if commit.writes_values() => Self::Step,
            [] => Self::Keys,
            _ => Self::Spans,
        }
    }
}

/// The commits that a shard or a group has room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intake {
    /// Whether it takes values.
    pub growth: Growth,
    /// The first kind of removal that it takes.
    pub removal: Removal,
}

impl Intake {
    /// All commits.
    pub const ALL: Self = Self { growth: Growth::Accepted, removal: Removal::Step };
}

impl Default for LogRoom {
    /// Returns the room of a log without a limit.
    fn default() -> Self {
        let (left_bytes, room_bytes) = (u64::MAX, u64::MAX);
        let (usable_bytes, is_stuck) = (u64::MAX, false);
        Self {
            left_bytes,
            room_bytes,
            rewrite_bytes: 0,
            gained_bytes: 0,
            freed_bytes: 0,
            usable_bytes,
            lasting_bytes: u64::MAX,
            capacity_bytes: u64::MAX,
            is_stuck,
        }
    }
}

impl LogRoom {
    /// Returns the room if nothing is rewritten first.
    pub(crate) fn at_once(space: LogSpace, state: StateSize, reserve: LogReserve) -> Self {
        let left_bytes = space.left_bytes.saturating_sub(reserve.turn_bytes());
        // The log holds the state, and as much is for new writes until it is rewritten.
        let usable_bytes = reserve.usable_bytes(space.limit_bytes);
        Self {
            left_bytes,
            room_bytes: left_bytes.saturating_sub(state.needed_bytes()),
            rewrite_bytes: 0,
            gained_bytes: 0,
            freed_bytes: 0,
            usable_bytes,
            lasting_bytes: usable_bytes.saturating_sub(2 * space.segment_bytes),
            capacity_bytes: (space.end - space.first)
                .saturating_add(left_bytes)
                .saturating_sub(reserve.0),
            is_stuck: emptying_gain_bytes(space, left_bytes, state, reserve).is_none_or(|gain| {
                left_bytes.saturating_add(gain) < state.needed_bytes() + reserve.0
            }),
        }
    }

    /// Returns the room if the best beginning of the log is released first, by rewriting what is
    /// kept there. `rewrites` are all parts of the state.
    pub(crate) fn after_rewrites(
        space: LogSpace,
        state: StateSize,
        mut rewrites: Vec<Rewrite>,
        reserve: LogReserve,
    ) -> Self {
        let at_once = Self::at_once(space, state, reserve);
        let capacity_bytes = (space.end - space.first).saturating_add(at_once.left_bytes);
        rewrites.sort_unstable();
        let mut best = at_once;
        let mut rewritten_bytes = 0u64;
        let mut froms = rewrites.iter().skip(1).map(|rewrite| rewrite.from);
        for Rewrite { bytes, .. } in &rewrites {
            rewritten_bytes = rewritten_bytes.saturating_add(*bytes);
            // Once all parts up to this one are rewritten, the log begins at the next one.
            let kept_bytes = space.end - froms.next().unwrap_or(space.end).min(space.end);
            let left_bytes = at_once.left_bytes.saturating_sub(rewritten_bytes);
            let before_bytes = left_bytes.saturating_sub(state.largest_bytes);
            let after_bytes = capacity_bytes
                .saturating_sub(kept_bytes)
                .saturating_sub(rewritten_bytes)
                .saturating_sub(state.needed_bytes());
            // A crash wastes no more than these parts, however large another one is.
            let wasted_bytes = state.largest_bytes.min(rewritten_bytes);
            if left_bytes.saturating_sub(wasted_bytes) >= reserve.checkpoint_bytes() {
                let released_bytes =
                    (space.end - kept_bytes).min(space.active).saturating_sub(space.first);
                best.freed_bytes =
                    best.freed_bytes.max(released_bytes.saturating_sub(rewritten_bytes));
            }
            let room_bytes = before_bytes.min(after_bytes);
            if room_bytes > best.room_bytes {
                let gained_bytes = room_bytes - at_once.room_bytes;
                best = Self { room_bytes, rewrite_bytes: rewritten_bytes, gained_bytes, ..best };
            }
        }
        best
    }

    /// Returns the room after `bytes` were appended, which may have grown the state as well.
    pub(crate) fn without(self, bytes: u64) -> Self {
        Self {
            left_bytes: self.left_bytes.saturating_sub(bytes),
            room_bytes: self.room_bytes.saturating_sub(bytes.saturating_mul(2)),
            ..self
        }
    }

    /// Returns the bytes that can be appended before the log is full.
    pub fn left_bytes(self) -> u64 {
        self.left_bytes
    }

    /// Returns true if rewriting what is kept at the beginning of the log makes much room, or
    /// some room for commits that have almost none.
    pub(crate) fn gains_by_rewrite(self, reserve: LogReserve) -> bool {
        let little_bytes = reserve.0 / 16;
        self.gained_bytes > reserve.0 / 2
            || self.room_bytes < reserve.0 + little_bytes && self.freed_bytes > little_bytes
    }

    /// Returns true if a checkpoint of `bytes` that releases nothing must wait. The room counts on
    /// the rewrites at the beginning of the log, which would have to wait for its end.
    pub(crate) fn must_rewrite_first(self, bytes: u64, state: StateSize) -> bool {
        self.gained_bytes > 0 && self.left_bytes < bytes.saturating_add(state.needed_bytes())
    }

    /// Returns true if the rewrites on which the room counts may begin.
    pub(crate) fn accepts_rewrites(self, reserve: LogReserve) -> bool {
        self.rewrite_bytes <= self.max_checkpoint_bytes(reserve)
    }

    /// Returns true if the room is below `bytes`, and releasing the head would raise it.
    pub(crate) fn lacks(self, bytes: u64) -> bool {
        self.room_bytes < bytes && !self.is_stuck
    }

    /// Returns true if values are refused, and rewriting the whole state makes much room.
    pub(crate) fn gains_by_emptying(
        self,
        space: LogSpace,
        state: StateSize,
        reserve: LogReserve,
    ) -> bool {
        // With less gain, deletes have room already, or the log counts as stuck and accepts them.
        let least_bytes = reserve.0 - reserve.peer_bytes();
        let gain_bytes = emptying_gain_bytes(space, self.left_bytes, state, reserve);
        self.room_bytes < reserve.0 && gain_bytes.is_some_and(|gain| gain > least_bytes)
    }

    /// Returns the room while a checkpoint is written. Deletes must not take the log that it needs.
    pub(crate) fn during_checkpoint(self) -> Self {
        Self { is_stuck: false, ..self }
    }

    /// Returns the size of the largest checkpoint that may begin. [`LogRoom::accepts_checkpoint`]
    /// holds until its end, and the last bytes are left for deletes of spans.
    pub(crate) fn max_checkpoint_bytes(self, reserve: LogReserve) -> u64 {
        match self.left_bytes.checked_sub(reserve.checkpoint_bytes()) {
            Some(bytes) => bytes.max(reserve.checkpoint_turn_bytes()),
            None => self.left_bytes / 2,
        }
    }

    /// Returns true if commits are slowed.
    pub(crate) fn is_slow(self, reserve: LogReserve) -> bool {
        self.room_bytes < reserve.slow_bytes()
    }

    /// Returns how many bytes commits may write until the next tick: as much as leaves room until
    /// the rewrite is done. `None` if there is no limit.
    pub(crate) fn allowance_bytes(self, reserve: LogReserve) -> Option<u64> {
        if !self.is_slow(reserve) {
            return None;
        }
        // Halved, because each byte may also grow the state.
        let spare_bytes = self.room_bytes.saturating_sub(reserve.0) / 2;
        let ticks = self.rewrite_bytes.div_ceil(reserve.checkpoint_turn_bytes().max(1));
        let ticks = ticks.max(LEAST_TICKS);
        // The last bytes are used up soon, so that commits are refused instead of timing out.
        let least_bytes =
            if self.room_bytes > reserve.0 { reserve.least_allowance_bytes() } else { 0 };
        Some((spare_bytes / ticks).max(least_bytes))
    }

    /// Returns the allowance of deletes. It is never 0: they may use what values leave.
    pub(crate) fn delete_allowance_bytes(self, reserve: LogReserve) -> Option<u64> {
        let least_bytes = reserve.checkpoint_turn_bytes() / 8;
        self.allowance_bytes(reserve).map(|bytes| bytes.max(least_bytes))
    }

    /// Returns how many bytes commits may write until the next tick, so that the state stays below
    /// its limit while a checkpoint makes it smaller. Never 0: if no checkpoint can, writes must
    /// reach the limit, and are refused there. `None` below half of the limit.
    pub(crate) fn growth_allowance_bytes(
        self,
        state: StateSize,
        reserve: LogReserve,
    ) -> Option<u64> {
        let left_bytes = self.usable_bytes.saturating_sub(state.grown_bytes());
        // Each byte of the state counts up to four times.
        let bytes = (left_bytes / 4 / LEAST_TICKS).max(reserve.least_allowance_bytes());
        (left_bytes < self.usable_bytes / 2).then_some(bytes)
    }

    /// Returns true if moving `bytes` of the state to tables doubles what commits may still write,
    /// by the room or by the limit of the state.
    pub(crate) fn gains_by_flush(self, bytes: u64, state: StateSize, reserve: LogReserve) -> bool {
        self.is_slow(reserve) && 2 * bytes >= self.room_bytes.saturating_sub(reserve.0)
            || 4 * bytes >= self.usable_bytes.saturating_sub(state.grown_bytes())
    }

    /// Returns true if checkpoints that write `bytes` to the log double what commits may still
    /// write, and release three times what they write. That does not hold for a log that was just
    /// released, unless its checkpoints have crossed into a new segment.
    pub(crate) fn gains_by_release(self, space: LogSpace, bytes: u64, reserve: LogReserve) -> bool {
        let gain_bytes = (space.active - space.first).saturating_sub(bytes);
        let spare_bytes = self.room_bytes.saturating_sub(reserve.0);
        self.room_bytes > 0 && gain_bytes > spare_bytes.max(2 * bytes).max(reserve.0 / 4)
    }

    /// Returns true if a client's operation is accepted at all.
    pub(crate) fn accepts(self, operation: &Operation, reserve: LogReserve) -> bool {
        match operation {
            Operation::Get { .. }
            | Operation::Scan { .. }
            | Operation::ReadMany { .. }
            | Operation::RunProgram { .. }
            | Operation::Rollback { .. }
            | Operation::ChangeLocks { .. }
            | Operation::KeepLocks { .. } => true,
            // Only deletes make the state smaller.
            Operation::Commit { request, .. } | Operation::CommitDistributed { request, .. }
                if !request.commit.needs_room() =>
            {
                self.accepts_part(&request.commit, reserve)
            }
            Operation::Prepare { part, .. } if !part.commit.needs_room() => {
                self.accepts_part(&part.commit, reserve)
            }
            // Feeds release disk space. The replica checks the room for those that need an entry.
            Operation::ChangeFeed { .. } => true,
            Operation::Stage { request, .. } if request.is_removal() => self.accepts_peers(reserve),
            Operation::Discard { .. } => self.accepts_peers(reserve),
            // A restore may have to delete rows before it writes any.
            Operation::MarkRestore { .. } => self.accepts_peers(reserve),
            // A user that has filled the log must still be revocable, and its ranges can move.
            Operation::Policy(_) | Operation::Control(_) | Operation::Transfer { .. } => {
                self.accepts_peers(reserve)
            }
            _ => self.accepts_values(reserve),
        }
    }

    /// Returns true if writes are accepted that make the state larger.
    pub(crate) fn accepts_values(self, reserve: LogReserve) -> bool {
        self.room_bytes >= reserve.0
    }

    /// Returns true if a delete is accepted, or a part of a commit over several ranges.
    pub(crate) fn accepts_part(self, part: &Commit, reserve: LogReserve) -> bool {
        self.accepts_peers(reserve) || self.is_stuck && self.accepts_delete(part, reserve)
    }

    /// Returns true if a log that only deletes can help has room for a commit.
    fn accepts_delete(self, commit: &Commit, reserve: LogReserve) -> bool {
        let deletes =
            !commit.writes.is_empty() || !commit.deleted_spans().is_empty() || commit.is_staged();
        deletes
            && !commit.needs_room()
            && Removal::of(commit) >= self.first_removal(reserve)
            && self.accepts_full_group(reserve)
    }

    /// Returns the first kind of removal that has room. Only on a full disk may steps take the room
    /// for a rewrite: their values could fill any log.
    pub(crate) fn first_removal(self, reserve: LogReserve) -> Removal {
        let has = |bytes| self.is_stuck && self.left_bytes >= bytes;
        let is_disk_full = self.capacity_bytes < self.lasting_bytes;
        if self.accepts_peers(reserve) || is_disk_full && has(reserve.peer_bytes()) {
            Removal::Step
        } else if has(reserve.full_disk_bytes()) {
            Removal::Keys
        } else {
            Removal::Spans
        }
    }

    /// Returns true if writes that peers request are accepted.
    pub(crate) fn accepts_peers(self, reserve: LogReserve) -> bool {
        self.room_bytes >= reserve.peer_bytes()
    }

    /// Returns true if they still are after the state has grown by `bytes`. Each byte is appended
    /// once, and counts twice for its rewrite.
    pub(crate) fn accepts_peers_after(self, bytes: u64, reserve: LogReserve) -> bool {
        self.room_bytes >= reserve.peer_bytes() + 3 * bytes
    }

    /// Returns true if the entries of peers are accepted that a failover needs.
    pub(crate) fn accepts_failover(self, reserve: LogReserve) -> bool {
        self.room_bytes >= reserve.failover_bytes()
            || self.is_stuck && self.left_bytes >= reserve.full_disk_bytes()
    }

    /// Returns true if a log that only deletes can help has room for the entries of a full group.
    pub(crate) fn accepts_full_group(self, reserve: LogReserve) -> bool {
        self.is_stuck && self.left_bytes >= reserve.checkpoint_bytes()
    }

    /// Returns true if a checkpoint may be written of which `bytes` are left.
    pub(crate) fn accepts_checkpoint(self, bytes: u64, reserve: LogReserve) -> bool {
        self.left_bytes >= reserve.checkpoint_bytes() || bytes <= self.left_bytes / 2
    }

    /// Returns true if a state may grow.
    pub(crate) fn has_room_for(self, state: StateSize) -> bool {
        state.grown_bytes() < self.usable_bytes
    }

    /// Returns true if values have room after each rewrite of a state that stays in the log.
    pub(crate) fn can_keep(self, state: StateSize) -> bool {
        state.held_bytes() < self.lasting_bytes
    }

    /// Returns true if the log can keep a state and accept values, within its limit and its disk.
    pub(crate) fn can_hold(self, state: StateSize) -> bool {
        self.has_room_for(state) && state.held_bytes() <= self.capacity_bytes
    }
}

/// Returns how much more is left of the log after a rewrite of the whole state, or `None` if that
/// does not fit.
fn emptying_gain_bytes(
    space: LogSpace,
    left_bytes: u64,
    state: StateSize,
    reserve: LogReserve,
) -> Option<u64> {
    let fits = state.total_bytes + reserve.checkpoint_bytes() <= left_bytes;
    fits.then(|| (space.active - space.first).saturating_sub(state.total_bytes))
}

#[cfg(test)]
mod tests {
    use palisade_clock::Timestamp;
    use palisade_wire::{CommitRequest, RangeId, SessionId, TxnId};

    use super::*;

    const RESERVE: LogReserve = LogReserve(0);

    fn space(kept: u64, left_bytes: u64) -> LogSpace {
        LogSpace {
            first: 1_000,
            active: 1_000 + kept,
            end: 1_000 + kept,
            left_bytes,
            limit_bytes: kept + left_bytes,
            segment_bytes: 0,
        }
    }

    fn rewrite(from: Position, bytes: u64) -> Rewrite {
        Rewrite { from: 1_000 + from, bytes }
    }

    fn state(total_bytes: u64) -> StateSize {
        StateSize { total_bytes, largest_bytes: 0 }
    }

    fn room(space: LogSpace, state_bytes: u64, rewrites: &[Rewrite]) -> (u64, u64) {
        let size = state(state_bytes);
        let room = LogRoom::after_rewrites(space, size, rewrites.to_vec(), RESERVE);
        (room.room_bytes, room.rewrite_bytes)
    }

    #[test]
    fn rewrite_that_gains_room_may_be_too_large_to_begin() {
        let reserve = LogReserve(16_000);
        let size = StateSize { total_bytes: 4_000, largest_bytes: 3_000 };
        for (left_bytes, fits) in [(13_500, false), (15_500, true)] {
            let rewrites = vec![rewrite(0, 3_000), rewrite(20_000, 1_000)];
            let room = LogRoom::after_rewrites(space(30_000, left_bytes), size, rewrites, reserve);
            assert!(room.must_rewrite_first(2_000, size));
            assert_eq!(room.accepts_rewrites(reserve), fits);
        }
    }

    #[test]
    fn full_disk_takes_deletes_that_make_room() {
        let reserve = LogReserve(16_000);
        let commit = |commit| {
            let txn = TxnId { session: SessionId(1), sequence: 1 };
            let request =
                CommitRequest { txn, settled_below: 0, expires_ts: Timestamp::MAX, commit };
            Operation::Commit { range: RangeId(1), request, claim: None }
        };
        let accepts = |left_bytes, state_bytes| {
            let room = LogRoom::at_once(space(30_000, left_bytes), state(state_bytes), reserve);
            let delete = commit(Commit::new().delete("key"));
            let put = commit(Commit::new().put("key", "value"));
            (room.accepts(&delete, reserve), room.accepts(&put, reserve))
        };
        assert_eq!(accepts(1_000_000, 28_000), (true, true));
        assert_eq!(accepts(20_000, 28_000), (true, false), "the state is too large");
        assert_eq!(accepts(10_000, 28_000), (false, false), "a checkpoint needs the rest");
        assert_eq!(accepts(20_000, 1_000), (true, false), "a rewrite makes room");
    }

    #[test]
    fn room_leaves_space_to_rewrite_whole_state() {
        assert_eq!(LogRoom::at_once(space(60, 40), state(20), RESERVE).room_bytes, 20);
        assert_eq!(LogRoom::at_once(space(60, 10), state(20), RESERVE).room_bytes, 0);
        let interrupted = StateSize { largest_bytes: 15, ..state(20) };
        assert_eq!(LogRoom::at_once(space(60, 40), interrupted, RESERVE).room_bytes, 5);
    }

    #[test]
    fn state_of_one_group_grows_up_to_a_quarter_of_the_limit() {
        let grows = |total_bytes, largest_bytes| {
            let size = StateSize { total_bytes, largest_bytes };
            LogRoom::at_once(space(500, 500), size, RESERVE).has_room_for(size)
        };
        assert!(grows(249, 249) && !grows(250, 250));
        assert!(grows(320, 30) && !grows(333, 30));
    }

    #[test]
    fn room_counts_what_a_small_rewrite_releases() {
        // The example of the module: the second group is pinned at 50 from the end.
        let parts = [rewrite(0, 5), rewrite(10, 15)];
        assert_eq!(room(space(60, 40), 20, &parts), (25, 5));
        // A large group at the head: it is cheaper to rewrite everything at once.
        assert_eq!(room(space(60, 40), 20, &[rewrite(0, 20), rewrite(59, 0)]), (20, 0));
    }

    #[test]
    fn small_group_at_the_head_is_rewritten_to_make_room_for_a_large_one() {
        let reserve = LogReserve(16_000);
        let size = StateSize { total_bytes: 26_001, largest_bytes: 26_000 };
        let gains = |first_bytes, second_bytes| {
            let parts = vec![rewrite(0, first_bytes), rewrite(30_000, second_bytes)];
            let room = LogRoom::after_rewrites(space(56_000, 33_000), size, parts, reserve);
            room.gains_by_rewrite(reserve)
        };
        assert!(gains(1, 26_000));
        assert!(!gains(26_000, 1), "the large one does not fit");
    }

    #[test]
    fn room_of_rewrite_in_progress_counts_what_is_left_of_it() {
        // 15 of 20 are written. The rest fits, and then 45 are kept of the log.
        let parts = [rewrite(0, 5), rewrite(25, 20)];
        assert_eq!(room(space(60, 20), 20, &parts), (15, 5));
    }

    #[test]
    fn allowance_lasts_until_rewrite_is_done() {
        let reserve = LogReserve(32_000);
        let room = LogRoom { left_bytes: 200_000, rewrite_bytes: 50_000, ..LogRoom::default() };
        let slow = LogRoom { room_bytes: 52_000, ..room };
        assert_eq!(slow.allowance_bytes(reserve), Some(200));
        assert_eq!(LogRoom { rewrite_bytes: 0, ..slow }.allowance_bytes(reserve), Some(312));
        assert_eq!(LogRoom { room_bytes: 32_000, ..room }.allowance_bytes(reserve), Some(0));
        assert_eq!(LogRoom { room_bytes: 128_000, ..room }.allowance_bytes(reserve), None);
    }
}

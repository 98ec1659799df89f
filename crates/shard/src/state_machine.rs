//! The state of a range, to which committed entries are applied.

mod control;
mod distributed;
mod effect;
mod scan;
mod writes;
mod written;

use std::mem;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::{ControlCommand, MapUpdate};
use palisade_replication::Planted;
use palisade_storage::{ChangedSize, KeyBounds, LiveData, ReadError, Store, Version};
use palisade_txn::{Attempt, Command, CommitCommand, OutcomeTable, Settled, Verdict};
use palisade_wire::{
    Basis, Commit, Condition, Expected, NewValue, Outcome, Rejection, RestoreMark, TxnId, Write,
};

use crate::{TestFault, snapshot_items::ROW_OVERHEAD_BYTES, tables::Wanted, work::Work};
pub(crate) use control::ControlState;
use distributed::Parts;
pub(crate) use distributed::{Decided, Distributed};
pub(crate) use effect::{Effect, NotApplied, Settling};
use writes::{compute, write};

/// Bytes that a range takes in a checkpoint of the range map, at most about.
const RANGE_BYTES: u64 = 256;

/// Writing a key takes about as long as reading this many.
const WRITE_KEYS: usize = 4;

/// Deleting a span takes about as long as writing this many keys.
const SPAN_WRITES: usize = 4;

/// Garbage-collection steps of one tick, at most. Each removes one version or tombstone.
const COLLECT_WRITES: usize = 1024;

/// A page of a scan lacks rows that must be loaded first.
#[derive(Debug)]
pub(crate) struct MissingRows {
    pub(crate) wanted: Wanted,
    /// The page up to these rows, unless it would cover no key.
    pub(crate) short_page: Option<Box<Outcome>>,
}

/// The state of a range.
#[derive(Debug)]
pub(crate) enum StateMachine {
    /// Keys and values, and the outcomes of transactions.
    Keys {
        store: Box<Store>,
        outcomes: OutcomeTable,
        distributed: Box<Distributed>,
        restore: RestoreMark,
    },
    /// The state of the control plane's own range.
    Control(ControlState),
}

impl StateMachine {
    pub(crate) fn keys() -> Self {
        Self::Keys {
            store: Box::default(),
            outcomes: OutcomeTable::new(),
            distributed: Box::default(),
            restore: RestoreMark::NONE,
        }
    }

    /// Applies the payload of the entry at `index`. Versions that a read at `oldest_ts` or later
    /// sees are kept.
    ///
    /// # Errors
    ///
    /// [`NotApplied`]. The state is unchanged then.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        payload: Bytes,
        oldest_ts: Timestamp,
        planted: Planted<TestFault>,
        work: &mut Work,
    ) -> Result<Effect, NotApplied> {
        match self {
            Self::Keys { store, outcomes, distributed, restore } => {
                let payload_bytes = payload.len();
                let parts = Parts { store, outcomes, distributed, oldest_ts, planted };
                let mut command = match Command::from_payload(payload)? {
                    Command::Commit(command) => command,
                    Command::Prepare(mut prepare) => {
                        keep(&mut prepare.writes, payload_bytes, work);
                        return parts.prepare(index, prepare);
                    }
                    Command::Decide(mut decide) => {
                        keep(&mut decide.request.commit, payload_bytes, work);
                        return parts.decide(*decide);
                    }
                    Command::Prevent { proposed_ts, txn, expires_ts, coordinator } => {
                        return Ok(parts.prevent(proposed_ts, (txn, expires_ts), coordinator));
                    }
                    Command::Resolve { txn, commit_ts } => {
                        return Ok(parts.resolve(txn, commit_ts));
                    }
                    Command::MarkRestore(mark) => {
                        *restore = mark.max(*restore);
                        if mark.begun_ts < restore.begun_ts {
                            let outcome = Outcome::Rejected(Rejection::Restoring);
                            return Ok(Effect { outcome, ..Effect::done() });
                        }
                        return Ok(Effect::done());
                    }
                    Command::Forget(txns) => {
                        txns.iter().for_each(|txn| drop(parts.distributed.decided.remove(txn)));
                        return Ok(Effect::done());
                    }
                };
                distributed.check_free(&command.request.commit)?;
                if planted.is(TestFault::IgnoreConditions) {
                    command.request.commit.conditions.clear();
                }
                if planted.is(TestFault::RunExpired) {
                    command.request.expires_ts =
                        command.request.expires_ts.max(command.proposed_ts);
                }
                keep(&mut command.request.commit, payload_bytes, work);
                let outcome = apply_commit(store, outcomes, command, oldest_ts);
                Ok(Effect { outcome, ..Effect::done() })
            }
            Self::Control(state) => Ok(state.apply(ControlCommand::from_bytes(&payload)?)),
        }
    }

    /// Returns the store, or `None` for the control plane's range.
    pub(crate) fn store_mut(&mut self) -> Option<&mut Store> {
        match self {
            Self::Keys { store, .. } => Some(store),
            Self::Control(_) => None,
        }
    }

    /// Returns the timestamp from which on the rows are whole, or `None` during a restore.
    pub(crate) fn restored_ts(&self) -> Option<Timestamp> {
        match self {
            Self::Keys { restore, .. } => restore.ended_ts,
            Self::Control(_) => Some(Timestamp::ZERO),
        }
    }

    /// Returns true if all rows are in memory.
    pub(crate) fn is_in_memory(&self) -> bool {
        match self {
            Self::Keys { store, .. } => store.is_in_memory(),
            Self::Control(_) => true,
        }
    }

    /// Returns [`StateMachine::rows_bytes`] without the rows that were deleted or replaced and may
    /// still be counted there.
    pub(crate) fn kept_rows_bytes(&self) -> u64 {
        let stale_rows = match self {
            Self::Keys { store, .. } => store.stale_rows(),
            Self::Control(_) => 0,
        };
        self.rows_bytes().saturating_sub(stale_rows * self.mean_row_bytes())
    }

    /// Returns the keys whose rows must be loaded before an entry is applied.
    pub(crate) fn missing(&self, payload: &Bytes) -> Vec<Bytes> {
        let Self::Keys { store, distributed, .. } = self else { return Vec::new() };
        if store.is_in_memory() {
            return Vec::new();
        }
        match Command::from_payload(payload.clone()) {
            Ok(Command::Commit(CommitCommand { request, .. })) => {
                let missing = request.commit.keys_read().filter(|key| store.newest(key).is_none());
                missing.cloned().collect()
            }
            // After a restart, the tables may have what later entries wrote to the same keys.
            Ok(Command::Resolve { txn, commit_ts: Some(commit_ts) })
                if commit_ts <= store.horizon_ts() =>
            {
                let prepared = distributed.prepared.get(txn);
                let writes = prepared.iter().flat_map(|prepared| &prepared.prepare.writes.writes);
                let keys = writes.map(|write| &write.key);
                keys.filter(|key| !store.knows(key)).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Keeps the timestamps of later commits above this one.
    pub(crate) fn advance(&mut self, to_ts: Timestamp) {
        if let Self::Keys { store, .. } = self {
            store.raise(to_ts);
        }
    }

    /// Returns about how many bytes a snapshot of the state takes.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.rows_bytes() + self.other_bytes()
    }

    /// Returns how many bytes the rows of all keys take in a snapshot.
    pub(crate) fn rows_bytes(&self) -> u64 {
        match self {
            Self::Keys { store, .. } => {
                let LiveData { keys, bytes } = store.live();
                bytes + keys * ROW_OVERHEAD_BYTES
            }
            Self::Control(_) => 0,
        }
    }

    /// Returns the mean size of a row in a snapshot, in bytes.
    pub(crate) fn mean_row_bytes(&self) -> u64 {
        match self {
            Self::Keys { store, .. } => self.rows_bytes() / store.live().keys.max(1),
            Self::Control(_) => 0,
        }
    }

    /// Returns at most how many bytes the rows take that are in no table.
    pub(crate) fn changed_bytes(&self) -> u64 {
        match self {
            Self::Keys { store, .. } => {
                let ChangedSize { keys, bytes } = store.changed();
                bytes + keys * ROW_OVERHEAD_BYTES
            }
            Self::Control(_) => 0,
        }
    }

    /// Returns the spans that were deleted since the last checkpoint.
    pub(crate) fn changed_spans(&self) -> &[KeyBounds] {
        match self {
            Self::Keys { store, .. } => store.changed_spans(),
            Self::Control(_) => &[],
        }
    }

    /// Returns about how many bytes a snapshot takes without its rows.
    pub(crate) fn other_bytes(&self) -> u64 {
        match self {
            Self::Keys { outcomes, distributed, .. } => {
                outcomes.pieces_bytes() + distributed.bytes()
            }
            Self::Control(state) => state.map.ranges().len() as u64 * RANGE_BYTES,
        }
    }

    /// Returns what has changed since the cluster's first range map.
    pub(crate) fn map_updates(&self) -> Vec<MapUpdate> {
        match self {
            Self::Keys { .. } => Vec::new(),
            Self::Control(state) => state.map.updates(),
        }
    }

    /// Returns what the outcome table knows of a commit that is about to be proposed. Looks it up
    /// at the range's last timestamp if that is above `now_ts`: outcomes up to it may be forgotten.
    pub(crate) fn look_up(&self, attempt: &Attempt, now_ts: Timestamp) -> Verdict {
        match self {
            Self::Keys { store, outcomes, .. } => {
                match outcomes.look_up(attempt, now_ts.max(store.last_ts())) {
                    // Applying the commit makes room first: it forgets expired outcomes.
                    Verdict::Full if outcomes.expires(now_ts) => Verdict::New,
                    verdict => verdict,
                }
            }
            Self::Control(_) => Verdict::New,
        }
    }

    /// Returns the state of the distributed transactions, or `None` for the control plane's range.
    pub(crate) fn distributed(&self) -> Option<&Distributed> {
        match self {
            Self::Keys { distributed, .. } => Some(distributed),
            Self::Control(_) => None,
        }
    }

    /// Returns the outcome of a commit, if it is remembered.
    pub(crate) fn outcome_of(&self, txn: TxnId) -> Option<Settled> {
        match self {
            Self::Keys { outcomes, .. } => outcomes.outcome_of(txn),
            Self::Control(_) => None,
        }
    }

    /// Returns the timestamp of the last applied command, even if the command changed nothing.
    pub(crate) fn last_ts(&self) -> Timestamp {
        match self {
            Self::Keys { store, .. } => store.last_ts(),
            Self::Control(_) => Timestamp::ZERO,
        }
    }

    /// Returns the highest timestamp at which nothing can change any more: below the floors of all
    /// prepared transactions. `None` if the rows of that time were collected.
    pub(crate) fn settled_ts(&self) -> Option<Timestamp> {
        let Self::Keys { store, distributed, .. } = self else { return Some(self.last_ts()) };
        let floors = distributed.prepared.iter().map(|prepared| prepared.floor_ts.previous());
        let settled_ts = floors.fold(self.last_ts(), Timestamp::min);
        (settled_ts >= store.horizon_ts()).then_some(settled_ts)
    }

    /// Returns the value of a key at a timestamp, or `Collected` if that is below the horizon.
    ///
    /// # Errors
    ///
    /// The row that must be loaded first.
    pub(crate) fn get_as_of(
        &self,
        key: &[u8],
        at_ts: Timestamp,
        work: &mut Work,
    ) -> Result<Outcome, Wanted> {
        let Self::Keys { store, .. } = self else {
            return Ok(Outcome::Rejected(Rejection::WrongRange));
        };
        let found = match store.get(key, at_ts) {
            Ok(found) => found,
            Err(ReadError::Collected(_)) => return Ok(Outcome::Rejected(Rejection::Collected)),
            Err(ReadError::NotInMemory) => return Err(Wanted::key(key)),
        };
        let (version_ts, value) = match found {
            Some(Version { ts, value }) => (ts, value.cloned()),
            None => (Timestamp::ZERO, None),
        };
        work.keys(1, value.as_ref().map_or(0, Bytes::len));
        Ok(Outcome::Value { basis: Basis::AsOf(at_ts), version_ts, value })
    }

    /// Returns the newest value of a key, or the one before it if `stale` (an injected fault).
    ///
    /// # Errors
    ///
    /// The row that must be loaded first.
    pub(crate) fn get(&self, key: &[u8], stale: bool, work: &mut Work) -> Result<Outcome, Wanted> {
        let Self::Keys { store, .. } = self else {
            return Ok(Outcome::Rejected(Rejection::WrongRange));
        };
        let mut found = store.newest(key).ok_or_else(|| Wanted::key(key))?;
        if stale {
            let before = Timestamp::from_bits(found.ts.to_bits().saturating_sub(1));
            found = store.get(key, before).ok().flatten().unwrap_or(found);
        }
        let (version_ts, value) = (found.ts, found.value.cloned());
        work.keys(1, value.as_ref().map_or(0, Bytes::len));
        Ok(Outcome::Value { basis: Basis::Latest, version_ts, value })
    }

    /// Returns the newest version of a key, or the newest one up to a timestamp. `None` if it can't
    /// be read at present.
    ///
    /// # Errors
    ///
    /// If the row is in a table: the timestamp to answer if no table has it.
    pub(crate) fn version(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
    ) -> Result<Option<Version<'_>>, Timestamp> {
        let Self::Keys { store, .. } = self else { return Ok(None) };
        // A row from a table is the answer, unless it was deleted with its span since.
        let is_deleted = || store.is_deleted(key, Timestamp::ZERO, Timestamp::MAX);
        match at_ts {
            None => match store.newest(key) {
                None if !is_deleted() => Err(store.horizon_ts()),
                found => Ok(found),
            },
            Some(at_ts) => match store.get(key, at_ts) {
                Ok(found) => {
                    Ok(Some(found.unwrap_or(Version { ts: Timestamp::ZERO, value: None })))
                }
                Err(ReadError::NotInMemory) if !is_deleted() => Err(Timestamp::ZERO),
                Err(_) => Ok(None),
            },
        }
    }

    /// Drops versions that no read at `oldest_ts` or later sees, in up to [`COLLECT_WRITES`] steps
    /// while work is left.
    pub(crate) fn collect(&mut self, oldest_ts: Timestamp, work: &mut Work) {
        if let Self::Keys { store, .. } = self
            && work.is_left()
        {
            let before = store.garbage();
            store.collect(oldest_ts, COLLECT_WRITES);
            // Deleted spans become garbage, key by key.
            work.keys(before.abs_diff(store.garbage()), 0);
        }
    }

    /// Drops up to `max_keys` keys of a state that is no longer needed. Returns false once all are
    /// dropped.
    pub(crate) fn drop_keys(&mut self, max_keys: usize) -> bool {
        match self {
            Self::Keys { store, .. } => store.drop_keys(max_keys),
            Self::Control(_) => false,
        }
    }

    /// Drops what a planted fault drops when the range changes its replication mode.
    pub(crate) fn forget_at_switch(&mut self, fault: TestFault) {
        match (self, fault) {
            (Self::Keys { distributed, .. }, TestFault::SwitchWithoutPrepared) => {
                **distributed = Distributed::default();
            }
            (Self::Keys { outcomes, .. }, TestFault::SwitchWithoutOutcomes) => {
                *outcomes = OutcomeTable::new();
            }
            _ => {}
        }
    }

    /// Returns true if there is more garbage than data, and not little.
    pub(crate) fn is_mostly_garbage(&self) -> bool {
        const LITTLE: usize = 100_000;
        match self {
            Self::Keys { store, .. } => store.garbage() > LITTLE.max(store.live().keys as usize),
            Self::Control(_) => false,
        }
    }

    /// Returns true if there is garbage, now or once its timestamp is old enough.
    pub(crate) fn has_garbage(&self) -> bool {
        match self {
            Self::Keys { store, .. } => store.has_garbage(),
            Self::Control(_) => false,
        }
    }
}

/// Returns the outcome of a commit that must not run, or `None` if it may.
pub(crate) fn settled(verdict: Verdict) -> Option<Outcome> {
    match verdict {
        Verdict::New => None,
        Verdict::Settled(Settled::Committed(commit_ts)) => {
            Some(Outcome::Committed { commit_ts, waited_us: 0 })
        }
        Verdict::Settled(Settled::Failed { condition, as_of_ts }) => {
            Some(Outcome::ConditionFailed { condition, as_of_ts })
        }
        Verdict::Settled(Settled::Aborted) => Some(Outcome::Rejected(Rejection::Aborted)),
        Verdict::Expired => Some(Outcome::Rejected(Rejection::Expired)),
        Verdict::Reused => Some(Outcome::Rejected(Rejection::IdReused)),
        Verdict::Full => Some(Outcome::Rejected(Rejection::TooManyOutcomes)),
    }
}

fn apply_commit(
    store: &mut Store,
    outcomes: &mut OutcomeTable,
    command: CommitCommand,
    oldest_ts: Timestamp,
) -> Outcome {
    let CommitCommand { proposed_ts, request } = command;
    // The proposer may not have applied the range's last commit when it chose its timestamp.
    let as_of_ts = store.last_ts();
    let commit_ts = proposed_ts.max(as_of_ts.next());
    // Advance even if the commit is refused: outcomes forgotten up to here must stay expired.
    store.begin(commit_ts);
    outcomes.forget_expired(commit_ts);
    let attempt = Attempt::new(&request);
    let mut commit = request.commit;
    if let Some(outcome) = settled(outcomes.look_up(&attempt, commit_ts)) {
        return outcome;
    }
    let failed = commit.conditions.iter().position(|condition| !holds(store, condition));
    let conditions = commit.conditions.len();
    let uncomputed = || compute(store, &mut commit).err().map(|at| conditions + at);
    if let Some(at) = failed.or_else(uncomputed) {
        let condition = u16::try_from(at).expect("conditions are counted by a u16");
        let failed = Settled::Failed { condition, as_of_ts };
        outcomes.record(&attempt, failed);
        return Outcome::ConditionFailed { condition, as_of_ts };
    }
    outcomes.record(&attempt, Settled::Committed(commit_ts));
    write(store, commit_ts, commit, oldest_ts);
    Outcome::Committed { commit_ts, waited_us: 0 }
}

/// Counts the work of a commit, and detaches small values from the payload that it arrived in.
fn keep(commit: &mut Commit, payload_bytes: usize, work: &mut Work) {
    let written = commit.writes.len() + SPAN_WRITES * commit.deleted_spans().len();
    work.keys(commit.conditions.len() + WRITE_KEYS * written, 0);
    for Write { value, .. } in &mut commit.writes {
        if let NewValue::Bytes(value) = value {
            *value = kept(mem::take(value), payload_bytes);
        }
    }
}

/// Returns a value for the store, which may keep it for long. A value shares the memory of the
/// payload in which it arrived, as the log does until a checkpoint. Unless it is nearly all of
/// that, it is copied: only its own bytes count as memory for rows.
fn kept(value: Bytes, payload_bytes: usize) -> Bytes {
    let shares = value.len() >= payload_bytes - payload_bytes / 16;
    if shares { value } else { Bytes::copy_from_slice(&value) }
}

fn holds(store: &Store, condition: &Condition) -> bool {
    let found = store.newest(&condition.key).expect("its row was loaded");
    match &condition.expected {
        Expected::Absent => found.value.is_none(),
        Expected::Value(value) => found.value == Some(value),
        Expected::Version(ts) => found.value.is_some() && found.ts == *ts,
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{CommitRequest, SessionId, TxnId};

    use super::*;
    use crate::work::TURN_WORK;

    #[test]
    fn small_value_does_not_keep_its_commit() {
        let mut state = StateMachine::keys();
        let commit = Commit::new().put("small", "1").put("large", vec![2; 1 << 20]);
        let request = CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: 1 },
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            commit,
        };
        let proposed_ts = Timestamp::from_physical_us(1);
        let payload = CommitCommand { proposed_ts, request }.to_payload();
        let mut work = Work::new(TURN_WORK);
        state.apply(1, payload.clone(), Timestamp::ZERO, Planted::default(), &mut work).unwrap();
        let mut shares = |key: &str| {
            let Ok(Outcome::Value { value: Some(value), .. }) =
                state.get(key.as_bytes(), false, &mut work)
            else {
                panic!("{key} has a value")
            };
            payload.as_ptr_range().contains(&value.as_ptr())
        };
        assert!(!shares("small") && shares("large"));
    }
}

//! Encodes the state of a range in parts while it changes, and rebuilds it from the parts.
//!
//! The problem: a snapshot must show the state at one timestamp, but writing it takes many turns in
//! which entries are applied. Copying the whole state at once would block the core for as long as
//! that takes. So the reader notes the timestamp of the last commit at its start, and reads some
//! keys each turn as of that timestamp. The store keeps those versions meanwhile. Earlier versions
//! are left out: a restored state is readable from that timestamp on. The outcomes are not
//! versioned, so the reader takes a copy of them at the start, which shares what does not change.

use std::{collections::VecDeque, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_control::RangeMap;
use palisade_storage::{ChangedKeys, LiveData, PageEnd, ReadError, Store};
use palisade_txn::{OutcomePieces, OutcomeTable};
use palisade_wire::{ClusterVersion, Encode, RangeId, RestoreMark, WireError};

use crate::{
    snapshot_items::{
        DECIDED, Item, OUTCOMES, PREPARED, RANGE_MAP, SharedItem, first_items, item, put_row,
        restore_item, version_item,
    },
    state_machine::{ControlState, Distributed, StateMachine},
    tables::{Loaded, LoadedRows, RangeTables, Wanted},
};

/// Target size of a snapshot part in production, in bytes. A part may be larger by one item.
pub const SNAPSHOT_PART_BYTES: usize = 256 * 1024;

/// Keys that are looked at for one part, at most. Those that were added since the reader began have
/// no place in it.
pub(crate) const MAX_PART_KEYS: usize = 16 * 1024;

/// Reads the state as it was when the reader was created, part by part.
#[derive(Debug)]
pub(crate) struct StateReader {
    at_ts: Timestamp,
    /// Encoded items that precede the outcomes and the rows.
    items: VecDeque<SharedItem>,
    outcomes: OutcomePieces,
    rows: Rows,
    part_bytes: usize,
}

/// The rows that a [`StateReader`] has not read yet.
#[derive(Debug)]
enum Rows {
    None,
    /// Those of all keys from this one on that have a value, and some of them as tables have them.
    From(Bytes, LoadedRows),
    /// Those of the keys that have changed, deleted ones included.
    Changed(ChangedKeys),
}

impl StateReader {
    /// Creates a reader. `digest` covers the applied entries; `part_bytes` is a part's target size.
    pub(crate) fn new(
        state: &StateMachine,
        digest: u32,
        part_bytes: usize,
        forget_outcomes: bool,
        forget_prepared: bool,
    ) -> Self {
        let at_ts = state.last_ts();
        let mut items = VecDeque::from([first_items(digest, at_ts)]);
        let mut pieces = OutcomePieces::default();
        match state {
            StateMachine::Keys { outcomes, distributed, restore, .. } => {
                items.extend((*restore != RestoreMark::NONE).then(|| restore_item(*restore)));
                let prepared = distributed.prepared.to_pieces();
                let prepared = prepared.map(|piece| item(PREPARED, &piece));
                items.extend(prepared.filter(|_| !forget_prepared));
                items.extend(distributed.decided_to_pieces().map(|piece| item(DECIDED, &piece)));
                if !forget_outcomes {
                    pieces = outcomes.to_pieces();
                }
            }
            StateMachine::Control(ControlState { map, version }) => {
                items.push_back(item(RANGE_MAP, &map.to_bytes()));
                items.extend(version_item(*version));
            }
        }
        let has_rows = matches!(state, StateMachine::Keys { .. });
        let rows =
            if has_rows { Rows::From(Bytes::new(), LoadedRows::default()) } else { Rows::None };
        let items = items.into_iter().map(SharedItem::from).collect();
        Self { at_ts, outcomes: pieces, rows, ..Self::of_items(items, part_bytes) }
    }

    /// Reads the rows as of an earlier timestamp, which must not be below the horizon.
    pub(crate) fn with_rows_at(self, at_ts: Timestamp) -> Self {
        Self { at_ts, ..self }
    }

    /// Creates a reader of items that are encoded already.
    pub(crate) fn of_items(items: VecDeque<SharedItem>, part_bytes: usize) -> Self {
        let (at_ts, outcomes) = (Timestamp::MAX, OutcomePieces::default());
        Self { at_ts, items, outcomes, rows: Rows::None, part_bytes }
    }

    /// Replaces the rows by items that name the tables in which they are, and by those that have
    /// changed since.
    pub(crate) fn set_tables(
        &mut self,
        items: impl Iterator<Item = SharedItem>,
        changed: Option<ChangedKeys>,
    ) {
        self.items.extend(items);
        self.rows = changed.map_or(Rows::None, Rows::Changed);
    }

    /// Adds items after those that name the tables.
    pub(crate) fn add_items(&mut self, items: impl IntoIterator<Item = Bytes>) {
        self.items.extend(items.into_iter().map(SharedItem::from));
    }

    /// Returns a reader of the same parts, of a state that has no rows but those in tables.
    pub(crate) fn without_rows(&self) -> Self {
        let reader = Self::of_items(VecDeque::new(), self.part_bytes);
        Self { items: self.items.clone(), outcomes: self.outcomes.clone(), ..reader }
    }

    /// Returns the timestamp that is read at. Versions visible there must be kept.
    pub(crate) fn protected_ts(&self) -> Timestamp {
        if matches!(self.rows, Rows::None) { Timestamp::MAX } else { self.at_ts }
    }

    /// Returns the changes whose rows were read.
    pub(crate) fn into_changed(self) -> Option<ChangedKeys> {
        match self.rows {
            Rows::Changed(changed) => Some(changed),
            Rows::None | Rows::From(..) => None,
        }
    }

    /// Takes in rows that the reader has waited for, which were read from these tables.
    pub(crate) fn take_in(&mut self, loaded: Loaded, tables: &Arc<RangeTables>) {
        if let Rows::From(_, rows) = &mut self.rows {
            rows.replace(loaded, tables);
        }
    }

    /// Returns the next part, and whether it is the last. `tables` are those that reads use at
    /// present.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(crate) fn next_part(
        &mut self,
        state: &StateMachine,
        tables: &Arc<RangeTables>,
    ) -> Result<(Bytes, bool), Wanted> {
        let mut part = BytesMut::new();
        while part.len() < self.part_bytes
            && let Some(item) = self.items.pop_front()
        {
            item.put(&mut part);
        }
        while part.len() < self.part_bytes
            && let Some(piece) = self.outcomes.next()
        {
            part.put_u8(OUTCOMES);
            piece.encode(&mut part);
        }
        // What precedes the rows is complete only if it has not filled the part.
        let mut is_last = self.items.is_empty() && part.len() < self.part_bytes;
        if let StateMachine::Keys { store, .. } = state
            && is_last
        {
            is_last = match self.read_rows(store, tables, &mut part) {
                Ok(is_last) => is_last,
                Err(wanted) if part.is_empty() => return Err(wanted),
                Err(_) => false,
            };
        }
        Ok((part.freeze(), is_last))
    }

    /// Adds rows to a part. Returns true once there are no more.
    fn read_rows(
        &mut self,
        store: &Store,
        tables: &Arc<RangeTables>,
        part: &mut BytesMut,
    ) -> Result<bool, Wanted> {
        let kept = "versions are kept for this reader";
        let mut take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
            let has_room = part.len() < self.part_bytes;
            if has_room {
                put_row(part, key, row);
            }
            has_room
        };
        match &mut self.rows {
            Rows::None => Ok(true),
            Rows::From(begin, rows) => {
                let take = |key: &[u8], ts, value: &Bytes| take(key, Some((ts, value)));
                let page = rows.page_from(begin, store, tables, self.at_ts, MAX_PART_KEYS, take);
                if page == Err(ReadError::NotInMemory) {
                    return Err(Wanted::from(begin.clone()));
                }
                let PageEnd { next, .. } = page.expect(kept);
                match next {
                    Some(next) => *begin = next,
                    None => self.rows = Rows::None,
                }
                Ok(matches!(self.rows, Rows::None))
            }
            Rows::Changed(changed) => {
                Ok(store.read_changes(changed, None, self.at_ts, take).expect(kept))
            }
        }
    }
}

/// Rebuilds a state from its parts.
#[derive(Debug)]
pub(crate) struct StateBuilder {
    range: RangeId,
    store: Box<Store>,
    outcomes: OutcomeTable,
    distributed: Box<Distributed>,
    restore: RestoreMark,
    map: Option<RangeMap>,
    version: ClusterVersion,
    digest: u32,
    last_ts: Timestamp,
    /// The last key restored. Keys come in order, each once.
    last_key: Option<Bytes>,
    /// The highest timestamp of a version.
    newest_ts: Timestamp,
    bytes: u64,
}

/// A state rebuilt from all parts of a snapshot.
#[derive(Debug)]
pub(crate) struct Built {
    pub(crate) state: StateMachine,
    /// Digest of the entries that led to the state.
    pub(crate) digest: u32,
    /// Timestamp of the last commit in the state.
    pub(crate) last_ts: Timestamp,
    /// Total size of the parts.
    pub(crate) bytes: u64,
}

impl StateBuilder {
    /// Starts to rebuild the state of a range.
    pub(crate) fn new(range: RangeId) -> Self {
        Self {
            range,
            store: Box::default(),
            outcomes: OutcomeTable::new(),
            distributed: Box::default(),
            restore: RestoreMark::NONE,
            map: None,
            version: ClusterVersion::OLDEST,
            digest: 0,
            last_ts: Timestamp::ZERO,
            last_key: None,
            newest_ts: Timestamp::ZERO,
            bytes: 0,
        }
    }

    /// Takes in that the rows are in tables, except for those that are added later. `live` says how
    /// many rows there are, about.
    pub(crate) fn set_in_tables(&mut self, live: LiveData) {
        *self.store = Store::in_tables(live);
    }

    /// Adds the next item.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the item can't be decoded, belongs to another kind of range, or names
    /// tables.
    pub(crate) fn add(&mut self, item: Item) -> Result<(), WireError> {
        let is_of_control = matches!(item, Item::RangeMap(_) | Item::ClusterVersion(_));
        let is_control = self.range == RangeId::CONTROL;
        if is_control != is_of_control && !matches!(item, Item::Digest(_) | Item::LastTs(_)) {
            return Err(WireError::Invalid("a snapshot of another kind of range"));
        }
        match item {
            Item::Digest(digest) => self.digest = digest,
            Item::LastTs(last_ts) => self.last_ts = last_ts,
            Item::Outcomes(piece) => self.outcomes.restore(piece)?,
            Item::Prepared(piece) => self.distributed.prepared.restore(piece)?,
            Item::Decided(piece) => self.distributed.restore_decided(piece)?,
            Item::Restore(mark) => self.restore = mark,
            Item::RangeMap(map) => self.map = Some(RangeMap::from_bytes(&map)?),
            Item::ClusterVersion(version) => self.version = version,
            Item::Row { key, row } => {
                self.check_row(&key, row.as_ref().map(|(ts, _)| *ts))?;
                self.add_row(&key, row);
            }
            Item::Cursor(_)
            | Item::Tables(_)
            | Item::DeletedSpans(_)
            | Item::Live(_)
            | Item::SharedRun(_)
            | Item::Base { .. }
            | Item::Segments(_)
            | Item::OpenSegment(_)
            | Item::Write(_)
            | Item::Table(_) => {
                return Err(WireError::Invalid("an item about tables is out of place"));
            }
        }
        Ok(())
    }

    /// Checks a row that comes after the last one.
    ///
    /// # Errors
    ///
    /// [`WireError`] if it does not.
    pub(crate) fn check_row(
        &mut self,
        key: &Bytes,
        ts: Option<Timestamp>,
    ) -> Result<(), WireError> {
        if self.last_key.as_ref().is_some_and(|last| *last >= *key) {
            return Err(WireError::Invalid("the keys of a snapshot are not in order"));
        }
        self.newest_ts = self.newest_ts.max(ts.unwrap_or_default());
        self.last_key = Some(key.clone());
        Ok(())
    }

    /// Adds a row that was checked. Copies the value: a part of the message would keep all of it in
    /// memory.
    pub(crate) fn add_row(&mut self, key: &[u8], row: Option<(Timestamp, Bytes)>) {
        let row = row.map(|(ts, value)| (ts, Bytes::copy_from_slice(&value)));
        self.store.restore(key, row);
    }

    /// Takes in that a table or the history has a version at a timestamp.
    pub(crate) fn observe(&mut self, ts: Timestamp) {
        self.newest_ts = self.newest_ts.max(ts);
    }

    /// Counts the bytes of a part.
    pub(crate) fn count(&mut self, part: &Bytes) {
        self.bytes += part.len() as u64;
    }

    /// Returns the state. Call it after all items were added.
    ///
    /// # Errors
    ///
    /// [`WireError`] if a snapshot of the control plane's range has no range map, or if a version
    /// is above the last commit.
    pub(crate) fn finish(self) -> Result<Built, WireError> {
        let Self { range, mut store, outcomes, distributed, restore, map, .. } = self;
        let Self { version, digest, last_ts, newest_ts, bytes, .. } = self;
        if newest_ts > last_ts {
            return Err(WireError::Invalid("a snapshot has timestamps above its last commit"));
        }
        store.restored(last_ts);
        let state = match map {
            Some(map) => StateMachine::Control(ControlState { map, version }),
            None if range != RangeId::CONTROL => {
                StateMachine::Keys { store, outcomes, distributed, restore }
            }
            None => return Err(WireError::Invalid("a snapshot has no range map")),
        };
        Ok(Built { state, digest, last_ts, bytes })
    }
}

#[cfg(test)]
mod tests {
    use palisade_replication::Planted;
    use palisade_txn::CommitCommand;
    use palisade_wire::{Commit, CommitRequest, Outcome, SessionId, TxnId};

    use super::*;
    use crate::{
        snapshot_items::Items,
        work::{TURN_WORK, Work},
    };

    fn push(builder: &mut StateBuilder, part: Bytes) -> Result<(), WireError> {
        Items::new(part).try_for_each(|item| builder.add(item?.0))
    }

    fn put(state: &mut StateMachine, sequence: u64, protected_ts: Timestamp) {
        let key = Bytes::from(format!("key {:03}", sequence % 300));
        // Every seventh write is a delete. Some of these keys are written again later.
        let commit = if sequence.is_multiple_of(7) {
            Commit::new().delete(key)
        } else {
            Commit::new().put(key, vec![sequence as u8; 3_000])
        };
        let request = CommitRequest {
            txn: TxnId { session: SessionId(sequence % 5), sequence },
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            commit,
        };
        let proposed_ts = Timestamp::from_physical_us(sequence * 100_000);
        let payload = CommitCommand { proposed_ts, request }.to_payload();
        let mut work = Work::new(TURN_WORK);
        state.apply(sequence, payload, protected_ts, Planted::default(), &mut work).unwrap();
    }

    fn values(state: &StateMachine) -> Vec<Option<Bytes>> {
        let mut work = Work::new(TURN_WORK);
        let get = |key: u32| match state.get(format!("key {key:03}").as_bytes(), false, &mut work) {
            Ok(Outcome::Value { value, .. }) => value,
            other => panic!("{other:?}"),
        };
        (0..300).map(get).collect()
    }

    #[test]
    fn snapshot_is_consistent_during_concurrent_writes() {
        let mut state = StateMachine::keys();
        for sequence in 1..400 {
            put(&mut state, sequence, Timestamp::MAX);
        }
        let expected = values(&state);
        let mut reader = StateReader::new(&state, 77, SNAPSHOT_PART_BYTES, false, false);
        let at_ts = reader.protected_ts();
        let mut builder = StateBuilder::new(RangeId(1));
        let (mut sequence, mut parts) = (400, 0);
        loop {
            let (part, last) = reader.next_part(&state, &Arc::default()).unwrap();
            push(&mut builder, part).unwrap();
            parts += 1;
            if last {
                break;
            }
            for _ in 0..100 {
                put(&mut state, sequence, reader.protected_ts());
                sequence += 1;
            }
        }
        assert!(parts > 2, "{parts} parts");
        let built = builder.finish().unwrap();
        assert_eq!((built.digest, built.last_ts), (77, at_ts));
        assert_eq!(values(&built.state), expected);
        assert_ne!(values(&state), expected);
        let StateMachine::Keys { outcomes, .. } = built.state else { panic!("it holds keys") };
        assert_eq!(outcomes.to_pieces().count(), 5);
    }

    #[test]
    fn part_with_repeated_items_or_of_another_kind_is_refused() {
        let mut state = StateMachine::keys();
        (1..9).for_each(|sequence| put(&mut state, sequence, Timestamp::MAX));
        let mut reader = StateReader::new(&state, 0, SNAPSHOT_PART_BYTES, false, false);
        let (part, _) = reader.next_part(&state, &Arc::default()).unwrap();
        let mut builder = StateBuilder::new(RangeId(1));
        push(&mut builder, part.clone()).unwrap();
        assert!(push(&mut builder, part.clone()).is_err(), "sessions or keys come twice");
        assert!(push(&mut StateBuilder::new(RangeId::CONTROL), part).is_err(), "keys in range 0");
        assert!(StateBuilder::new(RangeId::CONTROL).finish().is_err(), "no range map");
        let map = item(RANGE_MAP, &[]);
        assert!(push(&mut StateBuilder::new(RangeId(1)), map).is_err(), "a range map among keys");
    }
}

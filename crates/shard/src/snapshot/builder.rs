//! Rebuilds the state of a range from the items of a checkpoint or a snapshot.

use std::{collections::BTreeSet, mem};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::Assembly;
use palisade_map::RangeMap;
use palisade_replication::RecoveredSnapshot;
use palisade_storage::{Disk, RecordDecoder, RecordError, StoredData};
use palisade_wire::{ClusterVersion, RangeId, WireError};

use super::{
    fragments::Reassembly,
    items::{Item, StateItem, items_of},
};
use crate::{
    config::{DamagedTable, ShardError},
    state::{Built, ControlState, DataState, RangeState, StoredPolicy},
};

const OTHER_KIND: WireError = WireError::Invalid("a snapshot of another kind of range");

/// Collects the items that do not belong to the engine.
#[derive(Debug)]
pub(super) struct StateBuilder {
    range: RangeId,
    data: Box<DataState>,
    /// The pages of the range map before its last one.
    map_pages: Vec<u8>,
    map: Option<RangeMap>,
    recovered: Assembly,
    policy: Option<StoredPolicy>,
    version: ClusterVersion,
    digest: u32,
    last_ts: Timestamp,
}

/// Returns the size of a checkpoint without part 0, which belongs to the protocol.
pub(crate) fn record_bytes(snapshot: &RecoveredSnapshot) -> u64 {
    snapshot.parts.iter().skip(1).map(|part| part.len() as u64).sum()
}

/// Rebuilds a state from its checkpoint, of which only part 0 is left. Marks the slots of its
/// SSTables as used.
///
/// # Errors
///
/// [`ShardError`] if the checkpoint can't be decoded, or if another one lists the same slots.
pub(crate) fn restore(
    range: RangeId,
    snapshot: &mut RecoveredSnapshot,
    disk: &mut Disk,
) -> Result<Built, ShardError> {
    from_parts((range, snapshot.index), snapshot.parts.drain(1..), disk).map_err(
        |error| match error {
            RecordError::Invalid(error) => error.into(),
            RecordError::SlotInUse(slot) => {
                DamagedTable { range, slot, what: "two checkpoints disagree about it" }.into()
            }
        },
    )
}

pub(super) fn from_parts(
    (range, index): (RangeId, u64),
    parts: impl Iterator<Item = Bytes>,
    disk: &mut Disk,
) -> Result<Built, RecordError> {
    let (mut builder, mut decoder) = (StateBuilder::new(range), RecordDecoder::default());
    let mut fragments = Reassembly::default();
    for part in parts {
        for found in items_of(fragments.add(part)?) {
            match found? {
                Item::State(found, _) => builder.add(found)?,
                Item::Engine(found) => {
                    builder.check_has_rows()?;
                    decoder.add(found, disk)?;
                }
            }
        }
    }
    fragments.check_complete()?;
    let data = decoder.finish(builder.last_ts)?;
    Ok(builder.finish(data, index)?)
}

impl StateBuilder {
    pub(super) fn new(range: RangeId) -> Self {
        Self {
            range,
            data: Box::default(),
            map_pages: Vec::new(),
            map: None,
            recovered: Assembly::default(),
            policy: None,
            version: ClusterVersion::OLDEST,
            digest: 0,
            last_ts: Timestamp::ZERO,
        }
    }

    /// Returns the timestamp of the last commit, once its item was added.
    pub(super) fn last_ts(&self) -> Timestamp {
        self.last_ts
    }

    /// Returns true if the state has change feeds, once their item was added.
    pub(super) fn has_change_feeds(&self) -> bool {
        !self.data.change_feeds.is_empty()
    }

    /// Refuses an item of the engine in range 0.
    pub(super) fn check_has_rows(&self) -> Result<(), WireError> {
        if self.range == RangeId::CONTROL { Err(OTHER_KIND) } else { Ok(()) }
    }

    /// Adds the next item.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the item can't be decoded, or belongs to another kind of range.
    pub(super) fn add(&mut self, found: StateItem) -> Result<(), WireError> {
        match (found, self.range == RangeId::CONTROL) {
            (StateItem::Digest(digest), _) => self.digest = digest,
            (StateItem::LastTs(last_ts), _) => self.last_ts = last_ts,
            (StateItem::Outcomes(piece), false) => self.data.outcomes.restore(piece)?,
            (StateItem::Staged(piece), false) => self.data.distributed.stages.restore(piece)?,
            (StateItem::Prepared(piece), false) => {
                self.data.distributed.prepared.restore(piece, &mut self.data.distributed.stages)?;
            }
            (StateItem::Decided(piece), false) => self.data.distributed.restore_decided(piece)?,
            (StateItem::PendingChild, false) => self.data.is_pending_child = true,
            (StateItem::Restore(mark), false) => self.data.restore = mark,
            (StateItem::ChangeFeeds(feeds), false) => self.data.change_feeds = feeds,
            (StateItem::ReadLeases(leases), false) => self.data.read_leases = leases,
            (StateItem::MapPage(page), true) => self.map_pages.extend_from_slice(&page),
            (StateItem::RangeMap(last), true) => {
                self.map_pages.extend_from_slice(&last);
                self.map = Some(RangeMap::from_bytes(&mem::take(&mut self.map_pages))?);
            }
            (StateItem::Recovered(chunk), true) => drop(self.recovered.add(chunk)?),
            (StateItem::ClusterVersion(version), true) => self.version = version,
            (StateItem::Policy(encoded), true) => {
                self.policy = Some(StoredPolicy::decode(encoded)?);
            }
            _ => return Err(OTHER_KIND),
        }
        Ok(())
    }

    /// Returns the state at an index, after all items were added.
    ///
    /// # Errors
    ///
    /// [`WireError`] if a snapshot of range 0 has no range map, or another lacks a staged chunk.
    pub(super) fn finish(self, data: StoredData, index: u64) -> Result<Built, WireError> {
        let ids: BTreeSet<_> = data.staged_ids().collect();
        if !self.data.distributed.stored_chunks().all(|chunk| ids.contains(&chunk.index)) {
            return Err(WireError::Invalid("a snapshot lacks a staged chunk"));
        }
        let state = match self.map {
            Some(map) => RangeState::Control(Box::new(ControlState {
                map,
                version: self.version,
                recovered: self.recovered,
                policy: self.policy.unwrap_or_default(),
            })),
            None if self.range != RangeId::CONTROL => RangeState::Data(self.data),
            None => return Err(WireError::Invalid("a snapshot has no range map")),
        };
        Ok(Built { data, state, index, digest: self.digest, last_ts: self.last_ts })
    }
}

#[cfg(test)]
mod tests {
    use palisade_base::{Planted, Work};
    use palisade_control::{Chunk, ControlCommand};
    use palisade_map::Change;
    use palisade_storage::item;
    use palisade_txn::{Command, CommitCommand};
    use palisade_wire::{
        Commit, CommitRequest, MAX_ENTRY_BYTES, MAX_KEY_BYTES, SessionId, StageRequest, TxnId,
    };

    use super::*;
    use crate::{
        snapshot::{SNAPSHOT_PART_BYTES, StateReader, items::RANGE_MAP},
        state::Applied,
    };

    fn put(state: &mut Applied, sequence: u64, protected_ts: Timestamp) {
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
        state.apply_command(payload, protected_ts);
    }

    fn after_puts(count: u64) -> (Applied, StateReader) {
        let mut state =
            Applied::in_memory(RangeState::Data(Box::default()), StoredData::default(), 0);
        (1..=count).for_each(|sequence| put(&mut state, sequence, Timestamp::MAX));
        let reader = StateReader::new(&state, SNAPSHOT_PART_BYTES, Planted::default());
        let reader = reader.with_rows_at(state.engine.last_ts());
        (state, reader)
    }

    fn build(range: RangeId, parts: Vec<Bytes>) -> Result<Built, RecordError> {
        from_parts((range, 1), parts.into_iter(), &mut Disk::default())
    }

    fn values(state: &Applied) -> Vec<Option<Bytes>> {
        let get = |key: String| state.engine.get(key.as_bytes(), None, &mut Work::new(1));
        (0..300).map(|key| get(format!("key {key:03}")).unwrap().value).collect()
    }

    #[test]
    fn snapshot_is_consistent_during_concurrent_writes() {
        let (mut state, mut reader) = after_puts(399);
        let (expected, digest, at_ts) = (values(&state), state.digest, reader.protected_ts());
        let (mut sequences, mut parts) = (400.., Vec::new());
        loop {
            let (part, is_last) = reader.next_part(&state.engine).unwrap();
            parts.push(part);
            if is_last {
                break;
            }
            sequences.by_ref().take(100).for_each(|sequence| put(&mut state, sequence, at_ts));
        }
        assert!(parts.len() > 2, "{} parts", parts.len());
        let built = build(RangeId(1), parts).unwrap();
        assert_eq!((built.digest, built.last_ts), (digest, at_ts));
        assert_eq!(built.state.data().unwrap().outcomes.to_pieces().count(), 5);
        assert_eq!(values(&Applied::in_memory(built.state, built.data, 0)), expected);
        assert_ne!(values(&state), expected);
    }

    #[test]
    fn range_map_beyond_an_entry_is_stored_in_pages() {
        let keys: Vec<_> = (1..=255).map(|byte| vec![byte; MAX_KEY_BYTES].into()).collect();
        let mut map = palisade_map::range_map_of_one_node(Default::default(), &keys);
        let (range, shards) = (RangeId(2), Default::default());
        let key = [&[1, 2][..], &[0; MAX_KEY_BYTES - 2]].concat();
        map.apply(&Change::Split { range, version: 1, key, shards, is_chosen: false }).unwrap();
        assert!(map.to_bytes().len() > MAX_ENTRY_BYTES);
        let state = RangeState::Control(Box::new(ControlState::new(map.clone())));
        let state = Applied::in_memory(state, StoredData::default(), 0);
        let mut reader = StateReader::new(&state, SNAPSHOT_PART_BYTES, Planted::default());
        let mut parts = Vec::new();
        loop {
            let (part, is_last) = reader.next_part(&state.engine).unwrap();
            assert!(part.len() < MAX_ENTRY_BYTES / 2);
            parts.push(part);
            if is_last {
                break;
            }
        }
        assert!(build(RangeId::CONTROL, parts[1..].to_vec()).is_err(), "a page is missing");
        assert_eq!(build(RangeId::CONTROL, parts).unwrap().state.control().unwrap().map, map);
    }

    #[test]
    fn recovered_map_is_completed_after_a_checkpoint_between_its_chunks() {
        let keys: Vec<_> = (1..=130).map(|byte| vec![byte; MAX_KEY_BYTES].into()).collect();
        let [first, mut map] =
            [&[][..], &keys].map(|it| palisade_map::range_map_of_one_node(Default::default(), it));
        map.apply(&Change::SetAutomatic(true)).unwrap();
        let chunks = Chunk::cut(&map.to_bytes()).into_iter();
        let mut commands = chunks.map(|chunk| ControlCommand::Recover { chunk, proposed_us: 0 });
        let state = ControlState::new(first.clone()).after(commands.by_ref().take(1));
        assert_eq!(state.map, first);
        let state =
            Applied::in_memory(RangeState::Control(Box::new(state)), StoredData::default(), 0);
        let mut reader = StateReader::new(&state, SNAPSHOT_PART_BYTES, Planted::default());
        let (part, _) = reader.next_part(&state.engine).unwrap();
        let built = build(RangeId::CONTROL, vec![part]).unwrap();
        assert!(built.state.control().unwrap().after(commands).map == map);
    }

    #[test]
    fn part_with_repeated_items_or_of_another_kind_is_refused() {
        let (state, mut reader) = after_puts(8);
        let (part, _) = reader.next_part(&state.engine).unwrap();
        build(RangeId(1), vec![part.clone()]).unwrap();
        assert!(build(RangeId(1), vec![part.clone(); 2]).is_err(), "sessions or keys come twice");
        assert!(build(RangeId::CONTROL, vec![part]).is_err(), "keys in range 0");
        assert!(build(RangeId::CONTROL, Vec::new()).is_err(), "no range map");
        assert!(build(RangeId(1), vec![item(RANGE_MAP, &[])]).is_err(), "a range map among keys");
    }

    #[test]
    fn snapshot_that_lacks_a_staged_chunk_is_refused() {
        let (mut state, _) = after_puts(0);
        let (txn, writes) =
            (TxnId { session: SessionId(1), sequence: 1 }, Commit::new().put("a", "b"));
        let request =
            StageRequest { txn, expires_ts: Timestamp::MAX, number: 0, writes, later_bytes: 0 };
        state.apply_command(
            Command::Stage { request, has_outline: true }.to_payload(),
            Timestamp::MAX,
        );
        let chunks = state.engine.export(palisade_storage::ExportKind::Chunks);
        let [whole, lacking] = [chunks.items, Vec::new()].map(|chunks| {
            let reader = StateReader::new(&state, SNAPSHOT_PART_BYTES, Planted::default());
            let (part, _) = reader.for_export(chunks).next_part(&state.engine).unwrap();
            build(RangeId(1), vec![part])
        });
        whole.unwrap();
        assert!(lacking.unwrap_err().to_string().contains("lacks a staged chunk"));
    }
}

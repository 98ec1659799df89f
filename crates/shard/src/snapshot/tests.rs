//! Large rows in checkpoints, and in transfers between replicas.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_replication::SnapshotPart;
use palisade_storage::{
    Disk, ExportKind, ReadTable, StoredData, TABLE_BYTES, TableFormat, TableProgress, TableRead,
};
use palisade_wire::{MAX_ENTRY_BYTES, MAX_VALUE_BYTES, NodeId, PeerAddress, RangeId, ShardId};

use super::{builder::from_parts, *};
use crate::{
    SnapshotMessage,
    config::ReplicaConfig,
    state::{Applied, RangeState},
};

const RANGE: RangeId = RangeId(1);

/// A replica's state and its file.
struct Stored {
    applied: Applied,
    disk: Disk,
    read: ReadTable,
}

fn config() -> ReplicaConfig {
    ReplicaConfig {
        me: PeerAddress { node: NodeId(1), shard: ShardId(0) },
        round_trip_us: 0,
        checkpoint_bytes: 8 << 20,
        history_us: 0,
        recent_us: 0,
        max_snapshot_age_us: 0,
        idle_us: 0,
        part_bytes: SNAPSHOT_PART_BYTES,
        tables: TableFormat::default(),
        memory_bytes: 1 << 30,
        max_message_bytes: 1 << 20,
        compare_entries: 0,
        planted: Planted::default(),
    }
}

fn reader_of(applied: &Applied) -> StateReader {
    StateReader::new(applied, SNAPSHOT_PART_BYTES, Planted::default())
}

impl Stored {
    /// Writes a checkpoint, and restores it.
    fn restart(mut reader: StateReader, applied: &Applied, file: BTreeMap<u32, Bytes>) -> Self {
        let (mut parts, mut disk) = (Vec::new(), Disk::default());
        while parts.last().is_none_or(|(_, is_last): &(Bytes, bool)| !is_last) {
            parts.push(reader.next_part(&applied.engine).unwrap());
        }
        assert!(parts.iter().all(|(part, _)| part.len() <= MAX_ENTRY_BYTES));
        assert!(file.values().all(|table| table.len() <= TABLE_BYTES));
        let built = from_parts((RANGE, 1), parts.into_iter().map(|it| it.0), &mut disk).unwrap();
        let read: ReadTable = Arc::new(move |slot, part| {
            Some(file[&slot].slice(part.start as usize..part.end as usize))
        });
        Self { applied: Applied::in_memory(built.state, built.data, 0), disk, read }
    }

    /// Sends a snapshot to a replica whose file grows late. Returns that replica after a restart.
    /// `record` lists the SSTables, and is replaced by that of the receiver.
    fn transfer(mut self, record: &mut StateReader) -> Self {
        let head = SnapshotPart { index: 1, term: 1, part: 0, last: false, payload: Bytes::new() };
        let snapshot = SnapshotInProgress::new(&head, std::mem::take(record));
        let content = Content::Tables(self.applied.engine.export(ExportKind::Record).export);
        let mut sending = Sending::new(1, head.clone(), snapshot, content, 0);
        let mut receiving = Receiving::new((config().me, 1), head.clone(), RANGE, &config(), 0);
        let mut network = VecDeque::from([SnapshotMessage::Part { stream: 1, part: head }]);
        let (mut disk, mut file) =
            (Disk::default(), TableProgress { max_slots: 100, ..TableProgress::default() });
        disk.set_file(file);
        while let Some(SnapshotMessage::Part { part, .. }) = network.pop_front() {
            assert!(part.payload.len() <= MAX_ENTRY_BYTES && network.len() < sending::WINDOW_PARTS);
            while !receiving.add(part.clone(), 0, &mut disk).unwrap() {
                file.slots += 1;
                disk.set_file(file);
            }
            sending.acknowledge(receiving.next_part(), 0);
            network.extend(sending.next_parts(&self.applied.engine, None, &mut self.disk).parts);
            for TableRead { id, slot, offset, bytes, .. } in self.disk.take_reads() {
                let whole = self.disk.end_read(id, (self.read)(slot, offset..offset + bytes));
                network.extend(whole.map(|(id, it)| sending.table_was_read(id, it, 0).unwrap()));
            }
        }
        let reader = receiving.finish(&config(), &mut disk).unwrap().snapshot.reader;
        *record = reader.for_export(Vec::new());
        let file = disk.take_writes().into_iter().map(|it| (it.slot, it.table)).collect();
        Self::restart(reader, &self.applied, file)
    }
}

#[test]
fn large_rows_pass_a_checkpoint_and_transfers_of_rows_and_of_tables() {
    let large = Bytes::from(b"thirteen byte".repeat(MAX_VALUE_BYTES / 12));
    let values = [10, MAX_VALUE_BYTES, 20, 3 << 20].map(|bytes| large.slice(..bytes));
    let (state, ts) = (RangeState::Data(Box::default()), Timestamp::from_physical_us(1));
    let mut applied = Applied::in_memory(state, StoredData::default(), 0);
    applied.engine.raise(ts);
    for (value, key) in values.iter().zip(1..) {
        applied.engine.write(ts, &[key], Some(value.clone()));
    }
    applied.engine.end_writes();

    let first = Stored::restart(reader_of(&applied).with_rows_at(ts), &applied, BTreeMap::new());
    let record = &mut reader_of(&first.applied).with_rows_at(ts);
    let third = first.transfer(record).transfer(record);
    let rows = third.applied.engine.salvage(&third.read).flat_map(|span| span.rows);
    assert!(rows.map(|(_, _, value)| value).eq(values));
    assert_eq!(third.disk.used(), 16 + 3);
}

#[test]
fn large_parts_are_not_resent_before_a_slow_receiver_could_have_taken_them() {
    let resends_ms = |bytes: usize| {
        let payload = Bytes::from(vec![0; bytes]);
        let part = SnapshotPart { index: 1, term: 1, part: 0, last: false, payload };
        let snapshot = SnapshotInProgress::new(&part, StateReader::default());
        let mut sending = Sending::new(1, part, snapshot, Content::Probe, 200_000);
        let mut resends_ms = Vec::new();
        for now_ms in (0..).step_by(10) {
            sending.resend_if_due(1_000 * now_ms, 200_000, |_| resends_ms.push(now_ms));
            if sending.unanswered_us(1_000 * now_ms) >= 1_800_000 {
                break;
            }
        }
        resends_ms
    };
    assert_eq!(resends_ms(0), Vec::from_iter((200..=2_000).step_by(200)));
    assert_eq!(resends_ms(4_000_000), [1_200, 2_400]);
}

//! Finds out which parts of the format a fixture holds, without starting it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use palisade::{Bytes, EncryptionKey};
use palisade_shard::{Replayed, StoredRange, TABLE_BYTES, stored_ranges};
use palisade_txn::Command;
use palisade_wal::{
    DataDir, Record, RecordDecryptor, RecordKind, SlotLayout, TableFile, TableReader, inspect,
};
use palisade_wire::{RangeId, TxnId};

use super::acknowledged::Acknowledged;

/// A part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    SeveralShards,
    Encryption,
    /// An SSTable that begins with a block that is not compressed.
    PlainTable,
    Lz4Table,
    /// An SSTable that only the history needs.
    HistoryTable,
    /// A checkpoint whose range tombstone hides a row of its SSTables.
    RangeTombstone,
    /// The entry with which a range has changed its replication mode, or has retired.
    ModeSwitch,
    /// A transaction that several ranges have prepared, and whose decision is in no log. Only a
    /// kill leaves one.
    UndecidedTransaction,
    /// A checkpoint that holds a part of such a transaction.
    UndecidedInCheckpoint,
    /// The chunks of a large transaction that no range has finished installing.
    UninstalledChunks,
    /// A checkpoint that holds chunks of a large transaction.
    StagedTable,
}

/// Returns the features of the data directories of one database. Verifies their logs and tables.
pub(super) fn features(
    directories: &[PathBuf],
    keys: &[EncryptionKey],
    acknowledged: &Acknowledged,
) -> BTreeSet<Feature> {
    let mut found = Found::default();
    for directory in directories {
        let (data_dir, owner) = DataDir::existing(directory, keys).unwrap();
        found.add(Feature::SeveralShards, owner.shards > 1);
        found.add(Feature::Encryption, data_dir.cipher().is_some());
        for shard in 0..owner.shards {
            let layout = SlotLayout::new(TABLE_BYTES, shard, data_dir.cipher());
            let file = TableFile::<()>::open(data_dir.tables_path(shard), layout, u64::MAX, || {});
            let reader = file.unwrap().blocking_reader();
            for range in found.read_log(&data_dir, shard) {
                found.read_checkpoint(&range);
                found.read_tables(&range, &reader, acknowledged);
            }
        }
    }
    found.add(Feature::UninstalledChunks, !found.staged.is_subset(&found.decided));
    let Found { mut features, prepared, decided, checkpointed, .. } = found;
    for (txn, _) in
        prepared.iter().filter(|(txn, ranges)| ranges.len() > 1 && !decided.contains(txn))
    {
        features.insert(Feature::UndecidedTransaction);
        features.extend(checkpointed.contains(txn).then_some(Feature::UndecidedInCheckpoint));
    }
    features
}

#[derive(Default)]
struct Found {
    features: BTreeSet<Feature>,
    /// The index of each transaction's part in each of its ranges.
    prepared: BTreeMap<TxnId, BTreeMap<RangeId, u64>>,
    /// Transactions that were prepared before a checkpoint.
    checkpointed: BTreeSet<TxnId>,
    staged: BTreeSet<TxnId>,
    decided: BTreeSet<TxnId>,
}

impl Found {
    fn add(&mut self, feature: Feature, is_present: bool) {
        self.features.extend(is_present.then_some(feature));
    }

    fn read_log(&mut self, data_dir: &DataDir, shard: u16) -> Vec<StoredRange> {
        let mut decryptor = RecordDecryptor::new(data_dir.cipher(), shard);
        let mut replayed = Replayed::default();
        let inspected = inspect(&data_dir.log_dir(shard), |_, stored| {
            let record = decryptor.decrypt(stored.record, stored.position).unwrap();
            self.read_record(record);
            replayed.visit(record);
        });
        inspected.unwrap().end.unwrap();
        stored_ranges(replayed.finish().unwrap()).unwrap()
    }

    fn read_record(&mut self, record: Record<'_>) {
        self.add(Feature::ModeSwitch, record.kind == RecordKind::GroupSeal);
        if record.kind != RecordKind::Entry {
            return;
        }
        match Command::of_distributed(&Bytes::copy_from_slice(record.payload)) {
            Some(Command::Prepare(prepare)) => {
                self.prepared
                    .entry(prepare.txn)
                    .or_default()
                    .insert(RangeId(record.group), record.index);
            }
            Some(Command::Stage { request: chunk, .. }) => {
                self.staged.insert(chunk.txn);
            }
            Some(Command::Resolve { txn, .. }) => {
                self.decided.insert(txn);
            }
            _ => {}
        }
    }

    fn read_checkpoint(&mut self, range: &StoredRange) {
        for (txn, parts) in &self.prepared {
            if parts.get(&range.range).is_some_and(|index| *index <= range.checkpoint_index) {
                self.checkpointed.insert(*txn);
            }
        }
    }

    fn read_tables(
        &mut self,
        range: &StoredRange,
        file: &TableReader,
        acknowledged: &Acknowledged,
    ) {
        for table in &range.staged_tables {
            table.verify(|slot, part| file.read(slot, part).ok()).unwrap();
            self.add(Feature::StagedTable, true);
        }
        for table in &range.history_tables {
            table.verify(|slot, part| file.read(slot, part).ok()).unwrap();
            self.add(Feature::HistoryTable, true);
        }
        for table in &range.tables {
            let content = file.read(table.slot(), 0..table.bytes().try_into().unwrap()).unwrap();
            // No row begins with the tag of a compressed block.
            self.add(if content[0] == 0 { Feature::Lz4Table } else { Feature::PlainTable }, true);
            let is_hidden = |(key, version_ts): &(Bytes, Option<_>)| {
                version_ts
                    .is_some_and(|ts| acknowledged.deletes_span_with(key, ts..=range.checkpoint_ts))
            };
            let rows = table.versions(|slot, part| file.read(slot, part).ok()).unwrap();
            self.add(Feature::RangeTombstone, rows.iter().any(is_hidden));
        }
    }
}

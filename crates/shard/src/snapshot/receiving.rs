//! A snapshot that is being received. Its rows or its tables are written to the file on arrival.

use std::collections::{BTreeMap, VecDeque};

use palisade_replication::SnapshotPart;
use palisade_storage::{Disk, Import, ImportError, SharedItem};
use palisade_wire::RangeId;

use super::{
    builder::StateBuilder,
    checkpoint::{Checkpoint, Received, SnapshotInProgress, Transfer},
    fragments::Reassembly,
    items::{Item, items_of},
    reader::StateReader,
    sending::{SLOWEST_BYTES_PER_US, WINDOW_PARTS},
};
use crate::{TestFault, config::ReplicaConfig};

/// The state of a transfer at its receiver.
#[derive(Debug)]
pub(crate) struct Receiving {
    transfer: Transfer,
    /// Part 0, the protocol's own.
    head: SnapshotPart,
    next_part: u32,
    /// Parts that have overtaken the next one or wait for the disk, by their numbers.
    early: BTreeMap<u32, SnapshotPart>,
    /// When the last part arrived, on the monotonic clock.
    last_us: u64,
    largest_part_bytes: usize,
    fragments: Reassembly,
    builder: StateBuilder,
    /// The items that do not belong to the engine.
    items: VecDeque<SharedItem>,
    import: Import,
}

impl Receiving {
    pub(crate) fn new(
        transfer: Transfer,
        head: SnapshotPart,
        range: RangeId,
        config: &ReplicaConfig,
        now_us: u64,
    ) -> Self {
        Self {
            transfer,
            head,
            next_part: 0,
            early: BTreeMap::new(),
            last_us: now_us,
            largest_part_bytes: 0,
            fragments: Reassembly::default(),
            builder: StateBuilder::new(range),
            items: VecDeque::new(),
            import: Import::new(&config.of_engine(range)),
        }
    }

    pub(crate) fn transfer(&self) -> Transfer {
        self.transfer
    }

    /// Returns the number of the first part that is not taken in.
    pub(crate) fn next_part(&self) -> u32 {
        self.next_part
    }

    /// Returns when the last part arrived, plus the time that the sender allows for the bytes of
    /// three resends.
    pub(crate) fn expects_part_until_us(&self) -> u64 {
        self.last_us + 3 * (WINDOW_PARTS * self.largest_part_bytes) as u64 / SLOWEST_BYTES_PER_US
    }

    /// Returns true if a part ends at the same entry as this snapshot.
    pub(crate) fn is_part(&self, part: &SnapshotPart) -> bool {
        (self.head.index, self.head.term) == (part.index, part.term)
    }

    /// Keeps a part that has overtaken the next one, unless it lies beyond the sender's window.
    pub(crate) fn hold(&mut self, part: SnapshotPart) {
        if ((part.part - self.next_part) as usize) < WINDOW_PARTS {
            self.early.insert(part.part, part);
        }
    }

    /// Takes the next part if it has arrived already.
    pub(crate) fn take_held_part(&mut self) -> Option<SnapshotPart> {
        self.early.remove(&self.next_part)
    }

    /// Takes in the next part. Returns false if it is held until the disk has room.
    pub(crate) fn add(
        &mut self,
        part: SnapshotPart,
        now_us: u64,
        disk: &mut Disk,
    ) -> Result<bool, ImportError> {
        self.largest_part_bytes = self.largest_part_bytes.max(part.payload.len());
        if part.part > 0 {
            if !self.import.has_room(self.fragments.beginning(&part.payload), disk)? {
                self.early.insert(part.part, part);
                return Ok(false);
            }
            let items = self.fragments.add(part.payload)?;
            items_of(items).try_for_each(|found| self.add_item(found?, disk))?;
        }
        self.early.remove(&part.part);
        (self.next_part, self.last_us) = (self.next_part + 1, now_us);
        Ok(true)
    }

    fn add_item(&mut self, found: Item, disk: &mut Disk) -> Result<(), ImportError> {
        match found {
            Item::State(found, encoded) => {
                self.items.push_back(encoded.into());
                Ok(self.builder.add(found)?)
            }
            Item::Engine(found) => {
                self.builder.check_has_rows()?;
                self.import.add(found, disk)
            }
        }
    }

    /// Returns the checkpoint to write after the last part.
    pub(crate) fn finish(
        self,
        config: &ReplicaConfig,
        disk: &mut Disk,
    ) -> Result<Box<Checkpoint>, ImportError> {
        self.fragments.check_complete()?;
        let Self { transfer, head, next_part: parts, builder, mut items, mut import, .. } = self;
        if builder.has_change_feeds() && !config.planted.is(TestFault::ReceiveWithoutHold) {
            import.hold_history();
        }
        let (data, of_engine) = import.finish(builder.last_ts(), disk)?;
        items.extend(of_engine);
        let built = builder.finish(data, head.index)?;
        let snapshot =
            SnapshotInProgress::new(&head, StateReader::of_items(items, config.part_bytes));
        let received =
            Some(Received { transfer, parts, head, built, table_writes: disk.last_write() });
        Ok(Box::new(Checkpoint { snapshot, receivers: Vec::new(), has_head: false, received }))
    }
}

//! A file and a log in memory, which several engines share. They lose what is not durable.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, sync::Arc};

use bytes::Bytes;
use palisade_storage::{Disk, ReadTable, TableProgress, TableRead, TableWrite};
use parking_lot::Mutex;

/// More slots than any test needs.
pub(crate) const SLOTS: u32 = 1 << 20;

pub(crate) type SharedDrive = Rc<RefCell<Drive>>;

#[derive(Default)]
pub(crate) struct Drive {
    pub(crate) disk: Disk,
    pub(crate) file: Arc<Mutex<BTreeMap<u32, Bytes>>>,
    /// Numbers of the records in the log, and of the durable ones.
    pub(crate) records: u64,
    pub(crate) durable_records: u64,
    pub(crate) engines: u32,
    slots: u32,
    /// By the engines that wait for them.
    reads: BTreeMap<u32, Vec<TableRead>>,
}

impl Drive {
    pub(crate) fn with_slots(slots: u32) -> SharedDrive {
        let mut drive = Self { slots, ..Self::default() };
        drive.sync_file();
        Rc::new(drive.into())
    }

    pub(crate) fn sync_file(&mut self) {
        self.write(|| true);
        let (durable_writes, slots) = (self.disk.last_write(), self.slots);
        self.disk.set_file(TableProgress { durable_writes, slots, max_slots: slots });
    }

    fn write(&mut self, mut arrives: impl FnMut() -> bool) {
        let writes = self.disk.take_writes().into_iter().filter(|_| arrives());
        self.file.lock().extend(writes.map(|TableWrite { slot, table }| (slot, table)));
    }

    pub(crate) fn sync_log(&mut self) {
        self.durable_records = self.records;
        self.disk.log_durable(self.records);
    }

    /// Returns the pending reads of an engine.
    pub(crate) fn reads_of(&mut self, engine: u32) -> &mut Vec<TableRead> {
        for read in self.disk.take_reads() {
            self.reads.entry(read.id.engine()).or_default().push(read);
        }
        self.reads.entry(engine).or_default()
    }

    pub(crate) fn reader(&self) -> ReadTable {
        let file = self.file.clone();
        Arc::new(move |slot, part| {
            let part = part.start as usize..part.end as usize;
            file.lock().get(&slot)?.get(part).map(Bytes::copy_from_slice)
        })
    }

    /// Loses some pending writes. All engines must be opened again.
    pub(crate) fn crash(&mut self, random: &mut fastrand::Rng) {
        self.write(|| random.bool());
        (self.disk, self.reads) = (Disk::new(100_000), BTreeMap::new());
        self.sync_file();
    }
}

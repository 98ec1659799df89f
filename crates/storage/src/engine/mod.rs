//! The engine: all data of one replica. `interface` has its public methods.
//!
//! The `Store` has the rows. Five parts work on it, and each uses only those above it here:
//!
//! | part | job |
//! | --- | --- |
//! | `Retention` | keeps old versions for the retention, open readers and change feeds |
//! | `Compactor` | merges, relocates and scrubs SSTables |
//! | `Cloner` | passes the data on in a split or a merge of ranges |
//! | `Fetcher` | reads from SSTables what memory lacks |
//! | `Flusher` | writes changed rows to SSTables, and describes the result in a record |

mod cloner;
mod compactor;
mod fetcher;
mod figures;
mod flusher;
mod interface;
mod requests;
mod retention;
mod store;

use std::collections::BTreeSet;

use palisade_base::Work;
use palisade_clock::Timestamp;

use crate::{
    clone::CloneError,
    disk::Disk,
    fault::StorageFault,
    memtable::{Memtable, WriteRef},
    record::StoredData,
};
use cloner::Cloner;
use compactor::Compactor;
use fetcher::Fetcher;
use flusher::{Flusher, Parts};
use retention::Retention;
use store::Store;

pub use fetcher::{Completion, Started};
pub use figures::{EngineMemory, JobState, Jobs, Sizes, SlotKind, Status, TableStats, Ticks};
pub use flusher::{FlushOptions, FlushRecord, FlushStep};
pub use requests::{ExportKind, Exported, FlushReason, RepairStep, Request, Task, Tick};

/// Keys of a memtable that is no longer needed, dropped in one step.
const DROPPED_KEYS: usize = 64;

/// SSTables that are looked at with each step of an eviction, to drop their indexes.
const EVICTED_TABLES: usize = 8;

/// The data of one span of keys: its memtable, its SSTables and their history.
///
/// No call waits for the disk. A read that lacks rows returns them as [`Wanted`](crate::Wanted):
/// pass them to [`Engine::fetch`], and retry. For durability, see [`Engine::begin_flush`].
///
/// ```
/// use palisade_base::Work;
/// use palisade_clock::Timestamp;
/// use palisade_storage::{Engine, EngineConfig, StoredData, Ticket};
/// use palisade_wire::Span;
///
/// let (config, all_keys) = (EngineConfig::default(), Span { begin: "".into(), end: None });
/// let data = StoredData::empty(&config);
/// let mut engine = Engine::open(data, all_keys, config, Ticket::first(1, 0));
/// let ts = Timestamp::from_physical_us;
/// for (commit_ts, name) in [(ts(10), "Ann"), (ts(20), "Bob")] {
///     engine.begin(commit_ts);
///     engine.write(commit_ts, b"user/42", Some(name.into()));
///     engine.end_writes();
/// }
/// let found = engine.get(b"user/42", Some(ts(15)), &mut Work::new(100)).unwrap();
/// assert_eq!(found.value.unwrap(), "Ann");
/// ```
#[derive(Debug)]
pub struct Engine {
    store: Store,
    retention: Retention,
    compactor: Compactor,
    cloner: Cloner,
    fetcher: Fetcher,
    flusher: Flusher,
    replaced: Discarded,
    /// True if the last collection has left garbage that it could have dropped.
    has_due_garbage: bool,
    /// Number of the SSTable whose index is looked at next to free memory. `None` until all rows
    /// were looked at.
    evicting_table: Option<usize>,
}

/// Memtables that are no longer needed. Dropping a large one at once would take long.
#[derive(Debug, Default)]
pub struct Discarded(Vec<Memtable>);

impl Discarded {
    /// Drops a few keys. Returns false if nothing was left to do.
    pub fn drop_some(&mut self, work: &mut Work) -> bool {
        let Some(memtable) = self.0.last_mut() else { return false };
        work.keys(DROPPED_KEYS, 0);
        if !memtable.drop_keys(DROPPED_KEYS) {
            self.0.pop();
        }
        true
    }
}

/// Returns how many slots of a disk hold no present rows or chunks of its engines: those of
/// histories, and obsolete ones.
pub fn retained_slots<'a>(engines: impl Iterator<Item = &'a Engine>, disk: &Disk) -> u64 {
    let row_slots: BTreeSet<_> = engines.flat_map(|it| it.slots(SlotKind::Rows)).collect();
    u64::from(disk.used()).saturating_sub(row_slots.len() as u64)
}

impl Engine {
    fn flushing(&mut self) -> (&mut Flusher, Parts<'_>) {
        let Self { store, retention, compactor, cloner, fetcher, flusher, .. } = self;
        (flusher, Parts { store, retention, compactor, cloner, fetcher })
    }

    /// Changes to other data, and returns the memtable before.
    fn install(&mut self, data: StoredData) -> Memtable {
        assert!(!self.flusher.is_in_progress(), "the data of a flush is replaced");
        let StoredData { memtable, manifest, history, staged } = data;
        let replaced = self.store.replace(memtable, manifest, staged);
        self.retention.replace_history(&mut self.store, history);
        self.flusher.forget_counted_rows();
        self.compactor.reset();
        self.cloner.catch_up.fail(CloneError::Replaced);
        self.discard_cloning();
        replaced
    }

    fn discard_cloning(&mut self) {
        self.replaced.0.extend(self.cloner.cancel_cloning());
    }

    #[inline]
    fn record_key(&mut self, ts: Timestamp, key: &[u8], value: Option<&[u8]>) {
        self.record(WriteRef { ts, is_span: false, key, value });
        if ts == self.store.last_ts()
            || !self.store.config.planted.is(StorageFault::WatchNoLateWrites)
        {
            self.store.watched.key_was_written(ts, key);
        }
    }

    #[inline]
    fn record(&mut self, write: WriteRef<'_>) {
        self.compactor.full.wrote(write.key.len().max(1) + write.value.map_or(0, <[u8]>::len));
        self.retention.record_write(&self.store, write);
    }

    /// Returns true if time alone gives the engine work.
    fn wants_ticks(&self) -> bool {
        self.store.memtable.has_garbage()
            || self.store.readable.has_later()
            || self.retention.history.is_volatile()
            || self.retention.is_hold_changing()
            || !self.retention.history.pinned_tables().is_empty()
            || self.compactor.merge_waits()
            || self.cloner.catch_up.awaits_cut()
            || self.compactor.has_space_work(&self.store, &self.retention)
            || !self.store.watched.is_empty()
    }

    /// Returns true if each tick advances some work.
    fn uses_each_tick(&self) -> bool {
        self.has_due_garbage
            || self.retention.history.is_spilling()
            || self.compactor.is_relocating()
            || self.compactor.is_compaction_requested()
    }

    /// Drops indexes from memory that were not used lately. Looks at a few SSTables from the one
    /// with number `hand` on. Returns the number after them, or `None` at the end.
    fn evict_indexes(&self, hand: usize) -> Option<usize> {
        let of_history =
            self.retention.history.tables().iter().chain(self.retention.history.pinned_tables());
        let of_history = of_history.skip(hand.saturating_sub(self.store.manifest.len()));
        let next = self.store.manifest.tables_after(hand).chain(of_history);
        let seen = next.take(EVICTED_TABLES).inspect(|table| table.index.evict()).count();
        (seen == EVICTED_TABLES).then_some(hand + seen)
    }

    fn retire(&self, slot: u32, disk: &mut Disk) {
        let mut tables =
            self.retention.all_tables(&self.store).chain(self.store.readable.current().tables());
        if let Some(table) = tables.find(|table| table.slot.includes(slot)) {
            disk.retire(&table.slot);
        }
    }
}

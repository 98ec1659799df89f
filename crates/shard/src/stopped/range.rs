//! The state of one range after all entries of a stopped replica.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::{RangeDescriptor, RangeMap};
use palisade_replication::{Entry, EntryKind, Planted, RecoveredGroup};
use palisade_storage::TableRow;
use palisade_wire::{RangeId, Span};
use thiserror::Error;

use super::log::Cut;
use crate::{
    ShardError, UnreadableEntry,
    key_spans::KeySpans,
    replica::Applied,
    state_machine::{ControlState, NotApplied, StateMachine},
    stored_tables,
    tables::{
        Damaged, Load, Loaded, RangeTables, ReadTable, SalvagedSpan, SalvagedSpans, Step,
        TableSlots, Wanted,
    },
    work::Work,
};

/// A range of a stopped database. Rows in tables are read when they are needed.
pub struct StoppedRange {
    pub(super) descriptor: RangeDescriptor,
    pub(super) applied: Applied,
    tables: Arc<RangeTables>,
    read: ReadTable,
    /// True if the log may have had later entries.
    pub(super) is_cut: bool,
    /// The losses that follow from the log.
    pub(super) losses: Vec<Loss>,
}

/// Data that can't be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The keys.
    pub span: Span,
    /// What they have lost.
    pub kind: LossKind,
    /// The damage.
    pub cause: String,
}

/// What the keys of a span have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossKind {
    /// Rows may be missing. This loss leaves no earlier version in their place.
    Rows,
    /// Commits after this timestamp may be missing, so rows may be stale.
    CommitsAfter(Timestamp),
    /// Any row may be missing, or be that of another database.
    Foreign,
}

/// Why this build can't read a range. Not retryable: use the program that wrote it.
#[derive(Debug, Error)]
pub enum StoppedError {
    /// The checkpoint can't be decoded.
    #[error(transparent)]
    Checkpoint(#[from] ShardError),
    /// An entry can't be decoded.
    #[error("{0}: use the program that wrote it")]
    Entry(#[from] UnreadableEntry),
}

impl StoppedRange {
    /// Applies all entries of a replica. `first` is the first range map, and `cut` says why the
    /// log may lack later entries.
    ///
    /// # Errors
    ///
    /// [`StoppedError`] if the checkpoint or an entry can't be decoded.
    pub fn new(
        (descriptor, first): (&RangeDescriptor, &RangeMap),
        mut group: RecoveredGroup,
        cut: Option<Cut>,
        read: ReadTable,
    ) -> Result<Self, StoppedError> {
        let (range, mut tables) = (descriptor.range, RangeTables::default());
        let applied = match &mut group.snapshot {
            Some(snapshot) => {
                let slots = &mut TableSlots::default();
                let (built, stored) = stored_tables::restore(range, snapshot, slots)?;
                tables = stored.state;
                Applied::from_snapshot(built, snapshot.index)
            }
            None if range == RangeId::CONTROL => {
                Applied::new(StateMachine::Control(ControlState::new(first.clone())))
            }
            None => Applied::new(StateMachine::keys()),
        };
        let (descriptor, tables, is_cut) = (descriptor.clone(), tables.into(), cut.is_some());
        let mut this = Self { descriptor, applied, tables, read, is_cut, losses: Vec::new() };
        group.entries.iter().try_for_each(|entry| this.apply(entry))?;
        if let Some(Cut { cause, is_foreign }) = cut.filter(|_| range != RangeId::CONTROL) {
            let kind = match this.last_ts() {
                _ if is_foreign => LossKind::Foreign,
                Timestamp::ZERO => LossKind::Rows,
                last_ts => LossKind::CommitsAfter(last_ts),
            };
            let RangeDescriptor { start, end, .. } = this.descriptor.clone();
            let span = Span { begin: start.into(), end: end.map(Bytes::from) };
            this.losses.push(Loss { span, kind, cause });
        }
        Ok(this)
    }

    /// Returns the range as the map describes it.
    pub fn descriptor(&self) -> &RangeDescriptor {
        &self.descriptor
    }

    /// Returns the range map, if this is range 0.
    pub fn map(&self) -> Option<&RangeMap> {
        let StateMachine::Control(state) = &self.applied.state else { return None };
        Some(&state.map)
    }

    /// Returns the timestamp of the last commit.
    pub fn last_ts(&self) -> Timestamp {
        self.applied.state.last_ts()
    }

    /// Returns true if a restore has begun and not ended.
    pub fn is_restoring(&self) -> bool {
        self.applied.state.restored_ts().is_none()
    }

    /// Returns about how many bytes all rows take, and those that are in no table.
    pub fn sizes(&self) -> (u64, u64) {
        let (all, changed) = (self.applied.state.rows_bytes(), self.applied.state.changed_bytes());
        (all, if self.tables.is_empty() { all } else { changed })
    }

    /// Returns the rows in the order of their keys, and all losses. Reads all tables.
    pub fn rows(&self) -> impl Iterator<Item = Result<TableRow, Loss>> {
        let in_doubt = self.applied.doubts.spans().map(|(span, ts)| {
            let cause = "a commit that writes them depends on a lost row".to_owned();
            Loss { span, kind: LossKind::CommitsAfter(ts), cause }
        });
        let spans = SalvagedSpans::new(&self.tables, &self.read);
        let losses = self.losses.iter().cloned().chain(in_doubt).map(Err);
        losses.chain(spans.flat_map(|span| self.with_changes(span)))
    }

    /// Merges rows of the tables with the later changes.
    fn with_changes(&self, salvaged: SalvagedSpan) -> Vec<Result<TableRow, Loss>> {
        let StateMachine::Keys { store, .. } = &self.applied.state else { return Vec::new() };
        let (SalvagedSpan { span, rows, damage }, mut found) = (salvaged, Vec::new());
        if let Some(Damaged { slot, what }) = damage {
            let mut lost = KeySpans::default();
            lost.add(span.clone());
            for (begin, end) in store.changed_spans().iter().cloned() {
                lost.remove(&Span { begin, end });
            }
            let cause = format!("the table in slot {slot} is damaged: {what}");
            let loss = |span| Err(Loss { span, kind: LossKind::Rows, cause: cause.clone() });
            found.extend(lost.iter().map(loss));
        }
        let take = |key: &[u8], ts, value: &Bytes| {
            found.push(Ok((Bytes::copy_from_slice(key), ts, value.clone())));
            true
        };
        let bounds = (&span.begin[..], span.end.as_deref());
        let page = store.page_with(bounds, &rows, store.last_ts(), false, usize::MAX, take);
        page.expect("the latest versions are kept");
        found
    }

    /// Applies a command that the log lacks.
    pub(super) fn apply_payload(&mut self, payload: Bytes) {
        let (index, kind) = (self.applied.index + 1, EntryKind::Command);
        self.apply(&Entry { index, term: 0, kind, payload }).expect("this build has encoded it");
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), UnreadableEntry> {
        for key in self.applied.state.missing(&entry.payload) {
            match (self.load(&key), self.applied.state.store_mut()) {
                (Ok(row), Some(store)) => store.load_key(&key, row),
                _ => self.applied.doubts.lacks_rows = true,
            }
        }
        let (range, work) = (self.descriptor.range, &mut Work::new(u32::MAX));
        match self.applied.apply(range, entry, Timestamp::ZERO, Planted::default(), work) {
            Ok(_) | Err(NotApplied::Contradiction(_)) => Ok(()),
            Err(NotApplied::Unreadable(cause)) => {
                Err(UnreadableEntry { range, index: entry.index, cause })
            }
        }
    }

    fn load(&self, key: &Bytes) -> Result<Option<(Timestamp, Bytes)>, Damaged> {
        let mut load = Load::new(self.tables.clone(), Wanted::Key(key.clone()), Planted::default());
        loop {
            match load.advance()? {
                Step::Read(parts) => {
                    for part in parts {
                        let bytes = part.offset..part.offset + part.bytes;
                        load.read(part.table, (self.read)(part.slot, bytes))?;
                    }
                }
                Step::Done(Loaded::Key { row, .. }) => return Ok(row),
                Step::Done(Loaded::Span { .. }) => unreachable!("a key is wanted"),
            }
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "keys from \"{}\" ", self.span.begin.escape_ascii())?;
        match &self.span.end {
            Some(end) => write!(f, "below \"{}\": ", end.escape_ascii())?,
            None => f.write_str("on: ")?,
        }
        match self.kind {
            LossKind::Rows => f.write_str("rows are lost")?,
            LossKind::Foreign => {
                f.write_str("rows may be lost, or be those of another database")?;
            }
            LossKind::CommitsAfter(ts) => write!(
                f,
                "commits after {ts} (microseconds of Unix time) may be lost, so rows may be stale"
            )?,
        }
        write!(f, " ({})", self.cause)
    }
}

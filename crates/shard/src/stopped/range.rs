//! The state of one range after all entries of a stopped replica.

use std::fmt;

use bytes::Bytes;
use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_map::{RangeDescriptor, RangeMap};
use palisade_replication::{Entry, EntryKind, RecoveredGroup};
use palisade_storage::{Damaged, Disk, EngineConfig, ReadTable, SalvagedSpan, TableRow};
use palisade_wire::{RangeId, Span};
use thiserror::Error;

use super::log::Cut;
use crate::{
    ShardError, UnreadableEntry,
    snapshot::restore,
    state::{Applied, Built, KeySpans, NotApplied, RangeState, Scratch},
};

/// A range of a stopped database. Rows in tables are read when they are needed.
pub struct StoppedRange {
    pub(super) descriptor: RangeDescriptor,
    pub(super) applied: Applied,
    read: ReadTable,
    /// True if the first map lacks the range.
    pub(super) is_child: bool,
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
        let (range, config) = (descriptor.range, EngineConfig::default());
        let built = match &mut group.snapshot {
            Some(snapshot) => restore(range, snapshot, &mut Disk::default())?,
            None => Built::initial(range, first, &config),
        };
        let applied = Applied::open(built, descriptor, config, 0);
        let (descriptor, is_cut) = (descriptor.clone(), cut.is_some());
        let is_child = first.get(range).is_none();
        let mut this = Self { descriptor, is_child, applied, read, is_cut, losses: Vec::new() };
        group.entries.iter().try_for_each(|entry| this.apply(entry))?;
        if let Some(Cut { cause, is_foreign }) = cut.filter(|_| range != RangeId::CONTROL) {
            let kind = match this.last_ts() {
                _ if is_foreign => LossKind::Foreign,
                Timestamp::ZERO => LossKind::Rows,
                last_ts => LossKind::CommitsAfter(last_ts),
            };
            this.losses.push(Loss { span: this.descriptor.bounds(), kind, cause });
        }
        Ok(this)
    }

    /// Returns the range as the map describes it.
    pub fn descriptor(&self) -> &RangeDescriptor {
        &self.descriptor
    }

    /// Returns the range map, if this is range 0.
    pub fn map(&self) -> Option<&RangeMap> {
        Some(&self.applied.state.control()?.map)
    }

    /// Replaces the range map, if this is range 0.
    pub fn set_map(&mut self, map: RangeMap) {
        if let RangeState::Control(control) = &mut self.applied.state {
            control.map = map;
        }
    }

    /// Returns the timestamp of the last commit.
    pub fn last_ts(&self) -> Timestamp {
        self.applied.engine.last_ts()
    }

    /// Returns true if a restore has begun and not ended.
    pub fn is_restoring(&self) -> bool {
        self.applied.state.restored_ts().is_none()
    }

    /// Returns about how many bytes all rows take, and those that are in no table.
    pub fn sizes(&self) -> (u64, u64) {
        (self.applied.engine.sizes().rows_bytes, self.applied.engine.sizes().unflushed_bytes)
    }

    /// Returns the rows in the order of their keys, and all losses. Reads all tables.
    pub fn rows(&self) -> impl Iterator<Item = Result<TableRow, Loss>> {
        let poisoned = self.applied.poisoned.spans().map(|(span, ts)| {
            let cause = "a commit that writes them depends on a lost row".to_owned();
            Loss { span, kind: LossKind::CommitsAfter(ts), cause }
        });
        let spans = self.applied.engine.salvage(&self.read);
        let losses = self.losses.iter().cloned().chain(poisoned).map(Err);
        losses.chain(spans.flat_map(|span| self.with_losses(span)))
    }

    /// Returns the losses of a span, and then its rows.
    fn with_losses(&self, salvaged: SalvagedSpan) -> Vec<Result<TableRow, Loss>> {
        let (SalvagedSpan { span, rows, damage, deleted }, mut found) = (salvaged, Vec::new());
        if let Some(Damaged { slot, what }) = damage {
            let mut lost = KeySpans::default();
            // After a split, the table may have rows of the other half.
            let own = span.within(&self.descriptor.start, self.descriptor.end.as_deref());
            own.into_iter().for_each(|span| lost.add(span));
            for (begin, end) in deleted {
                lost.remove(&Span { begin, end });
            }
            let cause = format!("the table in slot {slot} is damaged: {what}");
            let loss = |span| Err(Loss { span, kind: LossKind::Rows, cause: cause.clone() });
            found.extend(lost.iter().map(loss));
        }
        found.extend(rows.into_iter().map(Ok));
        found
    }

    /// Applies a command that the log lacks.
    pub(super) fn apply_payload(&mut self, payload: Bytes) {
        let (index, kind) = (self.applied.index + 1, EntryKind::Command);
        self.apply(&Entry { index, term: 0, kind, payload }).expect("this build has encoded it");
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), UnreadableEntry> {
        for wanted in self.applied.missing(&entry.payload) {
            match self.applied.engine.fetch_now(wanted, &self.read) {
                Ok(rows) => self.applied.engine.keep(&rows),
                Err(_) => self.applied.poisoned.lacks_rows = true,
            }
        }
        let (range, work) = (self.descriptor.range, &mut Work::new(u32::MAX));
        let scratch = &mut Scratch::default();
        match self.applied.apply(entry, Timestamp::ZERO, Planted::default(), work, scratch) {
            Ok(()) | Err(NotApplied::Contradiction(_)) => Ok(()),
            Err(NotApplied::Unreadable(cause)) => {
                Err(UnreadableEntry { range, index: entry.index, cause })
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

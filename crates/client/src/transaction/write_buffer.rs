//! The writes of a transaction until its commit, with an undo log for savepoints.
//!
//! Invariants:
//! - Deleted spans take effect before the rows: deleting a span removes the buffered rows in it.
//! - Deleted spans are not empty, and no two of them overlap or touch.
//! - No computed row lies in a deleted span, because its result is known there.
//! - `size` is the sum over all rows and spans.
//! - The undo log is empty while there is no savepoint.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    mem,
    ops::{Add, Bound, Sub},
};

use bytes::Bytes;
use palisade_router::ScanSpan;
use palisade_wire::{
    Arithmetic, Commit, Increment, MAX_COMMIT_PARTS, NewValue, Rejection, Span, Write,
    check_transaction_size,
};

use crate::ClientError;

/// The error of an integer that can't be computed. A transaction does not number its writes.
pub(super) const NOT_INTEGER: ClientError = ClientError::NotInteger { write: 0 };

/// The buffered write of one key.
#[derive(Clone, Debug)]
pub(crate) enum Buffered {
    /// The value, or `None` for a delete.
    Known(Option<Bytes>),
    /// Changes of the stored integer, in their order. There is at least one.
    Computed(Vec<Arithmetic>),
    /// A change of the stored row of SQL.
    Incremented(Increment),
    /// A change of a known value has failed. The commit fails unless this write is replaced.
    NotInteger,
}

impl Buffered {
    /// Returns the value that the write leaves in a key with this stored value.
    pub(crate) fn applied_to(&self, stored: Option<Bytes>) -> Result<Option<Bytes>, ClientError> {
        match self {
            Self::Known(value) => Ok(value.clone()),
            Self::Computed(changes) => changes.iter().try_fold(stored, |value, change| {
                change.new_value(value.as_deref()).map(Some).ok_or(NOT_INTEGER)
            }),
            Self::Incremented(increment) => {
                stored.and_then(|row| increment.applied_to(&row)).map(Some).ok_or(NOT_INTEGER)
            }
            Self::NotInteger => Err(NOT_INTEGER),
        }
    }
}

/// The size of buffered writes, as their commit counts it.
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    writes: usize,
    spans: usize,
    bytes: usize,
}

impl Size {
    fn of_writes(writes: usize, bytes_each: usize) -> Self {
        Self { writes, spans: 0, bytes: writes * bytes_each }
    }

    fn of_row(key: &[u8], row: Option<&Buffered>) -> Self {
        match row {
            None => Self::default(),
            Some(Buffered::Known(Some(value))) => Self::of_writes(1, key.len() + value.len()),
            Some(Buffered::Known(None) | Buffered::NotInteger) => Self::of_writes(1, key.len()),
            Some(Buffered::Computed(changes)) => Self::of_writes(changes.len(), key.len()),
            Some(Buffered::Incremented(it)) => Self::of_writes(1, key.len() + it.as_bytes().len()),
        }
    }

    fn of_span(span: &Span) -> Self {
        Self { writes: 0, spans: 1, bytes: span.bytes() }
    }

    /// Checks the limits of a transaction. Each write passes the size that it would leave.
    fn check(self) -> Result<(), Rejection> {
        let parts = self.writes + self.spans;
        if self.spans > MAX_COMMIT_PARTS {
            return Err(Rejection::commit_size(parts, self.bytes));
        }
        check_transaction_size(parts, self.bytes)
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, Self { writes, spans, bytes }: Self) -> Self {
        Self { writes: self.writes + writes, spans: self.spans + spans, bytes: self.bytes + bytes }
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, Self { writes, spans, bytes }: Self) -> Self {
        Self { writes: self.writes - writes, spans: self.spans - spans, bytes: self.bytes - bytes }
    }
}

/// Reverts one change of the buffer.
#[derive(Clone, Debug)]
enum Undo {
    Row { key: Bytes, replaced: Option<Buffered> },
    LastChange { key: Bytes, replaced: Option<Arithmetic> },
    Span { at: usize, replaced: Vec<Span> },
}

/// The state of the buffer at a savepoint.
#[derive(Clone, Copy, Debug)]
struct Mark {
    number: u64,
    undo_len: usize,
    size: Size,
}

/// The writes of a transaction. A write that is refused changes nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteBuffer {
    rows: BTreeMap<Bytes, Buffered>,
    /// In ascending order.
    deleted_spans: Vec<Span>,
    size: Size,
    undo: Vec<Undo>,
    /// The valid savepoints, by ascending number.
    marks: Vec<Mark>,
    last_number: u64,
}

impl WriteBuffer {
    /// Returns the write of a key, which may be the delete of a span.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Buffered> {
        static DELETED: Buffered = Buffered::Known(None);
        self.rows.get(key).or_else(|| self.span_from(key)?.holds(key).then_some(&DELETED))
    }

    /// Returns true if a read of the key needs its stored value.
    pub(super) fn needs_stored(&self, key: &[u8]) -> bool {
        matches!(self.get(key), None | Some(Buffered::Computed(_) | Buffered::Incremented(_)))
    }

    /// Returns true if the write of a key is an increment.
    pub(super) fn has_increment(&self, key: &[u8]) -> bool {
        matches!(self.rows.get(key), Some(Buffered::Incremented(_)))
    }

    /// Returns the value that the transaction sees. If `stored` is needed, it must be locked: the
    /// result then replaces a computed integer. An increment stays.
    pub(super) fn resolve(
        &mut self,
        key: &Bytes,
        stored: Option<Bytes>,
    ) -> Result<Option<Bytes>, ClientError> {
        let Some(row) = self.get(key) else { return Ok(stored) };
        let value = row.applied_to(stored)?;
        if matches!(row, Buffered::Computed(_)) {
            self.set(key.clone(), value.clone()).map_err(ClientError::rejected)?;
        }
        Ok(value)
    }

    /// Returns the keys whose writes depend on their stored values.
    pub(super) fn computed_keys(&self) -> Vec<Bytes> {
        let computed = self.rows.iter().filter(|(_, row)| matches!(row, Buffered::Computed(_)));
        computed.map(|(key, _)| key.clone()).collect()
    }

    /// Returns the rows of a span, in the direction of its scan.
    pub(crate) fn rows_in(&self, span: &ScanSpan) -> impl Iterator<Item = (&Bytes, &Buffered)> {
        let end = span.end.as_ref().map(|end| end.max(&span.begin));
        let bounds = (Bound::Included(&span.begin), end.map_or(Bound::Unbounded, Bound::Excluded));
        let mut rows = self.rows.range::<Bytes, _>(bounds);
        std::iter::from_fn(move || if span.backward { rows.next_back() } else { rows.next() })
    }

    /// Returns whether a scan begins in a deleted span, and the bound within the scan at which that
    /// changes.
    pub(crate) fn first_stretch(&self, scan: &ScanSpan) -> (bool, Option<Bytes>) {
        let is_before_end = |key: &Bytes| scan.end.as_ref().is_none_or(|end| key < end);
        let (is_deleted, bound) = if scan.backward {
            let before = self.deleted_spans.partition_point(|span| is_before_end(&span.begin));
            match self.deleted_spans[..before].last() {
                Some(Span { end: Some(end), .. }) if is_before_end(end) => (false, Some(end)),
                Some(span) => (true, Some(&span.begin)),
                None => (false, None),
            }
        } else {
            match self.span_from(&scan.begin) {
                Some(span) if span.begin > scan.begin => (false, Some(&span.begin)),
                Some(span) => (true, span.end.as_ref()),
                None => (false, None),
            }
        };
        (is_deleted, bound.filter(|bound| **bound > scan.begin && is_before_end(bound)).cloned())
    }

    /// Returns the first deleted span that ends after a key.
    fn span_from(&self, key: &[u8]) -> Option<&Span> {
        let has_ended = |span: &Span| span.end.as_deref().is_some_and(|end| end <= key);
        self.deleted_spans.get(self.deleted_spans.partition_point(has_ended))
    }

    /// Writes a value, or deletes the key.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Rejection> {
        self.replace(key, Buffered::Known(value))
    }

    /// Adds to the columns of a row that has no write yet.
    pub(super) fn increment(&mut self, key: Bytes, increment: Increment) -> Result<(), Rejection> {
        assert!(self.get(&key).is_none(), "the increment would replace a write");
        self.replace(key, Buffered::Incremented(increment))
    }

    fn replace(&mut self, key: Bytes, row: Buffered) -> Result<(), Rejection> {
        // The first clone of a key allocates.
        let logged_key = (!self.marks.is_empty()).then(|| key.clone());
        let entry = self.rows.entry(key);
        let known = if let Entry::Occupied(known) = &entry { Some(known.get()) } else { None };
        let size =
            self.size + Size::of_row(entry.key(), Some(&row)) - Size::of_row(entry.key(), known);
        size.check()?;
        self.size = size;
        let replaced = match entry {
            Entry::Occupied(mut known) => Some(known.insert(row)),
            Entry::Vacant(place) => {
                place.insert(row);
                None
            }
        };
        self.undo.extend(logged_key.map(|key| Undo::Row { key, replaced }));
        Ok(())
    }

    /// Changes the integer of a key. Consecutive changes of one kind become one write.
    pub(super) fn compute(&mut self, key: Bytes, change: Arithmetic) -> Result<(), Rejection> {
        let both = match self.get(&key) {
            None => return self.replace(key, Buffered::Computed(vec![change])),
            Some(Buffered::Known(before)) => {
                let value = change.new_value(before.as_deref()).map(Some);
                return self.replace(key, value.map_or(Buffered::NotInteger, Buffered::Known));
            }
            Some(Buffered::NotInteger) => return Ok(()),
            Some(Buffered::Incremented(_)) => return self.replace(key, Buffered::NotInteger),
            Some(Buffered::Computed(changes)) => {
                changes.last().and_then(|it| combined(*it, change))
            }
        };
        if both.is_none() {
            self.resize(self.size + Size::of_writes(1, key.len()))?;
        }
        let changes = self.changes_mut(&key);
        let replaced = both.and_then(|_| changes.pop());
        changes.push(both.unwrap_or(change));
        self.log(Undo::LastChange { key, replaced });
        Ok(())
    }

    fn changes_mut(&mut self, key: &[u8]) -> &mut Vec<Arithmetic> {
        match self.rows.get_mut(key) {
            Some(Buffered::Computed(changes)) => changes,
            other => unreachable!("the row must be computed, but is {other:?}"),
        }
    }

    /// Deletes the stored and the buffered rows of a span.
    pub(super) fn delete_span(&mut self, span: Span) -> Result<(), Rejection> {
        let mut span = span.without_zero_bounds();
        if span.is_empty() {
            return Ok(());
        }
        let (mut size, mut keys) = (self.size, Vec::new());
        for (key, row) in self.rows.range::<[u8], _>(span.bounds()) {
            size = size - Size::of_row(key, Some(row));
            keys.push(key.clone());
        }
        let at = self.deleted_spans.partition_point(|other| ends_before(other, &span));
        let after = self.deleted_spans.partition_point(|other| !ends_before(&span, other));
        for touched in &self.deleted_spans[at..after] {
            size = size - Size::of_span(touched);
            span.begin = span.begin.min(touched.begin.clone());
            span.end = span.end.zip(touched.end.clone()).map(|(one, other)| one.max(other));
        }
        self.resize(size + Size::of_span(&span))?;
        for key in keys {
            let replaced = self.rows.remove(&key);
            self.log(Undo::Row { key, replaced });
        }
        let replaced = self.deleted_spans.splice(at..after, [span]).collect();
        self.log(Undo::Span { at, replaced });
        Ok(())
    }

    fn resize(&mut self, size: Size) -> Result<(), Rejection> {
        size.check()?;
        self.size = size;
        Ok(())
    }

    fn log(&mut self, undo: Undo) {
        if !self.marks.is_empty() {
            self.undo.push(undo);
        }
    }

    /// Sets a savepoint, and returns its number.
    pub(super) fn savepoint(&mut self) -> u64 {
        self.last_number += 1;
        let number = self.last_number;
        self.marks.push(Mark { number, undo_len: self.undo.len(), size: self.size });
        number
    }

    /// Returns the number of savepoints before this one, or `None` if it has ended.
    pub(super) fn depth_of(&self, number: u64) -> Option<usize> {
        self.marks.binary_search_by_key(&number, |mark| mark.number).ok()
    }

    /// Reverts the writes since a savepoint, and ends the later savepoints.
    pub(super) fn roll_back_to(&mut self, depth: usize) {
        let Mark { undo_len, size, .. } = self.marks[depth];
        self.marks.truncate(depth + 1);
        self.size = size;
        let mut log = mem::take(&mut self.undo);
        for undo in log.drain(undo_len..).rev() {
            match undo {
                Undo::Row { key, replaced: Some(row) } => drop(self.rows.insert(key, row)),
                Undo::Row { key, replaced: None } => drop(self.rows.remove(&key)),
                Undo::LastChange { key, replaced } => {
                    let changes = self.changes_mut(&key);
                    changes.pop();
                    changes.extend(replaced);
                }
                Undo::Span { at, replaced } => drop(self.deleted_spans.splice(at..=at, replaced)),
            }
        }
        self.undo = log;
    }

    /// Ends a savepoint and the later ones, and keeps their writes.
    pub(super) fn release(&mut self, depth: usize) {
        self.marks.truncate(depth);
        if self.marks.is_empty() {
            self.undo.clear();
        }
    }

    /// Like [`WriteBuffer::into_commit`], for a transaction that may commit again.
    pub(super) fn to_commit(&self) -> Result<Commit, ClientError> {
        let rows = self.rows.iter().map(|(key, row)| (key.clone(), row.clone()));
        commit_of(self.deleted_spans.iter().cloned(), rows, self.size)
    }

    /// Returns the commit, with its writes sorted by key. Only computed writes repeat a key.
    pub(super) fn into_commit(self) -> Result<Commit, ClientError> {
        commit_of(self.deleted_spans.into_iter(), self.rows.into_iter(), self.size)
    }
}

#[inline]
fn commit_of(
    deleted_spans: impl Iterator<Item = Span>,
    rows: impl Iterator<Item = (Bytes, Buffered)>,
    size: Size,
) -> Result<Commit, ClientError> {
    let mut commit = Commit::new();
    deleted_spans.for_each(|span| commit.add_deleted_span(span));
    commit.writes.reserve_exact(size.writes);
    for (key, row) in rows {
        match row {
            Buffered::Known(value) => {
                let value = value.map_or(NewValue::Deleted, NewValue::Bytes);
                commit.writes.push(Write { key, value });
            }
            Buffered::Computed(changes) => {
                let values = changes.into_iter().map(NewValue::Computed);
                commit.writes.extend(values.map(|value| Write { key: key.clone(), value }));
            }
            Buffered::Incremented(increment) => {
                commit.writes.push(Write { key, value: NewValue::Incremented(increment) });
            }
            Buffered::NotInteger => return Err(NOT_INTEGER),
        }
    }
    debug_assert_eq!(commit.parts(), size.writes + size.spans);
    debug_assert_eq!(commit.bytes(), size.bytes);
    Ok(commit)
}

/// Returns one change with the effect of two, if there is one.
fn combined(first: Arithmetic, second: Arithmetic) -> Option<Arithmetic> {
    use Arithmetic::{Add, Max, Min};
    match (first, second) {
        (Add(first), Add(second)) => first.checked_add(second).map(Add),
        (Min(first), Min(second)) => Some(Min(first.min(second))),
        (Max(first), Max(second)) => Some(Max(first.max(second))),
        _ => None,
    }
}

/// Returns true if `first` lies before `second`, and does not touch it.
fn ends_before(first: &Span, second: &Span) -> bool {
    first.end.as_ref().is_some_and(|end| *end < second.begin)
}

//! The commit of a transaction in one range: writes of several keys, and the conditions under which
//! they take effect.

pub(crate) mod encoding;

use std::{hint::cold_path, ops::Deref};

use bytes::Bytes;
use palisade_clock::Timestamp;
use smallvec::SmallVec;

use crate::{
    Arithmetic, BytesLike, Deadline, DeadlineChange, Increment, KeySpan, MAX_CHUNKS,
    MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES, MAX_PIECE_BYTES, MAX_VALUE_BYTES, Rejection,
    Span, TxnId, check_bounds, check_key, check_transaction_size, without_system_keys,
};

/// A commit and the fields that make its retries idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRequest {
    /// The idempotency key: the same on every try.
    pub txn: TxnId,
    /// The session waits for no response from this range below this sequence. The range may forget
    /// those outcomes.
    pub settled_below: u64,
    /// The commit takes effect at or before this timestamp, or never. Every try that may take
    /// effect carries the same one. The range remembers the outcome until then or until it is
    /// settled, so a retry gets the outcome or is rejected.
    pub expires_ts: Timestamp,
    /// The conditions and writes.
    pub commit: Commit,
}

/// Limit on the values that a full database takes in one commit, with their keys, in bytes.
const MAX_EXEMPT_BYTES: usize = 64 * 1024;

/// Writes that take effect together or not at all, and their conditions.
#[derive(Debug, PartialEq, Eq)]
pub struct Commit {
    /// The conditions. If one does not hold, no key is changed.
    pub conditions: Vec<Condition>,
    /// The spans whose keys are deleted, before the writes take effect. They are in order and not
    /// empty, and no two of them overlap or touch.
    deleted_spans: DeletedSpans,
    /// The writes. If several write the same key, the last one takes effect.
    pub writes: Writes,
    /// The number of [chunks](crate::StageRequest) that hold the writes instead. Only for a part of
    /// a two-phase commit, without conditions. From version 20 on.
    pub staged_chunks: u16,
    /// True if the answer is to have the computed integers. From version 20 on.
    pub wants_results: bool,
    /// True if its purpose is to remove data, so that a full database takes its few values: see
    /// [`Commit::needs_room`]. The chunks and the parts of a large commit have it if the whole
    /// commit needs no room. From version 21 on.
    pub makes_room: bool,
    /// True if its writer keeps the deadlines in the rows equal to their records of expiry. Only
    /// such a commit has writes with a [`Deadline`]. From version 21 on.
    pub knows_deadlines: bool,
    /// It takes effect below this timestamp, or is aborted. [`Timestamp::MAX`] unless it relies on
    /// read leases. Only a client's request encodes it, and only for the part of the range that
    /// decides. From version 21 on.
    pub deadline_ts: Timestamp,
}

const _: () = assert!(size_of::<Commit>() <= 128, "each move of more calls `memcpy`");

/// A list of spans in one word, because few commits have any. An empty list is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::box_collection, reason = "a boxed slice takes two words")]
struct DeletedSpans(Option<Box<Vec<Span>>>);

impl DeletedSpans {
    fn new(spans: Vec<Span>) -> Self {
        Self((!spans.is_empty()).then(|| Box::new(spans)))
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn take(&mut self) -> Vec<Span> {
        self.0.take().map_or_else(Vec::new, |spans| *spans)
    }
}

impl Deref for DeletedSpans {
    type Target = [Span];

    #[inline]
    fn deref(&self) -> &[Span] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

/// The writes of a commit. Most have one, which takes no allocation.
pub type Writes = SmallVec<Write, 1>;

/// A write of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The key, 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes.
    pub key: Bytes,
    /// What the key holds afterwards.
    pub value: NewValue,
}

impl Write {
    /// Returns true if it writes a value. Of the changes of deadlines only migrations count,
    /// because they may rewrite all rows.
    #[inline]
    fn has_value(&self) -> bool {
        match self.value {
            NewValue::Deleted => false,
            NewValue::Unchanged(change) => change.is_migration(),
            _ => true,
        }
    }

    /// Checks a transaction that consists of this write, as [`Commit::check_transaction`] does.
    ///
    /// # Errors
    ///
    /// [`Rejection::KeySize`] or [`Rejection::ValueSize`]. Not retryable.
    #[inline]
    pub fn check(&self) -> Result<(), Rejection> {
        self.check_with(MAX_VALUE_BYTES)
    }

    #[inline]
    fn check_with(&self, max_value_bytes: usize) -> Result<(), Rejection> {
        check_key(&self.key)?;
        self.value.bytes().map_or(Ok(()), |value| check_value(value, max_value_bytes))
    }

    /// Returns the size of its key and its value, in bytes.
    pub fn bytes(&self) -> usize {
        self.key.len()
            + match &self.value {
                NewValue::Bytes(value) => value.len(),
                NewValue::Incremented(increment) => increment.as_bytes().len(),
                other => other.bytes().map_or(0, Bytes::len),
            }
    }

    /// Returns true if the value depends on the one before.
    pub fn is_computed(&self) -> bool {
        matches!(self.value, NewValue::Computed(_) | NewValue::Incremented(_))
    }

    /// Returns true if it adds to the columns of a row.
    pub fn is_increment(&self) -> bool {
        matches!(self.value, NewValue::Incremented(_))
    }

    /// Returns true if it changes only the deadline of its row.
    pub fn keeps_value(&self) -> bool {
        matches!(self.value, NewValue::Unchanged(_))
    }

    /// Returns true if its effect depends on the stored row.
    pub fn reads_row(&self) -> bool {
        self.is_computed() || self.keeps_value()
    }
}

/// What a write leaves in its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewValue {
    /// These bytes, at most [`MAX_VALUE_BYTES`].
    Bytes(Bytes),
    /// Nothing: the key is deleted.
    Deleted,
    /// An integer that is computed from the one before. If that is not possible, the commit fails
    /// like one whose condition does not hold.
    Computed(Arithmetic),
    /// These bytes, until a deadline. Boxed, so that other writes stay small.
    Expiring(Box<(Bytes, Deadline)>),
    /// The value and the version that it has, with another deadline.
    Unchanged(DeadlineChange),
    /// The row of SQL that it has, with sums in some columns. Without such a row, the commit fails
    /// like one whose condition does not hold. From version 22 on.
    Incremented(Increment),
}

impl NewValue {
    /// Returns the bytes that it carries.
    #[inline]
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(value) => Some(value),
            Self::Expiring(expiring) => {
                cold_path();
                Some(&expiring.0)
            }
            Self::Deleted | Self::Computed(_) | Self::Unchanged(_) | Self::Incremented(_) => None,
        }
    }

    /// Like [`NewValue::bytes`].
    #[inline]
    pub fn bytes_mut(&mut self) -> Option<&mut Bytes> {
        match self {
            Self::Bytes(value) => Some(value),
            Self::Expiring(expiring) => Some(&mut expiring.0),
            Self::Deleted | Self::Computed(_) | Self::Unchanged(_) | Self::Incremented(_) => None,
        }
    }

    /// Returns the value that readers see, or `None` for a delete.
    ///
    /// # Panics
    ///
    /// If the value depends on the stored row.
    pub fn stored(self) -> Option<Bytes> {
        match self {
            Self::Bytes(value) => Some(value),
            Self::Expiring(expiring) => Some(expiring.0),
            Self::Deleted => None,
            Self::Computed(_) | Self::Unchanged(_) | Self::Incremented(_) => {
                panic!("{self:?} depends on the stored row")
            }
        }
    }

    /// Returns what readers see of a key that has had this value before. Returns `None` if that
    /// can't be computed.
    pub fn applied_to(&self, before: Option<Bytes>) -> Option<Option<Bytes>> {
        match self {
            Self::Computed(change) => change.new_value(before.as_deref()).map(Some),
            Self::Incremented(increment) => increment.applied_to(&before?).map(Some),
            Self::Unchanged(_) => Some(before),
            known => Some(known.clone().stored()),
        }
    }
}

/// A condition on one key, evaluated when the commit takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The key, 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes.
    pub key: Bytes,
    /// The expected state of the key.
    pub expected: Expected,
}

/// The expected state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The key has no value.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key has a value, and that value was written at this timestamp.
    Version(Timestamp),
    /// After the writes of the commit, the key holds no integer below this one. From version 20 on.
    StaysAtLeast(i64),
}

impl Expected {
    /// Returns true if a key with this version and value matches.
    pub fn matches(&self, version_ts: Option<Timestamp>, found: Option<&[u8]>) -> bool {
        match self {
            Self::Absent => found.is_none(),
            Self::Value(value) => found == Some(&value[..]),
            Self::Version(ts) => found.is_some() && version_ts == Some(*ts),
            Self::StaysAtLeast(least) => {
                let integer = found.and_then(|value| value.try_into().ok());
                integer.is_none_or(|integer| i64::from_be_bytes(integer) >= *least)
            }
        }
    }
}

impl Default for Commit {
    #[inline]
    fn default() -> Self {
        Self {
            conditions: Vec::new(),
            deleted_spans: DeletedSpans::default(),
            writes: Writes::new(),
            staged_chunks: 0,
            wants_results: false,
            makes_room: false,
            knows_deadlines: false,
            deadline_ts: Timestamp::MAX,
        }
    }
}

impl Clone for Commit {
    fn clone(&self) -> Self {
        // A `SmallVec` takes twice as long for its one write.
        if let Some(only) = self.only_write() {
            let (conditions, deleted_spans) = Default::default();
            let writes = Writes::from([only.clone()]);
            return Self { conditions, deleted_spans, writes, ..*self };
        }
        let writes = self.writes.clone();
        let (conditions, deleted_spans) = (self.conditions.clone(), self.deleted_spans.clone());
        Self { conditions, deleted_spans, writes, ..*self }
    }
}

impl Commit {
    /// Creates a commit without conditions or writes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Removes the conditions, the deleted spans and the writes. Keeps the memory for a few.
    #[inline]
    pub fn clear_parts(&mut self) {
        const KEPT_WRITES: usize = 4;
        if self.conditions.is_empty()
            && self.deleted_spans.is_empty()
            && self.writes.capacity() <= KEPT_WRITES
        {
            self.writes.clear();
        } else {
            (self.conditions, self.deleted_spans, self.writes) = Default::default();
        }
    }

    /// Adds a write of a key.
    #[must_use]
    pub fn put(mut self, key: impl BytesLike, value: impl BytesLike) -> Self {
        let value = NewValue::Bytes(value.into_bytes_like());
        self.writes.push(Write { key: key.into_bytes_like(), value });
        self
    }

    /// Adds a delete of a key.
    #[must_use]
    pub fn delete(mut self, key: impl BytesLike) -> Self {
        self.writes.push(Write { key: key.into_bytes_like(), value: NewValue::Deleted });
        self
    }

    /// Adds a delete of all keys of a span, however many there are. It takes effect before the
    /// writes. A span that can hold no key adds nothing.
    #[must_use]
    pub fn delete_span(mut self, span: impl KeySpan) -> Self {
        let (begin, end) = span.into_bounds();
        self.add_deleted_span(Span { begin, end }.without_zero_bounds());
        self
    }

    /// Adds a span like [`Commit::delete_span`].
    pub fn add_deleted_span(&mut self, mut span: Span) {
        if span.is_empty() {
            return;
        }
        let mut spans = self.deleted_spans.take();
        spans.retain(|other| {
            let is_apart = !other.touches(&span);
            if !is_apart {
                span.begin = span.begin.clone().min(other.begin.clone());
                span.end =
                    span.end.take().zip(other.end.clone()).map(|(one, other)| one.max(other));
            }
            is_apart
        });
        spans.insert(spans.partition_point(|other| other.begin < span.begin), span);
        self.deleted_spans = DeletedSpans::new(spans);
    }

    /// Takes the system keys out of the deleted spans, as [`without_system_keys`] does.
    pub fn spare_system_keys(&mut self) {
        if !self.deleted_spans.is_empty() {
            let spans = self.deleted_spans.take().into_iter().flat_map(without_system_keys);
            self.deleted_spans = DeletedSpans::new(spans.collect());
        }
    }

    /// Returns the spans whose keys are deleted, in order. No two of them overlap or touch.
    pub fn deleted_spans(&self) -> &[Span] {
        &self.deleted_spans
    }

    /// Adds a change of an integer, computed when the commit takes effect.
    #[must_use]
    pub fn compute(mut self, key: impl BytesLike, change: Arithmetic) -> Self {
        self.writes.push(Write { key: key.into_bytes_like(), value: NewValue::Computed(change) });
        self
    }

    /// Adds an increment of a row of SQL, computed when the commit takes effect.
    #[must_use]
    pub fn increment(mut self, key: Bytes, increment: Increment) -> Self {
        self.writes.push(Write { key, value: NewValue::Incremented(increment) });
        self
    }

    /// Adds a change of the deadline of a key.
    #[must_use]
    pub fn change_deadline(mut self, key: impl BytesLike, change: DeadlineChange) -> Self {
        self.writes.push(Write { key: key.into_bytes_like(), value: NewValue::Unchanged(change) });
        Self { knows_deadlines: true, ..self }
    }

    /// Adds a condition on a key.
    #[must_use]
    pub fn expect(mut self, key: impl BytesLike, expected: Expected) -> Self {
        self.conditions.push(Condition { key: key.into_bytes_like(), expected });
        self
    }

    /// Returns the keys of all conditions and writes, including repeated ones. Those of deleted
    /// spans are not among them.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let conditions = self.conditions.iter().map(|condition| &condition.key);
        conditions.chain(self.writes.iter().map(|write| &write.key))
    }

    /// Returns the keys whose state its effect depends on: those of conditions, of integers that
    /// are computed, and of deadlines that are changed.
    pub fn keys_read(&self) -> impl Iterator<Item = &Bytes> {
        let computed = self.writes.iter().filter(|write| write.reads_row());
        let conditions = self.conditions.iter().map(|condition| &condition.key);
        conditions.chain(computed.map(|write| &write.key))
    }

    /// Returns the keys that are written one by one, in order and each once.
    pub fn written_keys(&self) -> SmallVec<&Bytes, 4> {
        let mut keys: SmallVec<_, _> = self.writes.iter().map(|write| &write.key).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Returns what the commit leaves in a key, or `None` if it does not write the key.
    pub fn written(&self, key: &[u8]) -> Option<NewValue> {
        let write = self.writes.iter().rfind(|write| write.key == key);
        write
            .map(|write| write.value.clone())
            .or_else(|| self.deletes(key).then_some(NewValue::Deleted))
    }

    /// Returns true if a deleted span holds a key.
    pub fn deletes(&self, key: &[u8]) -> bool {
        let before = self.deleted_spans.partition_point(|span| span.begin <= key);
        self.deleted_spans[..before].last().is_some_and(|span| span.holds(key))
    }

    /// Returns true if the commit writes a value, or has chunks that may do so.
    pub fn writes_values(&self) -> bool {
        self.is_staged() || self.writes.iter().any(Write::has_value)
    }

    /// Returns true if a full database refuses it: it writes values, unless these are few and it
    /// [makes room](Commit::makes_room).
    pub fn needs_room(&self) -> bool {
        self.writes_values() && !(self.makes_room && self.has_few_values())
    }

    #[cold]
    fn has_few_values(&self) -> bool {
        let values = self.writes.iter().filter(|write| write.has_value());
        values.map(Write::bytes).sum::<usize>() <= MAX_EXEMPT_BYTES
    }

    /// Returns true if a write adds to the columns of a row.
    pub fn has_increments(&self) -> bool {
        self.writes.iter().any(Write::is_increment)
    }

    /// Returns true if it has a [deadline](Commit::deadline_ts).
    #[inline]
    pub fn has_deadline(&self) -> bool {
        self.deadline_ts < Timestamp::MAX
    }

    /// Returns true if its writes are in chunks.
    pub fn is_staged(&self) -> bool {
        self.staged_chunks > 0
    }

    /// Returns true if it has only writes of known values, and deletes.
    pub fn is_plain(&self) -> bool {
        !self.depends_on_state() && !self.is_staged() && !self.wants_results
    }

    /// Returns true if it puts or deletes keys, and does nothing else: see
    /// [`BlindWrites`](crate::BlindWrites).
    #[inline]
    pub fn is_blind(&self) -> bool {
        let is_blind = |it: &Write| matches!(it.value, NewValue::Bytes(_) | NewValue::Deleted);
        self.conditions.is_empty()
            && self.deleted_spans.is_empty()
            && !self.is_staged()
            && !self.wants_results
            && !self.writes.is_empty()
            && self.writes.iter().all(is_blind)
    }

    /// Returns true if a program of version 19 can decode it.
    pub fn fits_oldest_version(&self) -> bool {
        !self.is_staged() && !self.wants_results && self.lower_bounds() == 0
    }

    fn lower_bounds(&self) -> usize {
        self.conditions.iter().filter(|it| matches!(it.expected, Expected::StaysAtLeast(_))).count()
    }

    /// Returns true if it has [keys that it reads](Commit::keys_read).
    #[inline]
    pub fn depends_on_state(&self) -> bool {
        !self.conditions.is_empty() || self.writes.iter().any(Write::reads_row)
    }

    /// Returns true if there are no conditions, no deleted spans and no writes.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.parts() == 0 && !self.is_staged()
    }

    /// Returns the number of conditions, deleted spans and writes.
    pub fn parts(&self) -> usize {
        self.conditions.len() + self.deleted_spans.len() + self.writes.len()
    }

    /// Returns all expected and all written values.
    fn values(&self) -> impl Iterator<Item = &Bytes> {
        let expected = self.conditions.iter().filter_map(|condition| match &condition.expected {
            Expected::Value(value) => Some(value),
            Expected::Absent | Expected::Version(_) | Expected::StaysAtLeast(_) => None,
        });
        expected.chain(self.writes.iter().filter_map(|write| write.value.bytes()))
    }

    /// Returns the length of its longest value, if that exceeds [`MAX_PIECE_BYTES`].
    pub fn large_value_bytes(&self) -> Option<usize> {
        self.values().map(Bytes::len).max().filter(|bytes| *bytes > MAX_PIECE_BYTES)
    }

    /// Returns the total size of all keys, spans and values, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.only_write().map_or_else(|| self.bytes_of_each_part(), Write::bytes)
    }

    /// Returns the write of a commit that has no other part, as most have.
    #[inline(always)]
    fn only_write(&self) -> Option<&Write> {
        let [only] = &self.writes[..] else { return None };
        (self.conditions.is_empty() && self.deleted_spans.is_empty()).then_some(only)
    }

    #[inline(never)]
    fn bytes_of_each_part(&self) -> usize {
        let conditions = self.conditions.iter().map(|it| match &it.expected {
            Expected::Value(value) => it.key.len() + value.len(),
            Expected::Absent | Expected::Version(_) | Expected::StaysAtLeast(_) => it.key.len(),
        });
        let spans = self.deleted_spans.iter().map(Span::bytes);
        conditions.chain(spans).chain(self.writes.iter().map(Write::bytes)).sum()
    }

    /// Returns a copy in newly allocated memory. Keys and values of a decoded commit share the
    /// buffer of their frame, and keep all of it allocated.
    #[must_use]
    pub fn detached(&self) -> Self {
        let copy = Bytes::copy_from_slice;
        let conditions = self.conditions.iter().map(|Condition { key, expected }| Condition {
            key: copy(key),
            expected: match expected {
                Expected::Value(value) => Expected::Value(copy(value)),
                other => other.clone(),
            },
        });
        let writes = self.writes.iter().map(|Write { key, value }| Write {
            key: copy(key),
            value: match value {
                NewValue::Bytes(value) => NewValue::Bytes(copy(value)),
                NewValue::Expiring(it) => NewValue::Expiring(Box::new((copy(&it.0), it.1))),
                other => other.clone(),
            },
        });
        Self {
            conditions: conditions.collect(),
            deleted_spans: DeletedSpans::new(
                self.deleted_spans.iter().map(Span::detached).collect(),
            ),
            writes: writes.collect(),
            ..*self
        }
    }

    /// Copies the values of the puts for which `is_copied` returns true, so that they keep no
    /// larger buffer in memory.
    pub fn detach_values(&mut self, is_copied: impl Fn(&[u8]) -> bool) {
        for write in &mut self.writes {
            if let NewValue::Bytes(value) = &mut write.value
                && is_copied(value)
            {
                *value = Bytes::copy_from_slice(value);
            }
        }
    }

    /// Checks the commit against the limits of one request.
    ///
    /// # Errors
    ///
    /// [`Rejection::KeySize`], [`Rejection::ValueSize`] or [`Rejection::CommitSize`]. None is
    /// retryable.
    #[inline]
    pub fn check(&self) -> Result<(), Rejection> {
        const { assert!(MAX_KEY_BYTES + MAX_PIECE_BYTES <= MAX_COMMIT_BYTES) };
        match self.only_write() {
            Some(only) if !self.is_staged() => only.check_with(MAX_PIECE_BYTES),
            _ => self.check_all_parts(),
        }
    }

    fn check_all_parts(&self) -> Result<(), Rejection> {
        self.check_each_part(MAX_PIECE_BYTES)?;
        let (parts, bytes) = (self.parts(), self.bytes());
        let is_mixed = self.is_staged() && parts > self.deleted_spans.len();
        let is_large =
            parts > MAX_COMMIT_PARTS || bytes > MAX_COMMIT_BYTES || self.staged_chunks > MAX_CHUNKS;
        if self.is_empty() || is_mixed || is_large {
            return Err(Rejection::commit_size(parts, bytes));
        }
        Ok(())
    }

    /// Checks the commit against the limits of a transaction, whose writes may be staged.
    ///
    /// # Errors
    ///
    /// As for [`Commit::check`].
    pub fn check_transaction(&self) -> Result<(), Rejection> {
        self.check_each_part(MAX_VALUE_BYTES)?;
        let (parts, bytes) = (self.parts(), self.bytes());
        let span_bytes: usize = self.deleted_spans.iter().map(Span::bytes).sum();
        let unstaged = self.deleted_spans.len() + self.lower_bounds();
        if parts == 0 || unstaged > MAX_COMMIT_PARTS || span_bytes > MAX_COMMIT_BYTES {
            return Err(Rejection::commit_size(parts, bytes));
        }
        check_transaction_size(parts, bytes)
    }

    /// Sorts the writes by their keys, and keeps the last one of each key. No write may be
    /// computed.
    pub fn sort_writes(&mut self) {
        if !self.has_sorted_writes() {
            self.writes.reverse();
            self.writes.sort_by(|one, other| one.key.cmp(&other.key));
            self.writes.dedup_by(|one, other| one.key == other.key);
        }
    }

    pub(crate) fn has_sorted_writes(&self) -> bool {
        self.writes.is_sorted_by(|one, next| one.key < next.key)
    }

    fn check_each_part(&self, max_value_bytes: usize) -> Result<(), Rejection> {
        self.keys().try_for_each(|key| check_key(key))?;
        let mut spans = self.deleted_spans.iter();
        spans.try_for_each(|span| check_bounds(&span.begin, span.end.as_deref()))?;
        // A replica of version 19 can't decode such an entry: see `Span::without_zero_bounds`.
        let is_zero = |span: &Span| span.begin[..] == [0] || span.end.as_deref() == Some(&[0]);
        if self.deleted_spans.iter().any(is_zero) {
            return Err(Rejection::KeySize { bytes: 0 });
        }
        self.values().try_for_each(|value| check_value(value, max_value_bytes))
    }
}

#[inline]
fn check_value(value: &[u8], max_bytes: usize) -> Result<(), Rejection> {
    if value.len() > max_bytes { Err(Rejection::value_size(value.len())) } else { Ok(()) }
}

impl CommitRequest {
    /// Returns the request, and leaves an empty commit in its place.
    #[inline]
    #[must_use]
    pub fn take(&mut self) -> Self {
        Self { commit: std::mem::take(&mut self.commit), ..*self }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::{Decode, Encode, Reader, SessionId};

    fn commit(conditions: Vec<Condition>, writes: Vec<Write>) -> Commit {
        Commit { conditions, writes: writes.into(), ..Commit::new() }
    }

    fn put(key: &'static str, bytes: usize) -> Write {
        Write { key: key.into(), value: NewValue::Bytes(vec![1; bytes].into()) }
    }

    #[test]
    fn only_a_small_commit_that_makes_room_needs_none() {
        let needs_room = |bytes, makes_room| {
            Commit { makes_room, ..commit(Vec::new(), vec![put("key", bytes)]) }.needs_room()
        };
        assert!(!needs_room(1_000, true));
        assert!(needs_room(1_000, false) && needs_room(MAX_EXEMPT_BYTES, true));
    }

    #[test]
    fn commit_encoding_round_trips_all_parts() {
        let expected =
            [Expected::Absent, Expected::Value("v".into()), Expected::Version(Timestamp::MAX)];
        let condition = |expected| Condition { key: "c".into(), expected };
        let conditions = expected.map(condition).to_vec();
        let commit = commit(conditions, vec![put("a", 0)]).delete("b");
        let commit = [Arithmetic::Add(-1), Arithmetic::Min(2), Arithmetic::Max(i64::MIN)]
            .into_iter()
            .fold(commit, |commit, change| commit.compute("number", change))
            .delete_span("z"..)
            .delete_span("xx".."y")
            .delete_span("z".."z")
            .delete_span("x".."xx");
        let span = |begin: &'static str, end: Option<&'static str>| Span {
            begin: begin.into(),
            end: end.map(Bytes::from),
        };
        assert_eq!(commit.deleted_spans(), [span("x", Some("y")), span("z", None)]);
        assert_eq!(commit.parts(), 10);
        assert_eq!(commit.written(b"xx"), Some(NewValue::Deleted));
        assert_eq!(commit.written(b"y"), None);
        let mut commit = Commit { knows_deadlines: true, ..commit };
        let expiring = NewValue::Expiring(Box::new(("v".into(), Deadline::After { ttl_us: 5 })));
        let unchanged = NewValue::Unchanged(DeadlineChange::to(Deadline::NEVER));
        commit.writes.extend([expiring, unchanged].map(|value| Write { key: "e".into(), value }));
        let txn = TxnId { session: SessionId(7), sequence: 9 };
        let expires_ts = Timestamp::from_physical_us(9);
        let sent = CommitRequest { txn, settled_below: 3, expires_ts, commit };
        let mut out = BytesMut::new();
        sent.encode(&mut out);
        let bytes = out.freeze();
        let mut reader = Reader::new(bytes.clone());
        assert_eq!(CommitRequest::decode(&mut reader).unwrap(), sent);
        reader.finish().unwrap();
        for end in 0..bytes.len() {
            assert!(CommitRequest::decode(&mut Reader::new(bytes.slice(..end))).is_err());
        }
    }

    #[test]
    fn commit_limits_apply_to_total_size() {
        assert!(commit(vec![], vec![put("a", 10)]).check().is_ok());
        let size = |refused: Result<(), Rejection>| match refused {
            Err(Rejection::CommitSize { parts, bytes }) => (parts, bytes),
            other => panic!("{other:?}"),
        };
        assert_eq!(size(commit(vec![], vec![]).check()), (0, 0));
        let many = vec![put("a", 0); MAX_COMMIT_PARTS + 1];
        assert_eq!(size(commit(vec![], many).check()), (1025, 1025));
        let large = vec![put("a", MAX_PIECE_BYTES), put("b", MAX_KEY_BYTES)];
        let bytes = u32::try_from(MAX_COMMIT_BYTES + 2).unwrap();
        assert_eq!(size(commit(vec![], large).check()), (2, bytes));
        let unstaged = commit(vec![], vec![put("a", MAX_PIECE_BYTES + 1)]);
        assert_eq!(unstaged.check(), Err(Rejection::value_size(MAX_PIECE_BYTES + 1)));
        let no_key = commit(vec![], vec![put("", 1)]).check();
        assert!(matches!(no_key, Err(Rejection::KeySize { .. })));
    }
}

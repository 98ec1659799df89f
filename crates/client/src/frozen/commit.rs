//! Writes of several keys, and the conditions under which they take effect.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{self as wire, BytesLike, Expiry, KeySpan, Span};
use smallvec::SmallVec;

use super::{
    commit_expiries::Expiries,
    commit_parts::{Arithmetic, Condition, Expected, NewValue, Write},
    rejection::Rejection,
};

/// Writes that take effect together or not at all, and their conditions.
///
/// Its keys may lie in up to 1,024 ranges. [`Client`](crate::Client) states the limits on its size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The conditions. If one does not hold, no key is changed.
    pub conditions: Vec<Condition>,
    /// The writes. If several write the same key, the last one takes effect.
    pub writes: SmallVec<Write, 1>,
    /// The parts that have no public field: the deleted spans and the lower bounds.
    rest: wire::Commit,
    pub(crate) expiries: Expiries,
}

impl Commit {
    /// Creates a commit without conditions or writes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a write of a key.
    #[must_use]
    pub fn put(mut self, key: impl BytesLike, value: impl BytesLike) -> Self {
        let (key, value) = (key.into_bytes_like(), NewValue::Bytes(value.into_bytes_like()));
        self.expiries.forget(&key);
        self.writes.push(Write { key, value });
        self
    }

    /// Adds a write of a key that the database deletes later: after a [`Duration`], or when a lease
    /// ends. See [`Client::put_expiring`](crate::Client::put_expiring) for the errors.
    ///
    /// [`Duration`]: std::time::Duration
    #[must_use]
    pub fn put_expiring(
        self,
        key: impl BytesLike,
        value: impl BytesLike,
        expiry: impl Into<Expiry>,
    ) -> Self {
        let key = key.into_bytes_like();
        self.put(key.clone(), value).expire(key, expiry)
    }

    /// Sets the expiry of the value that a key has after the commit: the stored one, or one that
    /// the commit writes or computes. Has no effect on a key without a value. A later
    /// [`Commit::put`] of the key takes it back.
    #[must_use]
    pub fn expire(mut self, key: impl BytesLike, expiry: impl Into<Expiry>) -> Self {
        self.expiries.set(key.into_bytes_like(), Some(expiry.into()));
        self
    }

    /// Removes the expiry of a key, and keeps its value.
    #[must_use]
    pub fn persist(mut self, key: impl BytesLike) -> Self {
        self.expiries.set(key.into_bytes_like(), None);
        self
    }

    /// Lets a key keep the expiry that it has, although this commit writes it. Call it after
    /// [`Commit::put`].
    ///
    /// The commit then runs as a transaction that reads the key, so the user must be allowed to
    /// read it. It fails with [`ExpiryUnavailable`](crate::ClientError::ExpiryUnavailable) before
    /// cluster version 21. A router that a program drives itself ignores this part.
    ///
    /// ```
    /// let commit = palisade::Commit::new().put("session/42", "bob").keep_expiry("session/42");
    /// ```
    #[must_use]
    pub fn keep_expiry(mut self, key: impl BytesLike) -> Self {
        self.expiries.keep(key.into_bytes_like(), None);
        self
    }

    /// Like [`Commit::keep_expiry`], but gives the key an expiry if it has none.
    ///
    /// ```
    /// # use palisade::{Arithmetic, Commit};
    /// // Counts the requests of one minute.
    /// let (key, minute) = ("requests/ann", std::time::Duration::from_secs(60));
    /// let commit = Commit::new().compute(key, Arithmetic::Add(1)).expire_if_unset(key, minute);
    /// ```
    #[must_use]
    pub fn expire_if_unset(mut self, key: impl BytesLike, expiry: impl Into<Expiry>) -> Self {
        self.expiries.keep(key.into_bytes_like(), Some(expiry.into()));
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
    pub fn clear_span(mut self, span: impl KeySpan) -> Self {
        let (begin, end) = span.into_bounds();
        self.add_deleted_span(Span { begin, end });
        self
    }

    /// Another name of [`Commit::clear_span`].
    #[deprecated = "use `clear_span`"]
    #[must_use]
    pub fn delete_span(self, span: impl KeySpan) -> Self {
        self.clear_span(span)
    }

    /// Adds a span like [`Commit::clear_span`].
    pub fn add_deleted_span(&mut self, span: Span) {
        self.rest.add_deleted_span(span.without_zero_bounds());
    }

    /// Returns the spans whose keys are deleted, in order. No two of them overlap or touch.
    pub fn deleted_spans(&self) -> &[Span] {
        self.rest.deleted_spans()
    }

    /// Adds a change of an integer, computed when the commit takes effect.
    #[must_use]
    pub fn compute(mut self, key: impl BytesLike, change: Arithmetic) -> Self {
        self.writes.push(Write { key: key.into_bytes_like(), value: NewValue::Computed(change) });
        self
    }

    /// Adds a number to an integer, on the condition that the commit leaves at least `least` in the
    /// key. In [`ClientError::ConditionFailed`](crate::ClientError::ConditionFailed), such bounds
    /// are counted after [`Commit::conditions`]. A commit has at most 1,024 of them and of deleted
    /// spans. [`Client::commit_returning`](crate::Client::commit_returning) has an example.
    #[must_use]
    pub fn add_bounded(mut self, key: impl BytesLike, number: i64, least: i64) -> Self {
        let key = key.into_bytes_like();
        self.rest = self.rest.expect(key.clone(), wire::Expected::StaysAtLeast(least));
        self.compute(key, Arithmetic::Add(number))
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

    /// Returns the keys whose state the outcome depends on: those of conditions, and of integers
    /// that are computed.
    pub fn keys_read(&self) -> impl Iterator<Item = &Bytes> {
        let computed = self.writes.iter().filter(|write| write.is_computed());
        let conditions = self.conditions.iter().map(|condition| &condition.key);
        conditions.chain(computed.map(|write| &write.key))
    }

    /// Returns the keys that are written one by one, in order and each once.
    pub fn written_keys(&self) -> Vec<&Bytes> {
        let mut keys: Vec<_> = self.writes.iter().map(|write| &write.key).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Returns what the commit leaves in a key, or `None` if it does not write the key.
    pub fn written(&self, key: &[u8]) -> Option<NewValue> {
        let write = self.writes.iter().rfind(|write| write.key == key);
        let is_deleted = || self.deleted_spans().iter().any(|span| span.holds(key));
        write.map(|write| write.value.clone()).or_else(|| is_deleted().then_some(NewValue::Deleted))
    }

    /// Returns true if the commit writes a value. Deletes write none.
    pub fn writes_values(&self) -> bool {
        self.writes.iter().any(|write| write.value != NewValue::Deleted)
    }

    /// Returns true if [`Commit::keys_read`] returns any key.
    pub fn depends_on_state(&self) -> bool {
        self.keys_read().next().is_some()
    }

    /// Returns true if there are no conditions, no deleted spans and no writes.
    pub fn is_empty(&self) -> bool {
        self.parts() == 0
    }

    /// Returns the number of conditions, deleted spans and writes. An expiry adds one to three.
    pub fn parts(&self) -> usize {
        self.conditions.len()
            + self.writes.len()
            + self.rest.parts()
            + self.expiries.parts().parts()
    }

    /// Returns all expected and all written values.
    fn values(&self) -> impl Iterator<Item = &Bytes> {
        let expected = self.conditions.iter().filter_map(|condition| match &condition.expected {
            Expected::Value(value) => Some(value),
            Expected::Absent | Expected::Version(_) => None,
        });
        expected.chain(self.writes.iter().filter_map(|write| match &write.value {
            NewValue::Bytes(value) => Some(value),
            NewValue::Deleted | NewValue::Computed(_) => None,
        }))
    }

    /// Returns the total size of all keys, spans and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.keys().chain(self.values()).map(Bytes::len).sum::<usize>()
            + self.rest.bytes()
            + self.expiries.parts().bytes()
    }

    /// Returns a copy in newly allocated memory. A key or a value that is a part of a larger
    /// buffer keeps all of that buffer allocated.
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
                other => other.clone(),
            },
        });
        Self {
            conditions: conditions.collect(),
            writes: writes.collect(),
            rest: self.rest.detached(),
            expiries: self.expiries.detached(),
        }
    }

    /// Checks the commit against the size limits.
    ///
    /// # Errors
    ///
    /// [`Rejection::KeySize`], [`Rejection::ValueSize`] or [`Rejection::CommitSize`]. None is
    /// retryable.
    pub fn check(&self) -> Result<(), Rejection> {
        self.clone().internal().check_transaction().map_err(Rejection::of)
    }

    /// Makes the commit take effect below a timestamp, or be aborted.
    pub(crate) fn with_deadline(mut self, deadline_ts: Timestamp) -> Self {
        self.rest.deadline_ts = deadline_ts;
        self
    }

    /// Moves the keys and values into a commit of the protocol. The parts have the same sizes in
    /// both, so `collect` reuses their vectors.
    pub(crate) fn internal(self) -> wire::Commit {
        let Self { conditions, writes, rest: mut commit, expiries } = self;
        let conditions = conditions.into_iter().map(Condition::internal).collect();
        let lower_bounds = std::mem::replace(&mut commit.conditions, conditions);
        commit.conditions.extend(lower_bounds);
        commit.writes = if writes.spilled() {
            SmallVec::from_vec(writes.into_vec().into_iter().map(Write::internal).collect())
        } else {
            writes.into_iter().map(Write::internal).collect()
        };
        expiries.add_to(&mut commit);
        commit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_part_reaches_the_protocol_in_its_order() {
        let at_ts = Timestamp::from_bits(7);
        let commit = Commit::new()
            .expect("a", Expected::Absent)
            .expect("b", Expected::Value("1".into()))
            .expect("c", Expected::Version(at_ts))
            .put("d", "2")
            .delete("e")
            .compute("f", Arithmetic::Add(3))
            .compute("g", Arithmetic::Min(4))
            .compute("h", Arithmetic::Max(5))
            .clear_span("x".."y");
        let expected = wire::Commit::new()
            .expect("a", wire::Expected::Absent)
            .expect("b", wire::Expected::Value("1".into()))
            .expect("c", wire::Expected::Version(at_ts))
            .put("d", "2")
            .delete("e")
            .compute("f", wire::Arithmetic::Add(3))
            .compute("g", wire::Arithmetic::Min(4))
            .compute("h", wire::Arithmetic::Max(5))
            .delete_span("x".."y");
        assert_eq!((commit.parts(), commit.bytes()), (expected.parts(), expected.bytes()));
        assert_eq!(commit.internal(), expected);
    }

    #[test]
    fn conversion_allocates_nothing() {
        assert!(!Commit::new().put("a", "1").internal().writes.spilled());
        let commit = Commit::new().expect("a", Expected::Absent).put("a", "1").put("b", "2");
        let before = (commit.conditions.as_ptr().addr(), commit.writes.as_ptr().addr());
        let commit = commit.internal();
        assert_eq!((commit.conditions.as_ptr().addr(), commit.writes.as_ptr().addr()), before);
    }
}

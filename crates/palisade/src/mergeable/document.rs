//! The state of one key, and its merge.
//!
//! All types share one representation: a set of entries, each with the dot of its write, and a
//! version vector. The vector covers the dots of all entries. An entry that is absent although its
//! dot is covered has been removed, so a removal needs no tombstone.
//!
//! ```text
//! one side   {tea@a1, milk@a2}    seen a2
//! the other  {milk@a2, jam@b3}    seen a2, b3     it has removed tea
//! merged     {milk@a2, jam@b3}    seen a2, b3
//! ```

use std::collections::BTreeSet;

use palisade_client::Bytes;

use super::version_vector::{Dot, VersionVector};

/// The size beyond which an update can't grow the encoding of a document. A merge may grow it up
/// to [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES).
pub const MAX_DOCUMENT_BYTES: usize = 1 << 20;

/// The limit on the number of fields in a path.
pub const MAX_DEPTH: usize = 32;

/// The type to which an entry belongs. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Counter = 0,
    Register = 1,
    MultiValue = 2,
    Set = 3,
}

/// A value of a register, an element of a set, or one replica's share of a counter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// The fields that lead to it, the outermost first.
    pub(super) path: Vec<Bytes>,
    pub(super) kind: Kind,
    /// For a counter, the 8 big-endian bytes of an `i64`.
    pub(super) value: Bytes,
    pub(super) dot: Dot,
}

impl Entry {
    /// Returns the number in an entry of a counter.
    pub(super) fn share(&self) -> i64 {
        self.value[..].try_into().map_or(0, i64::from_be_bytes)
    }
}

/// The value of a key, as it was read.
///
/// A document has a counter, a last-writer register, a multi-value register, a set, and a map whose
/// fields are documents. These are independent and begin empty, so updates of different types never
/// conflict. A key that was never written has an empty document.
///
/// Two documents are equal if they have also seen the same writes.
///
/// # Examples
///
/// ```
/// use palisade::mergeable::{Replica, Update};
///
/// let users = Replica::new(&palisade::open_blocking("mem:")?, "users")?;
/// users.update("user/42", Update::set("Ada").at(["name"]))?;
/// let user = users.get("user/42")?;
/// assert_eq!(user.fields(), ["name"]);
/// assert_eq!(user.field("name").register().unwrap(), "Ada");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    pub(super) seen: VersionVector,
    pub(super) entries: BTreeSet<Entry>,
}

impl Document {
    /// Returns true if it was never written, or if everything was removed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the sum of all increments, or the nearest `i64`.
    pub fn counter(&self) -> i64 {
        let sum: i128 = self.entries_of(&[], Kind::Counter).map(|it| i128::from(it.share())).sum();
        i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX })
    }

    /// Returns the value of the last-writer register.
    pub fn register(&self) -> Option<Bytes> {
        self.entries_of(&[], Kind::Register).max_by_key(|it| it.dot).map(|it| it.value.clone())
    }

    /// Returns the distinct values of the multi-value register, in ascending order. There are
    /// several after concurrent writes.
    pub fn values(&self) -> Vec<Bytes> {
        distinct(self.entries_of(&[], Kind::MultiValue).map(|entry| &entry.value))
    }

    /// Returns the elements of the set, in ascending order.
    pub fn elements(&self) -> Vec<Bytes> {
        distinct(self.entries_of(&[], Kind::Set).map(|entry| &entry.value))
    }

    /// Returns true if the set has an element.
    pub fn contains(&self, element: impl AsRef<[u8]>) -> bool {
        self.entries_of_element(&[], &Bytes::copy_from_slice(element.as_ref())).next().is_some()
    }

    /// Returns the names of the map's fields that are not empty, in ascending order.
    pub fn fields(&self) -> Vec<Bytes> {
        distinct(self.entries.iter().filter_map(|entry| entry.path.first()))
    }

    /// Returns a copy of a field of the map. It is empty if the map lacks the field.
    pub fn field(&self, name: impl AsRef<[u8]>) -> Self {
        let path = [Bytes::copy_from_slice(name.as_ref())];
        let inner = |entry: &Entry| Entry { path: entry.path[1..].to_vec(), ..entry.clone() };
        Self { seen: self.seen.clone(), entries: self.entries_below(&path).map(inner).collect() }
    }

    /// Merges another state of the same key. Commutative, associative and idempotent.
    pub(super) fn merge(&mut self, other: &Self) {
        self.entries.retain(|entry| !other.seen.covers(entry.dot) || other.entries.contains(entry));
        self.entries.extend(other.entries.iter().filter(|it| !self.seen.covers(it.dot)).cloned());
        other.seen.dots().for_each(|dot| self.seen.observe(dot));
    }

    pub(super) fn merged(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        merged.merge(other);
        merged
    }

    /// Returns the entries at a path, and in its fields.
    pub(super) fn entries_below(&self, path: &[Bytes]) -> impl Iterator<Item = &Entry> {
        let entries = self.entries_from(path, Kind::Counter, Bytes::new());
        entries.take_while(move |entry| entry.path.starts_with(path))
    }

    pub(super) fn entries_of(&self, path: &[Bytes], kind: Kind) -> impl Iterator<Item = &Entry> {
        let entries = self.entries_from(path, kind, Bytes::new());
        entries.take_while(move |entry| entry.path == path && entry.kind == kind)
    }

    pub(super) fn entries_of_element(
        &self,
        path: &[Bytes],
        element: &Bytes,
    ) -> impl Iterator<Item = &Entry> {
        let entries = self.entries_from(path, Kind::Set, element.clone());
        entries.take_while(move |entry| entry.path == path && entry.value == element)
    }

    fn entries_from(
        &self,
        path: &[Bytes],
        kind: Kind,
        value: Bytes,
    ) -> impl Iterator<Item = &Entry> {
        self.entries.range(Entry { path: path.to_vec(), kind, value, dot: Dot::default() }..)
    }
}

fn distinct<'a>(sorted: impl Iterator<Item = &'a Bytes>) -> Vec<Bytes> {
    let mut values: Vec<_> = sorted.cloned().collect();
    values.dedup();
    values
}

//! Typed tables.

mod async_calls;
mod blocking_calls;
mod encoding;
mod expiring_rows;
mod index;
mod index_build;
mod index_entries;
mod key_like;
mod key_range;
mod layout;
mod lifecycle;
mod many_rows;
mod pager;
mod scan;
mod schema;
mod schema_change;
mod selection;
#[cfg(feature = "serde")]
mod serde_value;
mod source;
mod stable_name;
mod std_types;
mod table_client;
#[cfg(all(test, feature = "embedded", feature = "serde"))]
mod tests;
mod value;
mod writer;

use std::{
    fmt,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use palisade_client::{Bytes, Client, ClientError, KeySpan, Prefix, Row};

use layout::Layout;
use writer::Writer;

pub use encoding::{Key, KeyFor, PrefixFor};
pub use index::{AnyIndex, Index};
pub use index_entries::MAX_INDEXES;
pub use key_like::KeyLike;
pub use key_range::KeyRange;
pub use layout::table_prefixes;
pub use scan::TableScan;
pub use selection::Selection;
#[cfg(feature = "serde")]
pub use serde_value::{SerdeFormat, SerdeValue};
pub use stable_name::StableName;
pub use table_client::TableClient;
pub use value::{Value, ValueFor};

/// A table of a database: rows with keys of type `K` and values of type `V`.
///
/// Its rows are the keys that begin with the table's encoded name: `visits 00 01`. They are in the
/// order of their keys, part by part. [`Table::open`] records and checks the types, and
/// [`Table::open_with`] adds [indexes](Index). Clones are cheap.
///
/// `D` is the database: a [`Client`], whose calls are futures, or a
/// [`BlockingClient`](crate::BlockingClient).
///
/// | by itself | in a transaction | in a snapshot |
/// | --- | --- | --- |
/// | `get` | `get_in`, `get_for_update` | `get_at` |
/// | `get_many` | `get_many_in`, `get_many_for_update` | `get_many_at` |
/// | `put`, `insert`, `delete` | `put_in`, `insert_in`, `delete_in` | |
/// | `rows` | `rows_in`, `rows_for_update`, `rows_skip_locked` | `rows_at` |
///
/// # Errors
///
/// A typed write has these errors beside those of an untyped one. It has then changed nothing, and
/// its transaction may continue. None is retryable.
///
/// - [`ClientError::DuplicateKey`]: another row has the same key in a unique index.
/// - [`ClientError::InvalidRow`]: the value can't be encoded, or an index key is too long.
/// - [`ClientError::SchemaMismatch`]: the recorded schema has changed since the table was opened.
///
/// # Examples
///
/// ```
/// use palisade::{Prefix, Table};
///
/// let db = palisade::open_blocking("mem:")?;
/// let visits: Table<(String, u32), u64, _> = Table::open(&db, "visits")?;
/// visits.put(("bob", 1), &30)?;
/// db.transact(|tx| visits.put_in(tx, ("ann", 1), &70))?;
/// assert_eq!(visits.get(("bob", 1))?, Some(30));
/// assert_eq!(visits.rows(Prefix(("ann",))).all()?, [(("ann".into(), 1), 70)]);
/// # Ok::<(), palisade::Error>(())
/// ```
///
/// A value of another type does not compile:
///
/// ```compile_fail,E0277
/// # let db = palisade::open_blocking("mem:")?;
/// let visits: palisade::Table<(String, u32), u64, _> = palisade::Table::open(&db, "visits")?;
/// db.transact(|tx| visits.put_in(tx, ("ann", 1), &70_i32))?;
/// # Ok::<(), palisade::Error>(())
/// ```
pub struct Table<K, V, D = Client> {
    database: D,
    layout: Arc<Layout>,
    writer: Arc<Writer<K, V>>,
}

impl<K: Key, V: Value, D: Clone> Table<K, V, D> {
    /// Returns a table without a call, for instance to drop one whose types are unknown.
    ///
    /// Unlike [`Table::open`], it records and checks no types, and its writes maintain no index. Do
    /// not write a table that has indexes through it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// Table::<u64, Bytes, _>::unchecked(&db, "names").drop_table()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn unchecked(database: &D, name: &str) -> Self {
        let layout = Arc::new(Layout::new(name));
        let writer = Arc::new(Writer::unchecked(layout.clone()));
        Self { database: database.clone(), layout, writer }
    }

    /// Another name of [`Table::unchecked`].
    #[deprecated = "use `Table::open`, which checks the types, or else `Table::unchecked`"]
    pub fn new(database: &D, name: &str) -> Self {
        Self::unchecked(database, name)
    }
}

impl<K: Key, V: Value, D> Table<K, V, D> {
    /// Returns the bytes of a key, for untyped calls. Their writes maintain no index.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// let visits: Table<String, i64, _> = Table::open(&db, "visits")?;
    /// db.add(visits.key("home"), 1)?;
    /// assert_eq!(visits.get("home")?, Some(1));
    /// # Ok::<(), Error>(())
    /// ```
    #[expect(clippy::needless_pass_by_value, reason = "callers write keys in place")]
    pub fn key(&self, key: impl KeyLike<K>) -> Bytes {
        self.layout.row_key(&key)
    }

    fn encode_row(
        &self,
        key: impl KeyLike<K>,
        value: &(impl ValueFor<V> + ?Sized),
    ) -> Result<(Bytes, Bytes), ClientError> {
        let key = self.key(key);
        let value =
            value.try_stored().map_err(|cause| self.layout.invalid_row::<K>(&key, cause))?;
        Ok((key, value))
    }

    /// Returns a range of keys as a span of the database, for untyped calls. [`Table::rows`] is the
    /// typed scan, and also takes `..`.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// names.put(7, "ann")?;
    /// for row in db.scan(names.span(5..)).limit(10) {
    ///     assert_eq!(names.row(row?)?, (7, "ann".to_owned()));
    /// }
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn span<Q: KeyLike<K>>(&self, range: impl RangeBounds<Q>) -> (Bound<Bytes>, Bound<Bytes>) {
        let bound = |bound: Bound<&Q>| bound.map(|key| self.layout.row_key(key));
        let (begin, end) = (bound(range.start_bound()), bound(range.end_bound()));
        let (first, after_last) = Prefix(self.layout.row_prefix()).into_bounds();
        let begin = if begin == Bound::Unbounded { Bound::Included(first) } else { begin };
        let last = after_last.map_or(Bound::Unbounded, Bound::Excluded);
        (begin, if end == Bound::Unbounded { last } else { end })
    }

    /// Returns the keys that begin with the given parts, as a span of the database.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let visits: palisade::Table<(String, u32), u64, _> = palisade::Table::open(&db, "visits")?;
    /// visits.put(("ann", 1), &70)?;
    /// db.clear_span(visits.starting_with(("ann",)))?;
    /// assert_eq!(visits.get(("ann", 1))?, None);
    /// # Ok::<(), palisade::Error>(())
    /// ```
    #[expect(clippy::needless_pass_by_value, reason = "callers write the parts in place")]
    pub fn starting_with(&self, first: impl PrefixFor<K>) -> Prefix<Vec<u8>> {
        let mut prefix = self.layout.row_prefix().to_vec();
        first.encode_prefix(&mut prefix);
        Prefix(prefix)
    }

    /// Decodes a row of the table that an untyped scan has returned.
    ///
    /// # Errors
    ///
    /// - [`ClientError::WrongType`]: the row is not of the table, or another type wrote it. Not
    ///   retryable.
    /// - [`ClientError::InvalidRow`]: the same, if the value's type names a cause, as serde does.
    ///   Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// names.put(7, "ann")?;
    /// let newest = db.snapshot().scan(names.span::<u64>(..)).backward().limit(1).next();
    /// assert_eq!(names.row(newest.unwrap()?)?.0, 7);
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn row(&self, row: Row) -> Result<(K, V), ClientError> {
        self.pair((row.key, row.value))
    }

    /// Decodes a key and its value, as the untyped scan of a transaction returns them.
    ///
    /// # Errors
    ///
    /// As for [`Table::row`].
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// names.put(7, "ann")?;
    /// let mut pairs = db.transact(|tx| tx.scan(names.span(5..)).all())?;
    /// assert_eq!(names.pair(pairs.remove(0))?, (7, "ann".to_owned()));
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn pair(&self, (key, value): (Bytes, Bytes)) -> Result<(K, V), ClientError> {
        self.layout.decode_row(&key, value)
    }

    /// Decodes a value that a call has returned for one of the table's keys.
    ///
    /// # Errors
    ///
    /// [`ClientError::WrongType`]: another type wrote the value. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::open_blocking("mem:")?;
    /// let names: palisade::Table<u64, String, _> = palisade::Table::open(&db, "names")?;
    /// assert_eq!(names.value(Some("ann".into()))?.as_deref(), Some("ann"));
    /// # Ok::<(), palisade::Error>(())
    /// ```
    pub fn value(&self, found: Option<Bytes>) -> Result<Option<V>, ClientError> {
        let wrong_type = || self.layout.wrong_type(None);
        found.map(|bytes| V::from_bytes(bytes).ok_or_else(wrong_type)).transpose()
    }
}

impl<K, V, D: Clone> Clone for Table<K, V, D> {
    fn clone(&self) -> Self {
        Self {
            database: self.database.clone(),
            layout: self.layout.clone(),
            writer: self.writer.clone(),
        }
    }
}

impl<K, V, D> fmt::Debug for Table<K, V, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("name", &self.layout.name()).finish_non_exhaustive()
    }
}

//! The declaration of a secondary index.

use std::{fmt, sync::Arc};

use super::{
    encoding::{Key, key_text},
    index_entries::Indexer,
    key_like::KeyLike,
    key_range::{EncodedRange, KeyRange, encoded},
    schema::IndexKind,
    selection::Selection,
    stable_name::StableName,
};

/// An index with keys of type `I`, over a table with keys `K` and values `V`.
///
/// Pass it to [`Table::open_with`](crate::Table::open_with). Each write of that table then updates
/// the index in the same transaction.
///
/// The functions of an index must depend on their arguments alone. The table records the name, the
/// type `I` and the uniqueness, but can't notice that a function has changed: give the index
/// another name then.
///
/// The key of an entry has at most [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes. It consists of
/// the names of the table and the index, the index key, and the row's key unless the index is
/// unique.
///
/// # Examples
///
/// ```
/// use palisade::{Index, Table};
///
/// /// An email address and an age.
/// type User = (String, u8);
///
/// const EMAIL: Index<String, u64, User> = Index::unique("email", |_, user| user.0.clone());
/// const AGE: Index<u8, u64, User> = Index::new("age", |_, user| user.1);
/// const ADULTS: Index<u64, u64, User> =
///     Index::new("adults", |id, _: &User| *id).only_if(|_, user| user.1 >= 18);
///
/// let db = palisade::open_blocking("mem:")?;
/// let users = Table::open_with(&db, "users", &[&EMAIL, &AGE, &ADULTS])?;
/// users.put(1, &("ann@example.org".into(), 34))?;
/// users.put(2, &("bob@example.org".into(), 17))?;
/// assert!(users.put(3, &("ann@example.org".into(), 50)).is_err());
///
/// assert_eq!(users.rows(EMAIL.equal_to("bob@example.org")).first()?.unwrap().0, 2);
/// assert_eq!(users.rows(AGE.range(18..)).all()?, users.rows(ADULTS.range(..)).all()?);
/// # Ok::<(), palisade::Error>(())
/// ```
pub struct Index<I, K, V> {
    name: &'static str,
    is_unique: bool,
    key_of: fn(&K, &V) -> I,
    includes: fn(&K, &V) -> bool,
}

impl<I, K, V> Index<I, K, V> {
    /// Declares an index in which rows may share a key. Such rows have the order of their own keys.
    pub const fn new(name: &'static str, key_of: fn(&K, &V) -> I) -> Self {
        Self { name, is_unique: false, key_of, includes: |_, _| true }
    }

    /// Declares an index in which no two rows have the same key. `None` is a key like any other;
    /// [`Index::only_if`] leaves such rows out.
    pub const fn unique(name: &'static str, key_of: fn(&K, &V) -> I) -> Self {
        Self { is_unique: true, ..Self::new(name, key_of) }
    }

    /// Makes the index partial: it has only the rows for which `includes` returns true.
    #[must_use]
    pub const fn only_if(self, includes: fn(&K, &V) -> bool) -> Self {
        Self { includes, ..self }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "callers write keys and ranges in place")]
impl<I: Key + KeyLike<I> + StableName + 'static, K: 'static, V: 'static> Index<I, K, V> {
    /// Selects the rows that have this index key, for [`Table::rows`](crate::Table::rows).
    pub fn equal_to(&self, key: impl KeyLike<I>) -> Selection<K, V> {
        Selection { index: Some(self.indexer()), range: EncodedRange::starting_with(encoded(&key)) }
    }

    /// Selects the rows whose index keys lie in a range, for [`Table::rows`](crate::Table::rows).
    pub fn range(&self, range: impl KeyRange<I>) -> Selection<K, V> {
        Selection { index: Some(self.indexer()), range: range.encode_range() }
    }
}

/// An [`Index`] with any type of keys, so that the indexes of a table fit in one list. Only this
/// crate implements it.
pub trait AnyIndex<K, V>: Sync {
    #[doc(hidden)]
    fn indexer(&self) -> Indexer<K, V>;
}

impl<I, K: 'static, V: 'static> AnyIndex<K, V> for Index<I, K, V>
where
    I: Key + KeyLike<I> + StableName + 'static,
{
    fn indexer(&self) -> Indexer<K, V> {
        let Self { name, is_unique, key_of, includes } = *self;
        Indexer {
            name,
            kind: IndexKind { key_type: I::stable_name(), is_unique },
            key_of: Arc::new(move |key, value| {
                includes(key, value).then(|| encoded::<I>(&key_of(key, value)))
            }),
            key_text: key_text::<I>,
        }
    }
}

impl<I, K, V> Clone for Index<I, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, K, V> Copy for Index<I, K, V> {}

impl<I, K, V> fmt::Debug for Index<I, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut index = f.debug_struct("Index");
        index.field("name", &self.name).field("is_unique", &self.is_unique).finish_non_exhaustive()
    }
}

//! The writes of one statement. They are applied after its reads, which so never see them.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    iter::repeat,
};

use bytes::Bytes;
use palisade_client::MAX_KEY_BYTES;
use palisade_sql_plan::{
    catalog::{
        ForeignKey, Index, Namespace, Object, Oid,
        stored::{Format, NewFeature, new_feature_of},
    },
    expr::Target,
    syntax::ast::Lock,
};
use palisade_sql_values::{
    error::{Error, Field, Result},
    memory::check_growth,
    types::{Row, Value},
};
use palisade_wire::{MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, Strength};

use crate::store::Transaction;

/// A change of a row that a foreign key or a deferrable key must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyEvent {
    ParentDeleted,
    /// Its values are the old key, followed by the new one.
    ParentUpdated,
    ChildWritten,
    /// A deferrable key has got the values.
    KeyWritten,
}

/// The values of the events of each constraint.
pub(crate) type KeyEvents = BTreeMap<(Oid, KeyEvent), Vec<Row>>;

pub(crate) struct WriteSet<'a> {
    pub(super) target: &'a Target,
    namespace: &'a Namespace,
    /// The foreign keys that refer to the table.
    referring: Vec<&'a ForeignKey>,
    pub(super) events: KeyEvents,
    /// The new value of each key, and true if a row of this statement has left the key.
    writes: BTreeMap<Bytes, (Option<Bytes>, bool)>,
    /// The new keys of unique indexes, in the order of their rows, each with the key of its row.
    unique: Vec<(usize, Bytes, Bytes)>,
    /// Old entries of invalid unique indexes, with their row keys. Such an entry may be that of
    /// another row with the same values, and then stays.
    doubtful: Vec<(Bytes, Bytes)>,
    /// The old keys of rows that have got other ones.
    moved: Vec<Bytes>,
    bytes: usize,
    /// That of a value which release 4 can't read.
    new_feature: Option<NewFeature>,
}

/// Returns the error for the values of a unique index that another row has too.
pub(super) fn duplicate_key<'a>(
    namespace: &Namespace,
    table: &Object,
    index: &Index,
    values: impl IntoIterator<Item = &'a Value>,
) -> Error {
    let columns = index.keys.iter().map(|key| key.described(table));
    let (names, values): (Vec<_>, Vec<_>) = columns
        .zip(values)
        .map(|(column, value)| (column.name, column.ty.describe(value, &namespace.style)))
        .unzip();
    let detail = format!("Key ({})=({}) already exists.", names.join(", "), values.join(", "));
    let error = error!(
        UniqueViolation,
        "duplicate key value violates unique constraint \"{}\"", index.name
    );
    let error = namespace.catalog.with_table(error.with(Field::Detail, detail), table);
    error.with(Field::Constraint, &index.name)
}

impl<'a> WriteSet<'a> {
    pub(crate) fn new(target: &'a Target, namespace: &'a Namespace) -> Self {
        let referring =
            namespace.catalog.references_to(target.table.object.id).map(|it| it.1).collect();
        let (events, writes, unique, doubtful, moved, new_feature) = Default::default();
        Self {
            target,
            namespace,
            referring,
            events,
            writes,
            unique,
            doubtful,
            moved,
            bytes: 0,
            new_feature,
        }
    }

    /// Returns the value that it gives a key, if it writes the key.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.writes.get(key).map(|it| &it.0)
    }

    /// Returns true if it has updated or deleted the row with this key.
    pub(super) fn has_changed(&self, key: &[u8]) -> bool {
        self.writes.get(key).is_some_and(|it| it.1)
    }

    /// Replaces an old row by a new one, each with its key. Either may be absent.
    pub(crate) fn change(
        &mut self,
        old: Option<(&Bytes, &[Value])>,
        new: Option<(&Bytes, &[Value])>,
    ) -> Result<()> {
        let (target, table, namespace) = (self.target, &self.target.table, self.namespace);
        let primary = table.object.indexes.iter().position(|it| it.holds_rows());
        if let Some((key, _)) = old {
            self.remove(key.clone())?;
            self.moved.extend(new.filter(|(new, _)| *new != key).map(|_| key.clone()));
        }
        if let Some((key, row)) = new {
            self.add(primary, (key.clone(), table.encode(row)), (key, row))?;
            if self.new_feature.is_none() && table.catalog.format == Format::Release4 {
                self.new_feature = row.iter().find_map(new_feature_of);
            }
        }
        for index in (0..target.indexes.len()).filter(|at| Some(*at) != primary) {
            let entry =
                |(key, row): (&Bytes, _)| target.entry(index, (table.row_key(key), row), namespace);
            let (before, after) = (old.map_or(Ok(None), entry)?, new.map_or(Ok(None), entry)?);
            if before != after || old.map(|it| it.0) != new.map(|it| it.0) {
                before
                    .zip(old)
                    .map_or(Ok(()), |(entry, (key, _))| self.remove_entry(index, entry, key))?;
                after.zip(new).map_or(Ok(()), |(entry, new)| self.add_entry(index, entry, new))?;
            }
        }
        self.note_events(old.map(|it| it.1), new.map(|it| it.1));
        Ok(())
    }

    fn note_events(&mut self, old: Option<&[Value]>, new: Option<&[Value]>) {
        let values = |columns: &[usize], row: &[Value]| {
            Vec::from_iter(columns.iter().map(|at| row[*at].clone()))
        };
        let stays = |columns: &[usize]| {
            old.zip(new)
                .is_some_and(|(old, new)| columns.iter().all(|at| old[*at].is_identical(&new[*at])))
        };
        for key in self.target.table.object.foreign_keys.iter().filter(|it| !stays(&it.columns)) {
            if let Some(new) =
                new.map(|row| values(&key.columns, row)).filter(|it| key.applies_to(it))
            {
                self.events.entry((key.id, KeyEvent::ChildWritten)).or_default().push(new);
            }
        }
        let indexes = &self.target.table.object.indexes;
        for index in indexes.iter().filter(|index| index.is_checked_later()) {
            let columns = Vec::from_iter(index.columns());
            if let Some(new) = new.filter(|_| !stays(&columns)).map(|row| values(&columns, row))
                && (index.has_equal_nulls || !new.iter().any(Value::is_null))
            {
                self.events.entry((index.id, KeyEvent::KeyWritten)).or_default().push(new);
            }
        }
        for key in self.referring.iter().filter(|it| !stays(&it.parent_columns)) {
            let old = old.map(|row| values(&key.parent_columns, row));
            if let Some(mut all) = old.filter(|it| !it.iter().any(Value::is_null)) {
                all.extend(new.into_iter().flat_map(|row| values(&key.parent_columns, row)));
                let event =
                    if new.is_some() { KeyEvent::ParentUpdated } else { KeyEvent::ParentDeleted };
                self.events.entry((key.id, event)).or_default().push(all);
            }
        }
    }

    pub(crate) fn remove_entry(
        &mut self,
        index: usize,
        (entry, is_unique): (Bytes, bool),
        key: &Bytes,
    ) -> Result<()> {
        let table = &self.target.table;
        if table.object.indexes[index].is_valid || !is_unique {
            return self.remove(entry);
        }
        self.count(&entry, 0)?;
        self.doubtful.push((entry, key.slice_ref(table.row_key(key))));
        Ok(())
    }

    pub(crate) fn add_entry(
        &mut self,
        index: usize,
        (entry, is_unique): (Bytes, bool),
        (key, row): (&Bytes, &[Value]),
    ) -> Result<()> {
        let row_key = key.slice_ref(self.target.table.row_key(key));
        let own = &self.target.table.object.indexes[index];
        if own.is_primary() && own.has_unique_entries() && !is_unique {
            fail!(NotNullViolation, "a column of primary key \"{}\" is null", own.name);
        }
        self.add(is_unique.then_some(index), (entry, row_key), (key, row))
    }

    fn remove(&mut self, key: Bytes) -> Result<()> {
        self.count(&key, 0)?;
        self.writes.entry(key).or_default().1 = true;
        Ok(())
    }

    fn add(
        &mut self,
        unique: Option<usize>,
        (key, value): (Bytes, Bytes),
        (row_key, row): (&Bytes, &[Value]),
    ) -> Result<()> {
        self.count(&key, value.len())?;
        match (self.writes.entry(key), unique) {
            (Entry::Occupied(taken), Some(index)) if taken.get().0.is_some() => {
                return Err(self.duplicate(index, row));
            }
            (Entry::Occupied(mut left), _) => left.get_mut().0 = Some(value),
            (Entry::Vacant(free), _) => {
                self.unique
                    .extend(unique.map(|index| (index, free.key().clone(), row_key.clone())));
                free.insert((Some(value), false));
            }
        }
        Ok(())
    }

    fn count(&mut self, key: &[u8], value_bytes: usize) -> Result<()> {
        if key.len() >= MAX_KEY_BYTES {
            fail!(
                LimitExceeded,
                "a key of \"{}\" has {} bytes, and must have fewer than {MAX_KEY_BYTES}",
                self.target.table.object.name,
                key.len()
            );
        }
        self.bytes += key.len() + value_bytes;
        check_growth(self.bytes, key.len() + value_bytes + size_of::<[Bytes; 3]>())?;
        if self.writes.len() >= MAX_TRANSACTION_PARTS || self.bytes > MAX_TRANSACTION_BYTES {
            fail!(
                LimitExceeded,
                "a transaction may write {MAX_TRANSACTION_PARTS} rows and index entries, with {} \
                 MiB: for COPY, set palisade.copy_batch_rows",
                MAX_TRANSACTION_BYTES >> 20
            );
        }
        Ok(())
    }

    fn duplicate(&self, at: usize, row: &[Value]) -> Error {
        let (table, values) =
            (&self.target.table.object, self.target.indexed(at, row, self.namespace));
        duplicate_key(self.namespace, table, &table.indexes[at], values.iter().flatten().flatten())
    }

    /// Applies the write sets of distinct tables. Their checks of uniqueness share a round trip.
    pub(crate) async fn apply(sets: &mut [Self], transaction: &mut Transaction) -> Result<()> {
        for set in &mut *sets {
            transaction.rely_on(&[set.target.table.object.id], false);
            if let Some(feature) = set.new_feature {
                Box::pin(transaction.admit(feature)).await?;
            }
            // The lock of an update admits those who rely on the key of its row.
            if !set.moved.is_empty() {
                Box::pin(transaction.lock_deleted(&set.moved)).await?;
            }
            if !set.doubtful.is_empty() {
                Box::pin(set.remove_doubtful(transaction)).await?;
            }
            set.unique.retain(|(_, key, _)| !set.writes[key].1);
        }
        let mut unique = sets.iter().flat_map(|set| repeat(set).zip(&set.unique));
        let keys = Vec::from_iter(unique.clone().map(|(_, it)| it.1.clone()));
        let count = sets.iter().map(|it| it.writes.len()).sum();
        let writes = sets.iter().flat_map(|it| &it.writes);
        let writes = writes.map(|(key, (value, _))| (key.clone(), value.clone()));
        let Some(at) = transaction.write(count, writes, &keys).await? else { return Ok(()) };
        let (set, (index, _, key)) = unique.nth(at).expect("it is one of the keys");
        let value = match set.get(key) {
            Some(own) => own.clone(),
            None => transaction.get_many(std::slice::from_ref(key), None).await?.remove(0),
        };
        let mut row = vec![Value::Null; set.target.table.object.columns.len()];
        if let Some(value) = &value {
            set.target.table.decode((key, value), |_| true, &mut row)?;
        }
        Err(set.duplicate(*index, &row))
    }

    async fn remove_doubtful(&mut self, transaction: &mut Transaction) -> Result<()> {
        let (entries, row_keys): (Vec<_>, Vec<_>) = self.doubtful.drain(..).unzip();
        let stored = transaction.get_many(&entries, Some(Lock::new(Strength::Update))).await?;
        for ((entry, row_key), stored) in entries.into_iter().zip(row_keys).zip(stored) {
            if stored == Some(row_key) {
                self.remove(entry)?;
            }
        }
        Ok(())
    }
}

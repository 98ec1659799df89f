//! `REINDEX`, which computes the entries of indexes again from the rows.
//!
//! In a transaction block, it replaces all entries at once. A lone statement takes a transaction
//! for each index, and builds that of a large table [online](super::indexes), as a copy:
//!
//! ```text
//! Renew     orders_idx (number 2, valid)    orders_idx_ccnew (number 3, invalid)
//! Fill, …   writers keep both, and readers use the old one
//! Publish   orders_idx (number 3, valid)    the entries with number 2 are deleted
//! ```
//!
//! So the index keeps its id and never ceases to enforce uniqueness. A failure drops only the copy,
//! and so does the end of the index itself.
//! The index that holds the rows has no entries of its own, and is left alone.

use palisade_sql_plan::{
    catalog::{Index, IndexKind, Item, Object, Oid},
    syntax::ast::{BuildPhase, BuildStep, Name, ObjectKind, ReindexScope, Renewal},
};
use palisade_sql_values::{error::Result, types::truncate_name};

use super::{
    definer::Definer,
    indexes::{next_number, publish},
};

/// Returns the name that PostgreSQL gives to the copy of an index.
fn name_of_copy(index: &Index) -> String {
    const SUFFIX: &str = "_ccnew";
    let room = truncate_name(&format!("{SUFFIX}{}", index.name)).len() - SUFFIX.len();
    format!("{}{SUFFIX}", &index.name[..room])
}

/// Returns the unfinished copy of an index, if a `REINDEX` is building one or has left one.
pub(super) fn copy_of<'a>(table: &'a Object, index: &Index) -> Option<&'a Index> {
    let name = name_of_copy(index);
    table.indexes.iter().find(|other| {
        let is_alike = (&other.keys, &other.predicate, other.is_unique(), other.has_equal_nulls)
            == (&index.keys, &index.predicate, index.is_unique(), index.has_equal_nulls);
        other.name == name
            && !other.is_valid
            && other.id != index.id
            && other.deferral == index.deferral
            && is_alike
    })
}

/// Returns the indexes of a table without such copies.
pub(super) fn originals(table: &Object) -> impl Iterator<Item = &Index> {
    let copies = table.indexes.iter().filter_map(|index| Some(copy_of(table, index)?.id));
    let copies = Vec::from_iter(copies);
    table.indexes.iter().filter(move |index| !copies.contains(&index.id))
}

impl Definer<'_, '_> {
    pub(super) async fn reindex(
        &mut self,
        scope: ReindexScope,
        name: &Name,
        is_concurrent: bool,
    ) -> Result<()> {
        let mut ids = Vec::new();
        if scope == ReindexScope::Index {
            let id = self.outer.relation(name)?;
            let table = self.outer.object(id, ObjectKind::Index)?;
            ids.extend(table.index(id).filter(|index| !index.holds_rows()).map(|index| index.id));
        } else {
            // As in PostgreSQL, `CONCURRENTLY` skips an invalid index unless it is named.
            let is_wanted =
                |index: &&Index| !index.holds_rows() && (index.is_valid || !is_concurrent);
            let tables = self.tables_in(scope, name)?;
            let is_of_catalog = tables.iter().all(|table| table.is_system());
            if is_concurrent
                && is_of_catalog
                && matches!(scope, ReindexScope::Table | ReindexScope::System)
            {
                fail!(NotSupported, "cannot reindex system catalogs concurrently");
            }
            for table in tables {
                ids.extend(originals(table).filter(is_wanted).map(|index| index.id));
            }
        }
        if self.may_continue {
            ids.reverse();
            self.continue_with(ids, is_concurrent);
        } else {
            for id in ids {
                self.rebuild(id).await?;
            }
        }
        Ok(())
    }

    fn tables_in(&self, scope: ReindexScope, name: &Name) -> Result<Vec<&Object>> {
        let catalog = &self.outer.catalog;
        let all = catalog.objects().map(|object| &**object);
        Ok(match scope {
            ReindexScope::Index | ReindexScope::Table => {
                let id = self.outer.relation(name)?;
                match catalog.get(id) {
                    Some(table) if table.id == id && table.kind() == ObjectKind::Table => {
                        vec![table]
                    }
                    _ => fail!(WrongObjectType, "\"{name}\" is no table"),
                }
            }
            ReindexScope::Schema => {
                let schema = self.outer.schema(&name.to_string())?;
                all.filter(|object| object.schema == schema).collect()
            }
            _ if name.to_string() != catalog.database => {
                fail!(NotSupported, "can only reindex the currently open database")
            }
            ReindexScope::Database => all.collect(),
            ReindexScope::System => Vec::new(),
        })
    }

    /// Leaves the last of some indexes to the next transaction. Skips those that have been dropped.
    fn continue_with(&mut self, mut waiting: Vec<Oid>, is_concurrent: bool) {
        while let Some(index) = waiting.pop() {
            if let Some(table) = self.transaction.catalog.get(index) {
                let renewal = Some(Renewal { index, waiting, is_concurrent });
                let phase = BuildPhase::Renew;
                self.next = Some(BuildStep { table: table.id, index, phase, rows: 0, renewal });
                return;
            }
        }
    }

    /// Replaces the entries of an index within this transaction, and makes it valid.
    pub(super) async fn rebuild(&mut self, id: Oid) -> Result<()> {
        let table = self.object(id);
        let number = table.index(id).expect("the id is that of an index").number;
        // The new descriptor makes all writers of the table wait.
        self.update(table.id, |table| publish(table, id)).await?;
        self.transaction.clear_index(table.id, number).await?;
        self.fill(id, None, usize::MAX).await.map(drop)
    }

    /// Runs a step of a lone `REINDEX`. Each may be repeated if its outcome is unknown.
    pub(super) async fn renew(&mut self, step: &BuildStep, renewal: &Renewal) -> Result<()> {
        let Renewal { index: old, waiting, is_concurrent } = renewal;
        let exists = |id| self.outer.catalog.get(id).is_some();
        let buckets = |id| self.outer.catalog.get(id)?.index(id)?.buckets;
        match step.phase {
            BuildPhase::Abandon if step.index == *old => return Ok(()),
            // An earlier try or another statement has published or dropped the copy.
            BuildPhase::Fill(_) | BuildPhase::Publish if !exists(step.index) => {
                self.continue_with([&waiting[..], &[*old]].concat(), *is_concurrent);
                return Ok(());
            }
            BuildPhase::Fill(_) | BuildPhase::Abandon => return self.build(step).await,
            BuildPhase::Renew if !exists(*old) => {}
            BuildPhase::Renew if self.needs_copy(renewal).await? => {
                return self.add_copy(step).await;
            }
            BuildPhase::Renew => self.rebuild(*old).await?,
            // The entries of a copy that has got other buckets are of no use.
            BuildPhase::Publish if !exists(*old) || buckets(*old) != buckets(step.index) => {
                self.drop_items(&[Item::Object(step.index)], "the index", false).await?;
            }
            BuildPhase::Publish => self.take_entries(*old, step.index).await?,
        }
        self.continue_with(waiting.clone(), *is_concurrent);
        Ok(())
    }

    async fn needs_copy(&self, renewal: &Renewal) -> Result<bool> {
        let table = self.object(renewal.index);
        // Its columns may still have NULLs, which only the build of a primary key refuses.
        if table.primary_key().is_some_and(|key| key.id == renewal.index && !key.is_valid) {
            return Ok(false);
        }
        Ok(renewal.is_concurrent || self.is_built_online(&table, false).await?)
    }

    /// Adds an invalid copy of an index. One that exists is shared, because all writers have kept
    /// it.
    async fn add_copy(&mut self, step: &BuildStep) -> Result<()> {
        let table = self.object(step.table);
        let old = table.index(step.index).expect("the caller has found it");
        let fill = |index| Some(BuildStep { index, phase: BuildPhase::Fill(None), ..step.clone() });
        if let Some(copy) = copy_of(&table, old) {
            self.next = fill(copy.id);
            return Ok(());
        }
        let name = name_of_copy(old);
        let is_taken = self.transaction.catalog.find(table.schema, &name).is_some();
        let copy = Index {
            id: self.new_id().await?,
            name: if is_taken { self.choose_name(&table, "", "ccnew") } else { name },
            kind: if old.is_unique() { IndexKind::Unique } else { IndexKind::Plain },
            number: next_number(&table),
            is_valid: false,
            ..old.clone()
        };
        self.next = fill(copy.id);
        self.update(table.id, |table| table.indexes.push(copy)).await
    }

    /// Gives an index the entries of its complete copy, and drops the copy with the old entries.
    async fn take_entries(&mut self, old: Oid, copy: Oid) -> Result<()> {
        let exchange = |table: &mut Object| {
            let [old_number, new_number] =
                [old, copy].map(|id| table.index(id).expect("both exist").number);
            for index in &mut table.indexes {
                if index.id == old {
                    (index.number, index.is_valid) = (new_number, true);
                } else if index.id == copy {
                    index.number = old_number;
                }
            }
        };
        self.update(old, exchange).await?;
        self.drop_items(&[Item::Object(copy)], "the index", false).await
    }
}

//! New indexes, with the entries of the rows that exist.
//!
//! An online build commits the index as invalid, fills it in small transactions, and commits it as
//! valid. Two states suffice, because the guard of the table admits one descriptor at a time.

use std::rc::Rc;

use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{
    binder::{Role, bind_target, define},
    catalog::{
        Definition, Index, IndexKey, IndexKind, Item, KeyValue, Object, Oid, OperatorClass, ROWS,
    },
    expr::Expr,
    syntax::ast::{
        BuildPhase, BuildStep, IndexDefinition, IndexOptions, KeyDefinition, Lock, WaitPolicy,
    },
};
use palisade_sql_values::{
    error::{Result, unsupported},
    types::Value,
};

use super::{definer::Definer, storage::buckets_in};
use crate::{
    executor::WriteSet,
    store::{Cursor, Fault},
};

const MAX_INDEX_COLUMNS: usize = 32;

/// A lone statement builds the index of a larger table online.
const MAX_BLOCKING_ROWS: usize = 10_000;

/// These leave room for the descriptors, and for longer keys, within the limits of a transaction.
const MAX_REWRITTEN_ROWS: usize = 1_040_000;
const MAX_REWRITTEN_BYTES: usize = 128 << 20;

/// The rows of one transaction of an online build. Their entries fit into one entry of the log.
const STEP_ROWS: usize = 1000;

pub(super) fn publish(table: &mut Object, id: Oid) {
    let index = table.indexes.iter_mut().find(|it| it.id == id).expect("the table has it");
    index.is_valid = true;
    index.columns().for_each(|at| table.columns[at].is_nullable &= !index.is_primary());
}

/// Returns a number that no index of a table has.
pub(super) fn next_number(table: &Object) -> u32 {
    table.indexes.iter().map(|index| index.number).fold(ROWS, u32::max) + 1
}

impl Definer<'_, '_> {
    pub(super) async fn create_index(&mut self, index: &IndexDefinition) -> Result<()> {
        let table = self.outer.table(&index.table)?;
        if let Some(name) = &index.name
            && !self.is_free(table.schema, name, index.may_exist)?
        {
            return Ok(());
        }
        self.refuse_pending(table.id)?;
        let keys =
            index.keys.iter().map(|key| self.index_key(&table, key)).collect::<Result<_>>()?;
        let predicate =
            index.predicate.as_ref().map(|it| self.index_expression(&table, it, Role::Condition));
        let kind = if index.is_unique { IndexKind::Unique } else { IndexKind::Plain };
        let new = self.new_index(&table, index.name.as_deref(), kind, keys, &index.options).await?;
        let is_online =
            index.is_concurrent && self.may_continue || self.is_built_online(&table, false).await?;
        self.add_index(
            &table,
            Index { predicate: predicate.transpose()?.map(|it| it.0), is_valid: !is_online, ..new },
            true,
        )
        .await
    }

    /// A default operator class is stored as no class.
    fn index_key(&self, table: &Object, syntax: &KeyDefinition) -> Result<IndexKey> {
        let value = self.key_value(table, &syntax.text)?;
        let mut key = IndexKey { value, direction: syntax.direction, ..IndexKey::of_column(0) };
        match (syntax.collation, self.outer.catalog.collation_of_key(table, &key)) {
            (Some(_), None) if self.outer.settings.is_strict() => {
                let ty = key.described(table).ty;
                fail!(DatatypeMismatch, "collations are not supported by type {ty}")
            }
            (Some(named), Some(own)) if named != own && self.keeps_hints() => {
                key.collation = Some(named);
            }
            _ => {}
        }
        let Some(class) = &syntax.operator_class else { return Ok(key) };
        if !self.outer.is_builtin(class)? {
            fail!(UndefinedObject, "operator class \"{class}\" does not exist");
        }
        let ty = key.described(table).ty;
        match OperatorClass::named(&class.name) {
            Some(known) if known.is_default_of(ty) => return Ok(key),
            Some(known) if !known.accepts(ty) => {
                fail!(DatatypeMismatch, "operator class \"{class}\" does not accept data type {ty}")
            }
            _ => {}
        }
        Ok(IndexKey { operator_class: Some(class.name.clone()), ..key })
    }

    pub(super) fn index_expression(
        &self,
        table: &Object,
        text: &str,
        role: Role<'_>,
    ) -> Result<(Definition, Expr, String)> {
        match define(&self.namespace(), table, text, role)? {
            (_, bound, _) if !bound.is_immutable() => {
                fail!(InvalidObjectDefinition, "functions in an index must be immutable")
            }
            // A later check of the domain would keep the entries of old rows from being removed.
            (_, bound, _) if bound.has_constraints() => {
                unsupported("a cast to a domain in an index")
            }
            defined => Ok(defined),
        }
    }

    pub(super) fn key_value(&self, table: &Object, text: &str) -> Result<KeyValue> {
        let (definition, bound, name) = self.index_expression(table, text, Role::Key)?;
        Ok(bound
            .as_slot()
            .filter(|at| table.columns[*at].ty == bound.ty)
            .map_or(KeyValue::Expression { definition, name, ty: bound.ty }, KeyValue::Column))
    }

    pub(super) async fn new_index(
        &mut self,
        table: &Object,
        name: Option<&str>,
        kind: IndexKind,
        keys: Vec<IndexKey>,
        options: &IndexOptions,
    ) -> Result<Index> {
        if keys.len() + options.included.len() > MAX_INDEX_COLUMNS {
            fail!(TooManyColumns, "cannot use more than {MAX_INDEX_COLUMNS} columns in an index");
        }
        keys.iter().try_for_each(|it| it.check(table))?;
        let included =
            options.included.iter().map(|name| table.column(name)).collect::<Result<_>>()?;
        let key_names = keys.iter().map(|key| key.described(table).name);
        let names: Vec<_> = key_names.chain(options.included.iter().cloned()).collect();
        let numbered = names.iter().enumerate().map(|(at, name)| {
            match names[..at].iter().filter(|it| *it == name).count() {
                0 => name.clone(),
                earlier => format!("{name}{earlier}"),
            }
        });
        let joined = Vec::from_iter(numbered).join("_");
        let name = match (name, kind) {
            (Some(name), _) => self.is_free(table.schema, name, false).map(|_| name.to_owned())?,
            (None, IndexKind::PrimaryKey) => self.choose_name(table, "", "pkey"),
            (None, IndexKind::UniqueConstraint) => self.choose_name(table, &joined, "key"),
            (None, _) => self.choose_name(table, &joined, "idx"),
        };
        Ok(Index {
            id: self.new_id().await?,
            name,
            kind,
            number: next_number(table),
            keys,
            predicate: None,
            is_valid: true,
            included,
            has_equal_nulls: options.has_equal_nulls,
            storage: self.kept_storage(&options.storage)?,
            buckets: buckets_in(&options.storage)?,
            deferral: options.deferral,
        })
    }

    /// A primary key that holds the rows saves each lookup a round trip, so it is built in one
    /// transaction if the rows and all their entries fit into that.
    pub(super) async fn is_built_online(&self, table: &Object, is_primary: bool) -> Result<bool> {
        if !self.may_continue {
            return Ok(false);
        }
        let share = 1 + table.indexes.len();
        let most = if is_primary {
            [MAX_REWRITTEN_ROWS, MAX_REWRITTEN_BYTES].map(|it| it / share)
        } else {
            [MAX_BLOCKING_ROWS, MAX_REWRITTEN_BYTES]
        };
        let [rows, bytes] = self
            .transaction
            .store
            .measure(self.outer.catalog.keys.prefix(&[table.id, ROWS]), most)
            .await?;
        Ok(rows > most[0] || bytes > most[1])
    }

    /// An invalid index is left to later transactions. A primary key has the buckets of its table,
    /// unless it names others.
    pub(super) async fn add_index(
        &mut self,
        table: &Rc<Object>,
        mut index: Index,
        has_rows: bool,
    ) -> Result<()> {
        let (id, is_valid, holds_rows) = (
            index.id,
            index.is_valid,
            index.is_valid && index.is_primary() && index.has_unique_entries(),
        );
        if index.is_primary() {
            index.buckets = index.buckets.or(table.buckets);
        }
        let add = |table: &mut Object| {
            if holds_rows {
                (index.number, table.buckets) = (ROWS, index.buckets.take());
            }
            table.indexes.push(index);
            if is_valid {
                publish(table, id);
            }
        };
        self.update(table.id, add).await?;
        if !is_valid {
            self.next = Some(BuildStep {
                table: table.id,
                index: id,
                phase: BuildPhase::Fill(None),
                rows: 0,
                renewal: None,
            });
        } else if has_rows && holds_rows {
            self.rewrite(table, None).await?;
        } else if has_rows {
            self.fill(id, None, usize::MAX).await?;
        }
        Ok(())
    }

    pub(super) async fn build(&mut self, step: &BuildStep) -> Result<()> {
        let Some(index) = self.outer.catalog.get(step.index).and_then(|it| it.index(step.index))
        else {
            self.transaction.rely_on(&[], true);
            fail!(UndefinedObject, "the index was dropped while it was built")
        };
        self.transaction.rely_on(&[step.table], false);
        match &step.phase {
            BuildPhase::Renew => unreachable!("only REINDEX has this phase"),
            _ if index.is_valid && step.renewal.is_none() => Ok(()),
            // Another `REINDEX` has completed the copy.
            BuildPhase::Fill(_) if index.is_valid => {
                self.next = Some(BuildStep { phase: BuildPhase::Publish, ..step.clone() });
                Ok(())
            }
            BuildPhase::Publish => self.update(step.table, |it| publish(it, step.index)).await,
            BuildPhase::Abandon => {
                self.drop_items(&[Item::Object(step.index)], "the index", false).await
            }
            BuildPhase::Fill(after) => {
                let (rows, last) = self.fill(step.index, after.as_deref(), STEP_ROWS).await?;
                let phase =
                    if last.is_some() { BuildPhase::Fill(last) } else { BuildPhase::Publish };
                self.next = Some(BuildStep { phase, rows: step.rows + rows, ..step.clone() });
                Ok(())
            }
        }
    }

    /// Locks rows and writes their entries. Returns their number, and the last key if more follow.
    pub(super) async fn fill(
        &mut self,
        id: Oid,
        after: Option<&[u8]>,
        max_rows: usize,
    ) -> Result<(usize, Option<Vec<u8>>)> {
        let (namespace, object) = (self.namespace(), self.object(id));
        let (at, index) =
            object.indexes.iter().enumerate().find(|it| it.1.id == id).expect("it has it");
        let target = bind_target(&namespace, &object)?;
        let (table, mut row) = (&target.table, vec![Value::Null; object.columns.len()]);
        let mut cursor = Cursor::over(table.prefix(ROWS));
        after.into_iter().for_each(|key| _ = cursor.advance(Some(&key.to_vec().into())));
        let (mut batch, mut rows, mut last) = (WriteSet::new(&target, &namespace), 0, None);
        let is_planted = self.transaction.store.planted.is(Fault::UnlockedBuild);
        let lock = is_planted.then_some(Lock { policy: WaitPolicy::SkipLocked, ..Lock::default() });
        while !cursor.has_ended() && rows < max_rows {
            let page_rows = (max_rows - rows).min(MAX_PAGE_ROWS as usize) as u32;
            for (key, value) in self.transaction.page(&mut cursor, page_rows, lock).await? {
                table.decode((&key, &value), |_| true, &mut row)?;
                if let Some(entry) = target.entry(at, (table.row_key(&key), &row), &namespace)? {
                    // A writer may have added it already.
                    if !index.is_valid {
                        batch.remove_entry(at, entry.clone(), &key)?;
                    }
                    batch.add_entry(at, entry, (&key, &row))?;
                }
                (rows, last) = (rows + 1, Some(key));
            }
            tokio::task::yield_now().await;
        }
        // The checks of uniqueness need no reads in a span that the transaction has cleared.
        if index.is_valid && index.has_unique_entries() && rows > 0 {
            self.transaction.clear_index(object.id, index.number).await?;
        }
        WriteSet::apply(&mut [batch], self.transaction).await?;
        if index.is_checked_later() {
            self.nested().validate_key(&object, index).await?;
        }
        Ok((rows, last.filter(|_| !cursor.has_ended()).map(Vec::from)))
    }
}

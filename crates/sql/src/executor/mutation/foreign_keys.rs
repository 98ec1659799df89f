//! The actions and checks of foreign keys, after the writes of a statement.
//!
//! Invariant: at a commit, no value that the transaction has given to a child or taken from a
//! parent has a child and no parent. One check serves both: it locks the keys of the parents, and
//! searches for children only where a parent is absent. Actions come before checks.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_client::MAX_KEY_BYTES;
use palisade_sql_plan::{
    catalog::{ForeignKey, Index, Namespace, Object, Oid, rows::Table},
    settings::Settings,
    syntax::ast::ReferentialAction,
};
use palisade_sql_values::{
    error::{Error, Field, Result, unsupported},
    keywords::quote_identifier,
    types::{Row, Type, Value},
};

use super::{
    nested::Nested,
    write_set::{KeyEvent, KeyEvents},
};
use crate::{
    executor::{
        recorded::Recorded,
        session_values::{Effects, SessionValues, StatementSettings},
    },
    planning::{KeyAction, KeyStatement},
    scoped_settings::ScopedSettings,
    slices::{ROW_WORK, spend},
    store::{Fault, KeyCheck, Transaction},
};

/// The parents that one round trip locks, at most.
const BATCH_KEYS: usize = 1024;

/// The work of starting a prepared statement.
const STATEMENT_WORK: usize = 20 * ROW_WORK;

/// A foreign key with its tables.
struct Link {
    key: ForeignKey,
    child: Rc<Object>,
    parent: Rc<Object>,
    namespace: Namespace,
}

impl Link {
    fn name_of(&self, table: &Object) -> String {
        self.namespace.qualified_name(table.id).expect("it is in the catalog")
    }

    /// Returns the types of an old and of a new key. Their integers may be those of either table.
    fn types(&self) -> Vec<Type> {
        let types = self.key.columns.iter().map(|at| self.child.columns[*at].ty);
        Vec::from_iter(types.map(|ty| if ty.is_integer() { Type::Int8 } else { ty })).repeat(2)
    }

    /// Joins a text for the number and the quoted name of each column of the child.
    fn list(&self, separator: &str, item: impl Fn(usize, String) -> String) -> String {
        let names =
            self.key.columns.iter().map(|at| quote_identifier(&self.child.columns[*at].name));
        Vec::from_iter(names.enumerate().map(|(number, name)| item(number, name))).join(separator)
    }

    /// Returns the statement that applies an action to the children of some keys.
    fn text_of(&self, action: KeyAction) -> String {
        let child = self.name_of(&self.child);
        let matches = self.list(" AND ", |number, name| format!("c.{name} = keys.k{number}"));
        let update = |value: &dyn Fn(usize) -> String| {
            let assignments = self.list(", ", |number, name| format!("{name} = {}", value(number)));
            format!("UPDATE {child} c SET {assignments} FROM keys WHERE {matches}")
        };
        match action {
            KeyAction::Find => format!("{} JOIN keys ON {matches} LIMIT 1", self.children()),
            KeyAction::Delete => format!("DELETE FROM {child} c USING keys WHERE {matches}"),
            KeyAction::SetNewKey => {
                update(&|number| format!("keys.k{}", self.key.columns.len() + number))
            }
            KeyAction::SetNull => update(&|_| "NULL".to_owned()),
            KeyAction::SetDefault => update(&|_| "DEFAULT".to_owned()),
        }
    }

    /// Returns the entries of the parent's index for some values, with which each row begins.
    fn parent_entries(&self, keys: &[Row]) -> Result<Vec<Bytes>> {
        let table = Table { object: self.parent.clone(), catalog: self.namespace.catalog.clone() };
        let index = self.parent_index();
        let order = index
            .columns()
            .filter_map(|at| self.key.parent_columns.iter().position(|it| *it == at));
        let entry = |key: &Row| match table.entry(index, order.clone().map(|at| &key[at]), &[]) {
            // No stored key is as long as a cut one.
            (entry, true) => Ok(entry.slice(..entry.len().min(MAX_KEY_BYTES))),
            // `MATCH FULL` refuses a key that is partly NULL.
            (_, false) => Err(self.violation(key, false)),
        };
        keys.iter().map(entry).collect()
    }

    fn parent_index(&self) -> &Index {
        self.parent.index(self.key.parent_index).expect("the foreign key depends on it")
    }

    /// Returns a query for the keys of the children.
    fn children(&self) -> String {
        format!(
            "SELECT {} FROM {} c",
            self.list(", ", |_, name| format!("c.{name}")),
            self.name_of(&self.child)
        )
    }

    /// A cascade maps all old keys at once. If a new key is also an old one, a second foreign key
    /// on the same columns could map it again.
    fn refuse_repeated_cascade(&self, keys: &[Row]) -> Result<()> {
        let pairs = keys.iter().map(|it| it.split_at(self.key.columns.len()));
        let old = BTreeSet::from_iter(pairs.clone().map(|it| it.0));
        let own = self
            .child
            .foreign_keys
            .iter()
            .filter(|it| it.id != self.key.id)
            .flat_map(|it| &it.columns);
        let referring =
            self.namespace.catalog.references_to(self.child.id).flat_map(|it| &it.1.parent_columns);
        if own.chain(referring).any(|at| self.key.columns.contains(at)) && { pairs }
            .any(|it| old.contains(it.1))
        {
            return unsupported(
                "a cascade through several foreign keys in which one row takes the key of another",
            );
        }
        Ok(())
    }

    fn violation(&self, values: &[Value], is_removal: bool) -> Error {
        let (name, child, parent) = (&self.key.name, &self.child.name, &self.parent.name);
        let violates = format!("violates foreign key constraint \"{name}\"");
        let (table, columns, message, reason) = if is_removal {
            let message =
                format!("update or delete on table \"{parent}\" {violates} on table \"{child}\"");
            (
                &self.parent,
                &self.key.parent_columns,
                message,
                format!("still referenced from table \"{child}\""),
            )
        } else {
            let message = format!("insert or update on table \"{child}\" {violates}");
            (&self.child, &self.key.columns, message, format!("not present in table \"{parent}\""))
        };
        let (columns, style) =
            (columns.iter().map(|at| &table.columns[*at]), &self.namespace.style);
        let names = Vec::from_iter(columns.clone().map(|it| &*it.name)).join(", ");
        let values =
            Vec::from_iter(columns.zip(values).map(|(it, value)| it.ty.describe(value, style)));
        let error = error!(ForeignKeyViolation, "{message}").with(
            Field::Detail,
            format_args!("Key ({names})=({}) is {reason}.", values.join(", ")),
        );
        self.namespace.catalog.with_table(error, &self.child).with(Field::Constraint, name)
    }
}

/// Does the checks that have waited for the commit.
pub(crate) async fn check_deferred(
    transaction: &mut Transaction,
    session: &mut SessionValues,
) -> Result<()> {
    if transaction.deferred.pending().next().is_none() {
        return Ok(());
    }
    if transaction.has_increments() {
        Box::pin(transaction.lock_increments()).await?;
    }
    // The checks name their schemas, and call no function.
    let namespace = Namespace::new(transaction.catalog.clone(), Rc::new(Settings::new("")), 0);
    let effects = Effects {
        recorded: &mut Recorded::default(),
        session,
        settings: &mut StatementSettings::new(ScopedSettings::new(namespace.settings.clone())),
    };
    Nested::new(&namespace, transaction, effects).check_pending(None).await
}

impl Nested<'_> {
    /// Returns `None` for a foreign key that was dropped, and for a unique key.
    fn link(&mut self, id: Oid) -> Option<Link> {
        let (child, key) = self.namespace.catalog.foreign_key(id)?;
        let parent = self.namespace.catalog.get(key.parent)?.clone();
        self.transaction.rely_on(&[child.id, parent.id], false);
        Some(Link {
            key: key.clone(),
            child: child.clone(),
            parent,
            namespace: self.namespace.clone(),
        })
    }

    pub(super) async fn enforce(&mut self, events: Vec<((Oid, KeyEvent), Vec<Row>)>) -> Result<()> {
        let (mut events, mut checks) = (VecDeque::from(events), Vec::new());
        while let Some(((constraint, event), mut keys)) = events.pop_front() {
            let deferral = self.namespace.catalog.deferral_of(constraint);
            let is_deferred = self.transaction.deferred.defers(constraint, deferral);
            let Some(link) = self.link(constraint) else {
                assert_eq!(event, KeyEvent::KeyWritten, "the catalog is that of the event");
                let keys = self.duplicates(constraint, keys).await?;
                let check = KeyCheck { constraint, is_removal: false, keys };
                if !is_deferred {
                    checks.push(check);
                } else if !check.keys.is_empty() {
                    self.transaction.deferred.push(check)?;
                }
                continue;
            };
            let action = match event {
                KeyEvent::ParentDeleted => link.key.options.on_delete,
                KeyEvent::ParentUpdated => link.key.options.on_update,
                KeyEvent::ChildWritten | KeyEvent::KeyWritten => ReferentialAction::NoAction,
            };
            // New children wait for this lock. A `DELETE` has it on the keys of its rows already.
            if event == KeyEvent::ParentUpdated
                || event == KeyEvent::ParentDeleted && !link.parent_index().holds_rows()
            {
                self.transaction.lock_deleted(&link.parent_entries(&keys)?).await?;
            }
            events.extend(self.act(&link, action, event, &keys).await?);
            // A default, or a new key after its rounding, may be the key that has gone.
            if matches!(
                (action, event),
                (ReferentialAction::NoAction | ReferentialAction::SetDefault, _)
                    | (ReferentialAction::Cascade, KeyEvent::ParentUpdated)
            ) {
                keys.iter_mut().for_each(|it| it.truncate(link.key.columns.len()));
                let check =
                    KeyCheck { constraint, is_removal: event != KeyEvent::ChildWritten, keys };
                if action == ReferentialAction::NoAction && is_deferred {
                    self.transaction.deferred.push(check)?;
                } else {
                    checks.push(check);
                }
            }
        }
        self.check_all(checks).await
    }

    async fn act(
        &mut self,
        link: &Link,
        action: ReferentialAction,
        event: KeyEvent,
        keys: &[Row],
    ) -> Result<KeyEvents> {
        let action = match (action, event) {
            (ReferentialAction::NoAction, _) => return Ok(KeyEvents::new()),
            (ReferentialAction::Restrict, _) => {
                return self
                    .refuse_children(link, keys.to_vec(), true)
                    .await
                    .map(|()| KeyEvents::new());
            }
            (ReferentialAction::Cascade, KeyEvent::ParentDeleted) => KeyAction::Delete,
            (ReferentialAction::Cascade, _) => {
                link.refuse_repeated_cascade(keys)?;
                KeyAction::SetNewKey
            }
            (ReferentialAction::SetNull, _) => KeyAction::SetNull,
            (ReferentialAction::SetDefault, _) => KeyAction::SetDefault,
        };
        let (_, events) = self.apply_to_children(link, action, keys.to_vec()).await?;
        Ok(events)
    }

    async fn apply_to_children(
        &mut self,
        link: &Link,
        action: KeyAction,
        keys: Vec<Row>,
    ) -> Result<(Vec<Row>, KeyEvents)> {
        // A cascade may be long, and read nothing but the transaction's own writes.
        spend(STATEMENT_WORK).await;
        let statement = KeyStatement { foreign_key: link.key.id, action };
        self.run_for_keys(statement, || (link.text_of(action), link.types()), keys).await
    }

    /// Does the deferred checks of one constraint, or of all.
    pub(crate) fn check_pending(
        &mut self,
        constraint: Option<Oid>,
    ) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let due = self
                .transaction
                .deferred
                .pending()
                .filter(|it| constraint.is_none_or(|id| id == it.constraint));
            let checks = due.cloned().collect();
            self.check_all(checks).await
        })
    }

    async fn check_all(&mut self, checks: Vec<KeyCheck>) -> Result<()> {
        let mut merged = BTreeMap::<_, Vec<Row>>::new();
        for KeyCheck { constraint, is_removal, keys } in checks {
            merged.entry((constraint, is_removal)).or_default().extend(keys);
        }
        for ((constraint, is_removal), keys) in merged {
            let Some(link) = self.link(constraint) else {
                self.refuse_duplicates(constraint, keys).await?;
                continue;
            };
            if is_removal || !self.transaction.store.planted.is(Fault::UncheckedParent) {
                let orphaned = self.without_parent(&link, keys).await?;
                self.refuse_children(&link, orphaned, is_removal).await?;
            }
        }
        Ok(())
    }

    /// Locks the parents of some keys, and returns the keys that have none.
    async fn without_parent(&mut self, link: &Link, mut keys: Vec<Row>) -> Result<Vec<Row>> {
        keys.sort_unstable();
        keys.dedup();
        let mut absent = Vec::new();
        for keys in keys.chunks(BATCH_KEYS) {
            let entries = link.parent_entries(keys)?;
            let parents = if self.transaction.store.planted.is(Fault::UnlockedCheck) {
                self.transaction.get_many(&entries, None).await?
            } else {
                self.transaction.find_keys(&entries).await?
            };
            absent.extend(
                keys.iter().zip(parents).filter(|it| it.1.is_none()).map(|it| it.0.clone()),
            );
        }
        Ok(absent)
    }

    async fn refuse_children(
        &mut self,
        link: &Link,
        keys: Vec<Row>,
        is_removal: bool,
    ) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let (rows, _) = self.apply_to_children(link, KeyAction::Find, keys).await?;
        rows.first().map_or(Ok(()), |row| Err(link.violation(row, is_removal)))
    }

    /// Checks all rows of the child.
    pub(crate) async fn validate(&mut self, foreign_key: Oid) -> Result<()> {
        let link = self.link(foreign_key).expect("the caller has found it");
        let of_parent = |number: usize| {
            quote_identifier(&link.parent.columns[link.key.parent_columns[number]].name)
        };
        let separator = if link.key.options.is_full_match { " OR " } else { " AND " };
        let query = format!(
            "{} LEFT JOIN {} p ON {} WHERE p.{} IS NULL AND ({})",
            link.children(),
            link.name_of(&link.parent),
            link.list(" AND ", |number, name| format!("c.{name} = p.{}", of_parent(number))),
            of_parent(0),
            link.list(separator, |_, name| format!("c.{name} IS NOT NULL"))
        );
        self.first_row(&query).await?.map_or(Ok(()), |row| Err(link.violation(&row, false)))
    }
}

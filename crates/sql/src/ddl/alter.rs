//! The order of the actions of `ALTER`, and the changes of names and comments.

use std::{collections::BTreeSet, slice};

use palisade_sql_plan::{
    binder::{Role, define},
    catalog::{Body, Definition, Item, Object, Oid},
    syntax::ast::{Alteration, ColumnChange, Name, ObjectKind, Part, Rule, TableChange},
};
use palisade_sql_values::error::{Code, Result, unsupported};

use super::{constraints::check_name, definer::Definer};

/// Removals come first, and foreign keys last, as in PostgreSQL.
fn pass(action: &Alteration) -> u8 {
    let (Alteration::Table(change) | Alteration::Fields(change)) = action else { return 0 };
    match change {
        TableChange::Drop { .. }
        | TableChange::Column(
            _,
            ColumnChange::Default(None)
            | ColumnChange::Nullable(true)
            | ColumnChange::DropIdentity { .. },
        ) => 0,
        TableChange::Column(_, ColumnChange::Type { .. }) => 1,
        TableChange::AddColumn { .. } => 2,
        TableChange::Column(_, ColumnChange::Nullable(false)) => 3,
        TableChange::AddConstraint(it) if matches!(it.rule, Rule::Key { .. }) => 3,
        _ => 4,
    }
}

fn item_of(table: &Object, part: &Part) -> Result<Item> {
    match part {
        Part::Column(name) => Ok(Item::Column(table.id, table.column(name)?)),
        Part::Constraint(name) => table.constraint(name).map(Item::Constraint),
    }
}

impl Definer<'_, '_> {
    /// Checks the kind of an object. For its names, any relation counts as a table or an index.
    fn check_kind(&self, id: Oid, kind: ObjectKind, takes_any: bool) -> Result<()> {
        let relations =
            [ObjectKind::Table, ObjectKind::View, ObjectKind::Sequence, ObjectKind::Index];
        let is_other = takes_any
            && matches!(kind, ObjectKind::Table | ObjectKind::Index)
            && relations.into_iter().any(|other| self.outer.object(id, other).is_ok());
        if is_other { Ok(()) } else { self.outer.object(id, kind).map(drop) }
    }

    pub(super) async fn alter(
        &mut self,
        kind: ObjectKind,
        id: Oid,
        actions: &[Alteration],
    ) -> Result<()> {
        let (mut actions, mut retyped) = (Vec::from_iter(actions), Vec::new());
        self.may_continue &=
            matches!(actions[..], [Alteration::Table(TableChange::AddConstraint(_))]);
        actions.sort_by_key(|it| pass(it));
        let is_of_table = |it: &&Alteration| matches!(it, Alteration::Table(_));
        let is_of_default = |action: &&Alteration| {
            matches!(action, Alteration::Table(TableChange::Column(_, ColumnChange::Default(_))))
        };
        if self.object(id).kind() == ObjectKind::View && actions.iter().all(is_of_default) {
            return unsupported("a default of a view's column");
        }
        self.check_kind(id, kind, !actions.iter().any(is_of_table))?;
        for action in actions {
            match action {
                Alteration::Rename(name) => self.rename(id, name).await?,
                Alteration::Hint(None) => {}
                Alteration::SetStorage(added) => self.change_storage(id, added, added).await?,
                Alteration::ResetStorage(removed) => self.change_storage(id, removed, &[]).await?,
                _ if self.object(id).id != id => return unsupported("this change of an index"),
                Alteration::Hint(Some(column)) => _ = self.object(id).column(column)?,
                Alteration::Domain(change) => Box::pin(self.change_domain(id, change)).await?,
                Alteration::Fields(change) => Box::pin(self.change_fields(id, change)).await?,
                Alteration::SetSchema(name) => self.set_schema(id, name).await?,
                Alteration::RenamePart(part, name) => self.rename_part(id, part, name).await?,
                Alteration::Sequence(options) => self.alter_sequence(id, options).await?,
                Alteration::RenameLabel(old, new) => self.rename_label(id, old, new).await?,
                Alteration::AddLabel { label, may_exist, neighbour } => {
                    self.add_label(id, label, *may_exist, neighbour.as_ref()).await?;
                }
                Alteration::Table(change) => {
                    self.refuse_pending(id)?;
                    if let TableChange::Column(name, ColumnChange::Type { using, .. }) = change {
                        self.note_retyped(id, name, using.as_deref(), &mut retyped)?;
                    }
                    Box::pin(self.change_table(id, change)).await?;
                }
            }
        }
        self.recheck_foreign_keys(id, &retyped).await
    }

    /// Types change one after the other, but each `USING` means the values from before all.
    fn note_retyped(
        &self,
        id: Oid,
        name: &str,
        using: Option<&str>,
        retyped: &mut Vec<usize>,
    ) -> Result<()> {
        let table = self.object(id);
        let using = using.map(|text| self.using(&table, text)).transpose()?;
        let at = table.column(name)?;
        if using
            .iter()
            .flat_map(|using| using.columns(id))
            .chain([at])
            .any(|it| retyped.contains(&it))
        {
            return unsupported("the use of a column whose type changes in the same statement");
        }
        retyped.push(at);
        Ok(())
    }

    /// Checks the expression of `USING`. The columns that the statement drops are gone by then.
    fn using(&self, table: &Object, text: &str) -> Result<Definition> {
        let before = self.outer.catalog.get(table.id).expect("the statement has found it");
        match define(&self.namespace(), table, text, Role::Key) {
            Ok((definition, ..)) => Ok(definition),
            Err(_) if define(self.outer, before, text, Role::Key).is_ok() => {
                unsupported("the use of a column that the same statement drops")
            }
            Err(error) => Err(error),
        }
    }

    async fn recheck_foreign_keys(&mut self, id: Oid, retyped: &[usize]) -> Result<()> {
        let (table, catalog) = (self.object(id), self.transaction.catalog.clone());
        let has_any = |columns: &[usize]| columns.iter().any(|it| retyped.contains(it));
        let own =
            table.foreign_keys.iter().filter(|it| has_any(&it.columns)).map(|it| (&table, it));
        for (child, key) in
            own.chain(catalog.references_to(id).filter(|it| has_any(&it.1.parent_columns)))
        {
            [child.id, key.parent].into_iter().try_for_each(|it| self.refuse_pending(it))?;
            self.check_foreign_key(key.id)?;
            if key.is_valid {
                self.check_rows(child.id, key.id).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn change_table(&mut self, id: Oid, change: &TableChange) -> Result<()> {
        let table = self.object(id);
        match change {
            TableChange::Drop { part, may_be_absent, cascades } => {
                let (Part::Column(name) | Part::Constraint(name)) = part;
                let item = self.unless_skipped(item_of(&table, part), *may_be_absent)?;
                let dropped =
                    table.foreign_keys.iter().find(|it| item == Some(Item::Constraint(it.id)));
                dropped.map_or(Ok(()), |it| self.refuse_pending(it.parent))?;
                self.drop_items(
                    item.as_slice(),
                    &format!("{name} of table {}", table.name),
                    *cascades,
                )
                .await
            }
            TableChange::AddColumn { column, may_exist: true, .. }
                if table.column(&column.name).is_ok() =>
            {
                self.skip(
                    Code::DuplicateColumn,
                    format_args!("column \"{}\" already exists", column.name),
                )
            }
            TableChange::AddColumn { column, constraints, .. } => {
                self.add_column(id, column, constraints).await
            }
            TableChange::Column(name, change) => self.change_column(id, name, change).await,
            TableChange::AddConstraint(it) => {
                self.add_constraints(id, slice::from_ref(it), true).await
            }
            TableChange::ValidateConstraint(name) => self.validate_constraint(&table, name).await,
            TableChange::SetDeferral(name, deferral) => {
                self.set_deferral(&table, name, *deferral).await
            }
        }
    }

    async fn rename(&mut self, id: Oid, name: &str) -> Result<()> {
        let (object, catalog) = (self.object(id), &self.outer.catalog);
        self.is_free(object.schema, name, false)?;
        if object.index(id).is_some_and(|it| it.is_constraint()) {
            check_name(&object, name)?;
        }
        // A schema may enter or leave a search path.
        let members = catalog.objects().filter(|it| it.schema == id).flat_map(|it| it.names());
        self.transaction
            .invalidate(BTreeSet::from_iter(members.flat_map(|it| catalog.namesakes(it.1))))
            .await?;
        self.update(id, |it| it.rename(id, name)).await
    }

    async fn rename_part(&mut self, id: Oid, part: &Part, name: &str) -> Result<()> {
        let table = self.object(id);
        if table.body == Body::Composite {
            self.refuse_definitions(&table)?;
        }
        match part {
            Part::Column(_) if table.body == Body::Domain => {
                fail!(WrongObjectType, "\"{}\" is no composite type", table.name)
            }
            Part::Column(old) => match (table.column(old)?, table.column(name)) {
                _ if table.body == Body::Table
                    && let Err(error) = self.check_column_name(name) =>
                {
                    Err(error)
                }
                (_, Ok(_)) => fail!(DuplicateColumn, "column \"{name}\" already exists"),
                (at, _) => self.update(id, |it| it.columns[at].name = name.to_owned()).await,
            },
            Part::Constraint(old) => match table.constraint(old)? {
                key if table.index(key).is_some() => self.rename(key, name).await,
                other => {
                    check_name(&table, name)?;
                    self.update(id, |it| it.rename(other, name)).await
                }
            },
        }
    }

    /// The sequences of a table move with it.
    async fn set_schema(&mut self, id: Oid, name: &str) -> Result<()> {
        let schema = self.outer.schema(name)?;
        if self.object(schema).is_system() {
            return unsupported(format_args!("an object of a user in {name}"));
        }
        if self.object(id).guard() != id {
            fail!(NotSupported, "cannot move an owned sequence into another schema");
        }
        for object in
            self.outer.catalog.objects().filter(|it| it.guard() == id && it.schema != schema)
        {
            object.names().try_for_each(|(_, name)| self.is_free(schema, name, false).map(drop))?;
            self.update(object.id, |it| it.schema = schema).await?;
        }
        Ok(())
    }

    pub(super) async fn comment(
        &mut self,
        kind: ObjectKind,
        name: &Name,
        part: Option<&Part>,
        text: &str,
    ) -> Result<()> {
        let id = self.find_to_change(kind, name, false)?.expect("it may not be absent");
        let is_field =
            matches!(part, Some(Part::Column(_))) && self.object(id).body == Body::Composite;
        if !is_field {
            self.check_kind(id, kind, part.is_some() && self.object(id).id == id)?;
        }
        let item = part.map_or(Ok(Item::Object(id)), |part| item_of(&self.object(id), part))?;
        let set = |object: &mut Object| match text {
            "" => _ = object.comments.remove(&item),
            _ => _ = object.comments.insert(item, text.to_owned()),
        };
        self.update(id, set).await
    }
}

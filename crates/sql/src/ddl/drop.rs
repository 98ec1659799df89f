//! `DROP` and `TRUNCATE`.

use std::collections::BTreeSet;

use palisade_sql_plan::{
    binder::bind_over_keys,
    catalog::{Body, Column, Item, Object, Oid},
    syntax::ast::{Name, ObjectKind},
};
use palisade_sql_values::{
    error::Result,
    types::{Modifier, Type},
};

use super::{definer::Definer, reindex::copy_of};

/// Returns a table without some of its parts. Rows keep the values of dropped columns.
fn without(mut table: Object, doomed: &BTreeSet<Item>) -> Object {
    table.indexes.retain(|it| !doomed.contains(&Item::Object(it.id)));
    table.checks.retain(|it| !doomed.contains(&Item::Constraint(it.id)));
    table.foreign_keys.retain(|it| !doomed.contains(&Item::Constraint(it.id)));
    table.comments.retain(|item, _| !doomed.contains(item));
    for (at, column) in table.columns.iter_mut().enumerate() {
        column.default.take_if(|_| doomed.contains(&Item::Default(table.id, at)));
        if doomed.contains(&Item::Column(table.id, at)) {
            let name = format!("........pg.dropped.{}........", at + 1);
            // The type may be dropped too, and its values are skipped like those of these.
            let ty = match column.ty {
                Type::Enum(_) => Type::Int8,
                ty if ty.descriptor().is_some() => Type::Bytea,
                ty => ty,
            };
            *column = Column { is_dropped: true, ..Column::new(&name, ty, Modifier::NONE) };
        }
    }
    table
}

impl Definer<'_, '_> {
    pub(super) async fn drop(
        &mut self,
        kind: ObjectKind,
        names: &[Name],
        may_be_absent: bool,
        cascades: bool,
    ) -> Result<()> {
        let mut items = Vec::new();
        for name in names {
            if kind == ObjectKind::Database
                && self.transaction.drop_database(&name.to_string()).await?
            {
                continue;
            }
            let Some(id) = self.find(kind, name, may_be_absent)? else { continue };
            let table = self.object(self.outer.object(id, kind)?.guard());
            if table.index(id).is_some_and(|it| it.is_constraint())
                || table.columns.iter().any(|it| it.identity_sequence() == Some(id))
            {
                fail!(
                    DependentObjects,
                    "cannot drop {kind} {name} because {} requires it",
                    table.name
                );
            }
            items.push(Item::Object(id));
        }
        self.drop_items(&items, &format!("{kind} {}", names[0]), cascades).await
    }

    pub(super) async fn drop_items(
        &mut self,
        items: &[Item],
        title: &str,
        cascades: bool,
    ) -> Result<()> {
        let catalog = self.transaction.catalog.clone();
        let (doomed, allowed) =
            (catalog.with_dependents(items, true), catalog.with_dependents(items, cascades));
        if let Some(other) = doomed.difference(&allowed).find_map(|item| catalog.holder(*item)) {
            fail!(DependentObjects, "cannot drop {title} because {} depends on it", other.name);
        }
        let ids =
            BTreeSet::from_iter(doomed.iter().filter_map(|item| Some(catalog.holder(*item)?.id)));
        let (whole, partly): (Vec<_>, Vec<_>) =
            ids.into_iter().partition(|id| doomed.contains(&Item::Object(*id)));
        whole.iter().try_for_each(|id| self.refuse_pending(*id))?;
        // A rewrite still needs the types of the old columns.
        for id in &partly {
            self.drop_parts(*id, &doomed).await?;
        }
        let is_composite = |id: &Oid| self.object(*id).body == Body::Composite;
        let composites = Vec::from_iter(partly.into_iter().filter(is_composite));
        for id in whole {
            let object = self.object(id);
            if object.kind() == ObjectKind::Table {
                self.transaction.clear_table(id).await?;
            }
            self.transaction.remove_object(&object).await?;
        }
        for id in composites {
            self.refuse_definitions(&self.object(id))?;
            self.refuse_keys(&self.object(id))?;
            self.check_constants(id)?;
        }
        Ok(())
    }

    async fn drop_parts(&mut self, id: Oid, doomed: &BTreeSet<Item>) -> Result<()> {
        let old = self.object(id);
        let indexes = old.indexes.iter().filter(|index| doomed.contains(&Item::Object(index.id)));
        let copies = indexes.filter_map(|index| Some(Item::Object(copy_of(&old, index)?.id)));
        let doomed = &doomed.iter().copied().chain(copies).collect();
        self.transaction.put_object(without((*old).clone(), doomed)).await?;
        for index in old.indexes.iter().filter(|it| doomed.contains(&Item::Object(it.id))) {
            if index.is_primary() {
                self.check_views(id, doomed)?;
            }
            if index.holds_rows() {
                self.rewrite(&old, None).await?;
            } else {
                self.transaction.clear_index(id, index.number).await?;
            }
        }
        Ok(())
    }

    /// The `GROUP BY` of a view may rely on the primary key of a table.
    fn check_views(&self, table: Oid, doomed: &BTreeSet<Item>) -> Result<()> {
        let namespace = self.namespace();
        let views = namespace.catalog.objects().filter(|it| it.kind() == ObjectKind::View);
        for view in views
            .filter(|it| it.uses(Item::Object(table)) && !doomed.contains(&Item::Object(it.id)))
        {
            let name = namespace.qualified_name(view.id).expect("it is in the catalog");
            if bind_over_keys(&format!("TABLE {name}"), &[], &namespace).is_err() {
                fail!(DependentObjects, "view {name} depends on the primary key: drop it first");
            }
        }
        Ok(())
    }

    pub(super) async fn truncate(
        &mut self,
        names: &[Name],
        restarts_identity: bool,
        cascades: bool,
    ) -> Result<()> {
        let catalog = &self.outer.catalog;
        let mut all: BTreeSet<_> =
            names.iter().map(|it| Ok(self.outer.table(it)?.id)).collect::<Result<_>>()?;
        let mut left = all.clone();
        while let Some(id) = left.pop_first() {
            for (child, _) in catalog.references_to(id).filter(|it| all.insert(it.0.id)) {
                if !cascades {
                    fail!(NotSupported, "cannot truncate a table that {} references", child.name);
                }
                left.insert(child.id);
            }
            self.refuse_pending(id)?;
            self.transaction.invalidate([id].into()).await?;
            self.transaction.clear_table(id).await?;
            for object in catalog.objects().filter(|it| restarts_identity && it.guard() == id) {
                if let Some(sequence) = object.sequence() {
                    self.effects.restart(self.transaction, object, (sequence.start, false)).await?;
                }
            }
        }
        Ok(())
    }
}

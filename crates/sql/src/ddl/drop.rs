//! `DROP` and `TRUNCATE`.

use super::definer::Definer;
use crate::{
    catalog::{Body, Object, Oid},
    error::{Code, Error, Result},
    syntax::ast::{Name, ObjectKind},
};

impl Definer<'_, '_> {
    /// Adds the objects that can't exist without these: sequences, views, and a schema's content.
    pub(super) fn dependents(&self, mut ids: Vec<Oid>) -> Vec<Oid> {
        let mut at = 0;
        while let Some(&id) = ids.get(at) {
            let depends = |it: &Object| {
                it.schema == id
                    || is_owned_by(it, &[id])
                    || it.kind() == ObjectKind::View && it.uses(id)
            };
            let new = Vec::from_iter(
                self.transaction
                    .catalog
                    .objects()
                    .filter(|it| depends(it) && !ids.contains(&it.id))
                    .map(|it| it.id),
            );
            ids.extend(new);
            at += 1;
        }
        ids
    }

    pub(super) async fn drop(
        &mut self,
        kind: ObjectKind,
        names: &[Name],
        may_be_absent: bool,
        cascades: bool,
    ) -> Result<()> {
        let mut named = Vec::new();
        for name in names {
            let (found, code) = match kind {
                ObjectKind::Database
                    if self.transaction.drop_database(&name.to_string()).await? =>
                {
                    continue;
                }
                ObjectKind::Database => (None, Code::UndefinedDatabase),
                ObjectKind::Schema => {
                    (self.outer.catalog.schema(&name.to_string()), Code::UndefinedSchema)
                }
                ObjectKind::Index => (self.outer.find(name)?, Code::UndefinedObject),
                _ => (self.outer.find(name)?, Code::UndefinedTable),
            };
            match (found, format!("{kind} \"{name}\" does not exist")) {
                (Some(id), _) => {
                    self.outer.object(id, kind)?;
                    named.extend(Some(id).filter(|id| !named.contains(id)));
                }
                (None, message) if may_be_absent => self.skip(Code::Success, message)?,
                (None, message) => return Err(Error::new(code, message)),
            }
        }
        let (catalog, doomed) = (self.transaction.catalog.clone(), self.dependents(named.clone()));
        let is_doomed = |it: &Object| doomed.contains(&it.id);
        let users = Vec::from_iter(
            catalog.objects().filter(|it| !is_doomed(it) && doomed.iter().any(|id| it.uses(*id))),
        );
        let implied = doomed[named.len()..]
            .iter()
            .filter_map(|id| catalog.get(*id))
            .filter(|it| !is_owned_by(it, &named));
        if let Some(other) = implied.chain(users.iter().copied()).next().filter(|_| !cascades) {
            fail!(
                DependentObjects,
                "cannot drop {kind} {} because {} {} depends on it",
                names[0],
                other.kind(),
                other.name
            );
        }
        for user in users {
            let mut table = (**user).clone();
            table.checks.retain(|check| !doomed.iter().any(|id| check.condition.uses(*id)));
            for column in &mut table.columns {
                let lost =
                    column.default.take_if(|default| doomed.iter().any(|id| default.uses(*id)));
                if lost.is_some() && column.identity.is_some() {
                    fail!(
                        DependentObjects,
                        "column {} of table {} requires its sequence",
                        column.name,
                        table.name
                    );
                }
            }
            self.transaction.put_object(table).await?;
        }
        for id in doomed {
            self.remove(id).await?;
        }
        Ok(())
    }

    async fn remove(&mut self, id: Oid) -> Result<()> {
        let object = self.object(id);
        let Some(index) = object.indexes.iter().find(|it| it.id == id) else {
            if let Body::Table = object.body {
                self.transaction.clear_table(id).await?;
            }
            return self.transaction.remove_object(&object).await;
        };
        if index.is_constraint() {
            fail!(
                DependentObjects,
                "cannot drop index {} because a constraint on table {} requires it",
                index.name,
                object.name
            );
        }
        let mut table = (*object).clone();
        table.indexes.retain(|it| it.id != id);
        self.transaction.put_object(table).await?;
        self.transaction.clear_index(object.id, index.number).await
    }

    pub(super) async fn truncate(&mut self, names: &[Name], restarts_identity: bool) -> Result<()> {
        for name in names {
            let id = self.outer.table(name)?.id;
            self.transaction.put_object((*self.object(id)).clone()).await?;
            self.transaction.clear_table(id).await?;
            for object in self
                .outer
                .catalog
                .objects()
                .filter(|it| restarts_identity && is_owned_by(it, &[id]))
            {
                let object = self.object(object.id);
                self.effects
                    .restart(
                        self.transaction,
                        &object,
                        object.sequence().expect("it is owned").start.into(),
                    )
                    .await?;
            }
        }
        Ok(())
    }
}

fn is_owned_by(object: &Object, tables: &[Oid]) -> bool {
    object.sequence().and_then(|it| it.owner).is_some_and(|(table, _)| tables.contains(&table))
}

//! Enum types.

use std::collections::BTreeMap;

use palisade_sql_plan::{
    catalog::{Body, Object, Oid, RANK_STEP},
    syntax::ast::Name,
};
use palisade_sql_values::{error::Result, types::truncate_name};

use super::definer::Definer;

type Labels = BTreeMap<u32, String>;

fn rank_of(labels: &Labels, label: &str) -> Result<u32> {
    let found = labels.iter().find(|it| it.1 == label).map(|it| *it.0);
    found.ok_or_else(|| error!(InvalidParameter, "\"{label}\" is not an existing enum label"))
}

fn check_new(labels: &Labels, label: &str) -> Result<()> {
    if truncate_name(label) != label {
        fail!(InvalidName, "an enum label must have at most 63 bytes");
    }
    if labels.values().any(|it| it == label) {
        fail!(DuplicateObject, "enum label \"{label}\" already exists");
    }
    Ok(())
}

/// Adds a label before the one with a rank, or at the end.
fn insert(labels: &mut Labels, label: &str, next: Option<u32>) -> Result<()> {
    check_new(labels, label)?;
    let next = next.unwrap_or(u32::MAX);
    let previous = labels.range(..next).next_back().map_or(0, |it| *it.0);
    match RANK_STEP.min((next - previous) / 2) {
        0 => fail!(LimitExceeded, "the enum has no room for a label at this place"),
        step => labels.insert(previous + step, label.to_owned()),
    };
    Ok(())
}

impl Definer<'_, '_> {
    pub(super) async fn create_enum(&mut self, name: &Name, all: &[String]) -> Result<()> {
        let (schema, mut labels) = (self.schema_for_type(name)?, Labels::new());
        all.iter().try_for_each(|label| insert(&mut labels, label, None))?;
        let object = Object::new(self.new_id().await?, schema, &name.name, Body::Enum(labels));
        self.transaction.put_object(object).await
    }

    fn labels(&self, id: Oid) -> Result<Labels> {
        let object = self.object(id);
        object
            .labels()
            .cloned()
            .ok_or_else(|| error!(WrongObjectType, "{} is no enum", object.name))
    }

    pub(super) async fn add_label(
        &mut self,
        id: Oid,
        label: &str,
        may_exist: bool,
        neighbour: Option<&(String, bool)>,
    ) -> Result<()> {
        let mut labels = self.labels(id)?;
        if may_exist && rank_of(&labels, label).is_ok() {
            return self.unless_skipped(check_new(&labels, label), true).map(drop);
        }
        let next = match neighbour {
            Some((other, is_after)) => {
                labels.range(rank_of(&labels, other)?..).nth((*is_after).into()).map(|it| *it.0)
            }
            None => None,
        };
        insert(&mut labels, label, next)?;
        self.update(id, |object| object.body = Body::Enum(labels)).await
    }

    pub(super) async fn rename_label(&mut self, id: Oid, old: &str, new: &str) -> Result<()> {
        let mut labels = self.labels(id)?;
        let rank = rank_of(&labels, old)?;
        check_new(&labels, new)?;
        labels.insert(rank, new.to_owned());
        self.update(id, |object| object.body = Body::Enum(labels)).await?;
        self.check_constants(id)
    }
}

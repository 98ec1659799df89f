//! The parameters of storage. Those of PostgreSQL are hints without an effect, which dumps keep.
//! `hash_buckets` shards a table or an index by hash.

use palisade_sql_plan::{
    catalog::{Buckets, Oid, stored::Format},
    syntax::ast::HASH_BUCKETS,
};
use palisade_sql_values::error::Result;

use super::definer::Definer;

fn name_of(parameter: &str) -> &str {
    parameter.split_once('=').map_or(parameter, |(name, _)| name)
}

fn check_parameter(parameter: &str, earlier: &[String]) -> Result<()> {
    let name = name_of(parameter);
    if earlier.iter().any(|other| name_of(other) == name) {
        fail!(InvalidParameter, "parameter \"{name}\" specified more than once");
    }
    let is_percentage =
        |text: &str| text.parse().is_ok_and(|number| (10.0..=100.0).contains(&number));
    if !parameter.strip_prefix("fillfactor=").is_none_or(is_percentage) {
        fail!(InvalidParameter, "fillfactor must be a number from 10 to 100");
    }
    Ok(())
}

/// Returns the buckets that some parameters set.
pub(super) fn buckets_in(parameters: &[String]) -> Result<Option<Buckets>> {
    let pairs = parameters.iter().filter_map(|parameter| parameter.split_once('='));
    let mut values = pairs.filter(|(name, _)| *name == HASH_BUCKETS).map(|(_, value)| value);
    let buckets = values.next().map(Buckets::parse).transpose()?;
    if values.next().is_some() {
        fail!(InvalidParameter, "parameter \"{HASH_BUCKETS}\" specified more than once");
    }
    Ok(buckets)
}

impl Definer<'_, '_> {
    /// Returns true if the catalog keeps the clauses that have no effect. Release 4 has accepted
    /// them without storing them, so they must not keep its programs out of its databases.
    pub(super) fn keeps_hints(&self) -> bool {
        self.outer.settings.is_strict() || self.transaction.catalog.format == Format::Tagged
    }

    /// Returns the hints among some parameters that the catalog keeps.
    pub(super) fn kept_storage(&self, parameters: &[String]) -> Result<Vec<String>> {
        if !self.keeps_hints() {
            return Ok(Vec::new());
        }
        let mut kept = Vec::new();
        for parameter in parameters.iter().filter(|parameter| name_of(parameter) != HASH_BUCKETS) {
            match check_parameter(parameter, &kept) {
                Ok(()) => kept.push(parameter.clone()),
                Err(error) if self.outer.settings.is_strict() => return Err(error),
                // Release 4 has accepted it. A dump with it would not load into PostgreSQL.
                Err(_) => {}
            }
        }
        Ok(kept)
    }

    /// Removes the parameters with some names from a table or an index, and adds others.
    pub(super) async fn change_storage(
        &mut self,
        id: Oid,
        removed: &[String],
        added: &[String],
    ) -> Result<()> {
        if removed.iter().any(|parameter| name_of(parameter) == HASH_BUCKETS) {
            Box::pin(self.set_buckets(id, buckets_in(added)?)).await?;
        }
        let added = self.kept_storage(added)?;
        self.update(id, |table| {
            let storage = match table.indexes.iter_mut().find(|index| index.id == id) {
                Some(index) => &mut index.storage,
                None => &mut table.storage,
            };
            storage.retain(|old| removed.iter().all(|other| name_of(other) != name_of(old)));
            storage.extend(added);
        })
        .await
    }
}

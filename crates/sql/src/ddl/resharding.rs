//! Gives an existing table or index other buckets.

use palisade_sql_plan::catalog::{Body, Buckets, Item, Oid};
use palisade_sql_values::error::Result;

use super::{definer::Definer, reindex::copy_of};

impl Definer<'_, '_> {
    /// Stores the rows of a table or the entries of an index again, within this transaction.
    pub(super) async fn set_buckets(&mut self, id: Oid, buckets: Option<Buckets>) -> Result<()> {
        let old = self.object(id);
        if old.body != Body::Table {
            fail!(WrongObjectType, "\"{}\" is no table or index", old.name);
        }
        self.refuse_pending(old.id)?;
        match old.indexes.iter().position(|index| index.id == id && !index.holds_rows()) {
            Some(at) if old.indexes[at].buckets != buckets => {
                self.update(id, |table| table.indexes[at].buckets = buckets).await?;
                // A later `REINDEX` would continue this copy, which has the old buckets.
                if let Some(copy) = copy_of(&old, &old.indexes[at]) {
                    self.drop_items(&[Item::Object(copy.id)], "the index", false).await?;
                }
                self.rebuild(id).await
            }
            None if old.buckets != buckets => {
                self.update(id, |table| table.buckets = buckets).await?;
                self.rewrite(&old, None).await
            }
            _ => Ok(()),
        }
    }
}

//! New and changed sequences.

use palisade_sql_plan::{
    catalog::{Body, Object, Oid, PartId, Sequence},
    syntax::ast::SequenceOptions,
};
use palisade_sql_values::{
    error::{Result, unsupported},
    types::Type,
};

use super::definer::Definer;
use crate::store::Transaction;

fn greatest(ty: Type) -> i64 {
    i64::MAX >> (64 - 8 * ty.layout().bytes)
}

/// Applies options to a sequence. A new one takes the defaults for the others.
fn configured(
    old: &Sequence,
    is_new: bool,
    ty: Type,
    options: &SequenceOptions,
) -> Result<Sequence> {
    if !ty.is_integer() {
        fail!(InvalidParameter, "sequence type must be smallint, integer, or bigint");
    }
    let (most, increment) = (greatest(ty), options.increment.unwrap_or(old.increment));
    // A bound that is that of the old type follows the type.
    let bound = |option: Option<Option<i64>>, default, present| match option {
        None if !is_new && present == greatest(old.ty) => most,
        None if !is_new && present == !greatest(old.ty) => !most,
        None if !is_new => present,
        _ => option.flatten().unwrap_or(default),
    };
    let (min, max) = if increment > 0 { (1, most) } else { (!most, -1) };
    let (min, max) = (bound(options.min, min, old.min), bound(options.max, max, old.max));
    let usual_start = if increment > 0 { min } else { max };
    let start = options.start.unwrap_or(if is_new { usual_start } else { old.start });
    let (cache, cycles) =
        (options.cache.unwrap_or(old.cache), options.cycles.unwrap_or(old.cycles));
    let first = options.restart.flatten().unwrap_or(start);
    let is_within = |value| [!most, min, value, max, most].is_sorted();
    if increment == 0 || cache < 1 || min == max || !is_within(start) || !is_within(first) {
        fail!(InvalidParameter, "the options of the sequence contradict each other");
    }
    Ok(Sequence { ty, start, increment, min, max, cache, cycles, first: first.into(), ..*old })
}

impl Definer<'_, '_> {
    fn sequence_type(&self, options: &SequenceOptions) -> Result<Option<Type>> {
        options.ty.as_ref().map(|it| Ok(self.outer.data_type(it)?.ty)).transpose()
    }

    fn owner(
        &self,
        schema: Oid,
        options: &SequenceOptions,
        present: Option<PartId>,
    ) -> Result<Option<PartId>> {
        let Some(named) = &options.owner else { return Ok(present) };
        if present.is_some_and(|owner| {
            self.object(owner.object).columns[owner.position].identity.is_some()
        }) {
            return unsupported("another owner for the sequence of an identity");
        }
        let Some((table, column)) = named else { return Ok(None) };
        let table = self.outer.table(table)?;
        if table.schema != schema {
            fail!(WrongState, "sequence must be in same schema as table it is linked to");
        }
        Ok(Some(PartId { object: table.id, position: table.column(column)? }))
    }

    /// `column` is the serial or identity column that it is made for.
    pub(super) async fn create_sequence(
        &mut self,
        schema: Oid,
        name: &str,
        options: &SequenceOptions,
        column: Option<PartId>,
    ) -> Result<Oid> {
        let of_column = column.map(|owner| self.object(owner.object).columns[owner.position].ty);
        let ty = of_column.or(self.sequence_type(options)?).unwrap_or(Type::Int8);
        let (id, owner) = (self.new_id().await?, column.or(self.owner(schema, options, None)?));
        let usual = Sequence {
            ty,
            start: 1,
            increment: 1,
            min: 1,
            max: i64::MAX,
            cache: 1,
            cycles: false,
            owner,
            counter: id,
            first: 1,
            is_called: false,
        };
        let body = Body::Sequence(configured(&usual, true, ty, options)?);
        self.transaction.put_object(Object::new(id, schema, name, body)).await.map(|()| id)
    }

    pub(super) async fn alter_sequence(
        &mut self,
        id: Oid,
        options: &SequenceOptions,
    ) -> Result<()> {
        self.alter_sequence_to(id, self.sequence_type(options)?, options).await
    }

    /// Keeps the counter unless the steps change. A new one continues after all reserved numbers.
    pub(super) async fn alter_sequence_to(
        &mut self,
        id: Oid,
        ty: Option<Type>,
        options: &SequenceOptions,
    ) -> Result<()> {
        let object = self.object(id);
        let old = object.sequence().expect("the caller has checked it");
        let owner = self.owner(object.schema, options, old.owner)?;
        let new = Sequence { owner, ..configured(&old, false, ty.unwrap_or(old.ty), options)? };
        // This waits for the transactions that have drawn its numbers.
        self.update(id, |it| it.body = Body::Sequence(Sequence { first: old.first, ..new }))
            .await?;
        let first = if options.restart.is_some() {
            (new.first as i64, false)
        } else {
            let Transaction { store, catalog, .. } = &*self.transaction;
            let drawn = old.last(store.reserved(catalog.keys, old.counter).await?);
            let last = drawn.unwrap_or(old.first as i64);
            if !(new.min..=new.max).contains(&last) {
                fail!(InvalidParameter, "the present value {last} is beyond the new bounds");
            }
            let steps = |it: &Sequence| (it.increment, it.cycles.then_some([it.min, it.max]));
            if steps(&new) == steps(&old) {
                return Ok(());
            }
            (last, drawn.is_some())
        };
        let object = self.object(id);
        self.effects.restart(self.transaction, &object, first).await
    }
}

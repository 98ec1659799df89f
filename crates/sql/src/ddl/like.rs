//! `CREATE TABLE (LIKE …)`.
//!
//! A stored expression has the ids of its table and its columns. So each one is shown with the
//! present names of the columns, which the copies have too, and that text is defined again.
//!
//! No column has options of compression, statistics or storage, so those properties copy nothing.

use std::rc::Rc;

use palisade_sql_plan::{
    binder::{Role, copy_definition},
    catalog::{Body, Column, Definition, Index, IndexKey, Item, KeyValue, Object, Oid},
    syntax::ast::{Constraint, IndexOptions, Like, Property, Rule, SequenceOptions},
};
use palisade_sql_values::{
    error::{Result, unsupported},
    keywords::quote_identifier,
};

use super::{definer::Definer, reindex::originals};

/// The relation that a `LIKE` names, with the properties that are copied from it.
pub(super) struct Original<'a> {
    relation: Rc<Object>,
    included: &'a [Property],
}

impl Original<'_> {
    fn includes(&self, property: Property) -> bool {
        self.included.contains(&property)
    }

    /// Returns the copies of its columns, which have no defaults yet.
    pub(super) fn columns(&self) -> impl Iterator<Item = Column> {
        self.relation.live_columns().map(|(_, column)| Column {
            collation: column.collation,
            is_nullable: column.is_nullable,
            is_generated: column.is_generated && self.includes(Property::Generated),
            ..Column::of_type(&column.name, column.data_type())
        })
    }
}

impl Definer<'_, '_> {
    pub(super) fn original<'a>(&mut self, like: &'a Like) -> Result<Original<'a>> {
        let id = self.outer.relation(&like.relation)?;
        let relation = self.object(id);
        if relation.id != id
            || !matches!(relation.body, Body::Table | Body::View(_) | Body::Composite)
        {
            fail!(WrongObjectType, "relation \"{}\" is invalid in LIKE clause", like.relation);
        }
        if relation.is_system() {
            return unsupported("LIKE with a relation of the catalog");
        }
        relation.live_columns().try_for_each(|(_, column)| self.check_storable(column.ty))?;
        self.rely_on_object(id);
        Ok(Original { relation, included: &like.included })
    }

    /// Gives a table that has the columns of an original all other included properties.
    pub(super) async fn copy_properties(&mut self, id: Oid, original: &Original<'_>) -> Result<()> {
        let relation = &original.relation;
        for (position, column) in relation.live_columns() {
            let own_position = self.object(id).column(&column.name)?;
            self.copy_value(id, own_position, original, column).await?;
            let from = Item::Column(relation.id, position);
            self.copy_comment(id, Item::Column(id, own_position), original, from).await?;
        }
        for check in relation.checks.iter().filter(|_| original.includes(Property::Constraints)) {
            let rule = Rule::Check(self.text_of(original, &check.condition, Role::Condition)?);
            let constraint = Constraint { name: Some(check.name.clone()), rule, is_valid: true };
            self.add_constraints(id, &[constraint], false).await?;
            let copy = Item::Constraint(self.object(id).constraint(&check.name)?);
            self.copy_comment(id, copy, original, Item::Constraint(check.id)).await?;
        }
        for index in originals(relation).filter(|_| original.includes(Property::Indexes)) {
            let copy = Item::Object(self.copy_index(id, original, index).await?);
            self.copy_comment(id, copy, original, Item::Object(index.id)).await?;
        }
        Ok(())
    }

    fn text_of(
        &self,
        original: &Original<'_>,
        definition: &Definition,
        role: Role<'_>,
    ) -> Result<String> {
        copy_definition(&self.namespace(), &original.relation, (definition, role))
    }

    /// Copies a default, a generated value or an identity. An identity gets a sequence of its own.
    async fn copy_value(
        &mut self,
        id: Oid,
        position: usize,
        original: &Original<'_>,
        column: &Column,
    ) -> Result<()> {
        let property = match column {
            Column { identity: Some(_), .. } => Property::Identity,
            Column { is_generated: true, .. } => Property::Generated,
            _ => Property::Defaults,
        };
        let Some(default) = column.default.as_ref().filter(|_| original.includes(property)) else {
            return Ok(());
        };
        let Some(sequence) = column.identity_sequence().and_then(|id| self.object(id).sequence())
        else {
            let text = self.text_of(original, default, Role::Value(column))?;
            return self.set_default(id, position, &text).await;
        };
        let options = SequenceOptions {
            start: Some(sequence.start),
            increment: Some(sequence.increment),
            cache: Some(sequence.cache),
            min: Some(Some(sequence.min)),
            max: Some(Some(sequence.max)),
            cycles: Some(sequence.cycles),
            ..SequenceOptions::default()
        };
        self.add_sequence(id, position, column.identity, &options).await
    }

    /// Returns the id of the copy, which gets the name of an index that was made without one.
    async fn copy_index(&mut self, id: Oid, original: &Original<'_>, index: &Index) -> Result<Oid> {
        let table = self.object(id);
        if index.is_primary() && table.primary_key().is_some() {
            fail!(InvalidTableDefinition, "table \"{}\" has a primary key already", table.name);
        }
        let name_of = |position: &usize| original.relation.columns[*position].name.clone();
        let mut keys = Vec::new();
        for key in &index.keys {
            let text = match &key.value {
                KeyValue::Column(position) => quote_identifier(&name_of(position)),
                KeyValue::Expression { definition, .. } => {
                    self.text_of(original, definition, Role::Key)?
                }
            };
            keys.push(IndexKey { value: self.key_value(&table, &text)?, ..key.clone() });
        }
        let included = index.included.iter().map(name_of).collect();
        let Index { has_equal_nulls, deferral, .. } = *index;
        let options =
            IndexOptions { included, has_equal_nulls, storage: index.storage.clone(), deferral };
        let mut copy = self.new_index(&table, None, index.kind, keys, &options).await?;
        copy.buckets = original.relation.buckets_of(index);
        if let Some(predicate) = &index.predicate {
            let text = self.text_of(original, predicate, Role::Condition)?;
            let (predicate, ..) = self.index_expression(&table, &text, Role::Condition)?;
            copy.predicate = Some(predicate);
        }
        let copy_id = copy.id;
        self.add_index(&table, copy, false).await?;
        Ok(copy_id)
    }

    async fn copy_comment(
        &mut self,
        id: Oid,
        to: Item,
        original: &Original<'_>,
        from: Item,
    ) -> Result<()> {
        match original.relation.comments.get(&from) {
            Some(text) if original.includes(Property::Comments) => {
                self.update(id, |table| _ = table.comments.insert(to, text.clone())).await
            }
            _ => Ok(()),
        }
    }
}

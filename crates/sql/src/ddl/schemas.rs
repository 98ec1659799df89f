//! `CREATE SCHEMA`, with the objects that it may create in the new schema.

use std::rc::Rc;

use palisade_sql_plan::{
    catalog::{Body, Namespace, Object},
    syntax::ast::{Ddl, Name},
};
use palisade_sql_values::error::Result;

use super::definer::Definer;

/// The order in which the elements of a schema are created. That of the text does not matter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Sequences,
    Tables,
    Views,
    Indexes,
}

/// Returns the turn of an element, and the name that decides its schema.
fn turn_and_name(element: &Ddl) -> (Turn, &Name) {
    match element {
        Ddl::CreateSequence { name, .. } => (Turn::Sequences, name),
        Ddl::CreateTable { name, .. } => (Turn::Tables, name),
        Ddl::CreateView { name, .. } => (Turn::Views, name),
        Ddl::CreateIndex(index) => (Turn::Indexes, &index.table),
        _ => unreachable!("the parser takes no other element"),
    }
}

impl Definer<'_, '_> {
    pub(super) async fn create_schema(
        &mut self,
        name: &str,
        may_exist: bool,
        elements: &[Ddl],
    ) -> Result<()> {
        if !self.is_free(0, name, may_exist)? {
            return Ok(());
        }
        let schema = Object::new(self.new_id().await?, 0, name, Body::Schema);
        self.transaction.put_object(schema).await?;
        let mut elements = Vec::from_iter(elements);
        elements.sort_by_key(|element| turn_and_name(element).0);
        for element in elements {
            self.create_element(name, element).await?;
        }
        Ok(())
    }

    /// Runs an element as a statement of its own, with the schema at the front of the search path.
    async fn create_element(&mut self, schema: &str, element: &Ddl) -> Result<()> {
        let (turn, name) = turn_and_name(element);
        if name.schema.as_ref().is_some_and(|written| written != schema) {
            fail!(InvalidSchemaDefinition, "\"{name}\" is not in the new schema \"{schema}\"");
        }
        if turn == Turn::Indexes {
            // The rest of the path must not supply the table.
            self.namespace().table(&Name { schema: Some(schema.to_owned()), ..name.clone() })?;
        }
        let mut settings = (*self.outer.settings).clone();
        settings.path.insert(0, schema.to_owned());
        let mut definer = Definer {
            outer: &Namespace { settings: Rc::new(settings), ..self.namespace() },
            transaction: self.transaction,
            effects: self.effects,
            notices: self.notices,
            may_continue: false,
            next: None,
        };
        definer.run(element).await
    }
}

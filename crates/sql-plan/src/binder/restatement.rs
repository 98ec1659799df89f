//! Finds the edits after which the text of a view has its old meaning as a new statement.
//!
//! A view is stored as text, with the ids that its names had. A dump has only the text, which is
//! read with the present names, columns and labels, and in any time zone.
//!
//! ```text
//! stored   SELECT *           FROM t WHERE mood = 'sad'  GROUP BY k
//! shown    SELECT t.k, t.mood FROM t WHERE mood = 'blue' GROUP BY k, t.mood
//! ```

use std::{collections::BTreeSet, rc::Rc};

use palisade_sql_values::{
    error::Result,
    keywords::{quote_identifier, quote_literal},
    types::{Category, Type, Value},
};

use super::{
    edits::{Edit, Edits, Restatement},
    scope::{Named, Relation},
    state::Binder,
};
use crate::{
    catalog::{Definition, Namespace},
    expr::{Expr, Kind, Slot},
    syntax::{
        ast::{Place, Select},
        parse,
    },
};

/// Returns the changes of a view's text by which it has its meaning in the present catalog.
pub fn edits_of_view(namespace: &Namespace, view: &Definition) -> Result<Edits> {
    let first = restate(namespace, view, BTreeSet::new())?;
    if first.grouped_as_text.is_empty() {
        return Ok(first.edits);
    }
    // The binder reads the uses of those columns before it reads `GROUP BY`.
    Ok(restate(namespace, view, first.grouped_as_text)?.edits)
}

fn restate(
    namespace: &Namespace,
    view: &Definition,
    grouped_as_text: BTreeSet<Slot>,
) -> Result<Restatement> {
    Binder::new(namespace).stored(view, |binder| {
        binder.restatement = Some(Restatement {
            namespace: namespace.clone(),
            text: view.text.clone(),
            literals: Vec::new(),
            grouped_as_text,
            edits: Edits::default(),
        });
        let rows = binder.query(&parse(&view.text, |parser| parser.query())?, None)?;
        binder.store_all(rows, 0)?;
        Ok(binder.restatement.take().expect("it was set above"))
    })
}

impl Binder {
    pub(super) fn note_literal(&mut self, text: &Rc<str>, place: &Place) {
        if let Some(restatement) = self.restatement.as_mut().filter(|_| !place.0.is_empty()) {
            restatement.literals.push((text.clone(), place.clone()));
        }
    }

    pub(super) fn place_of_literal(&self, expr: &Expr) -> Option<Place> {
        let literals = &self.restatement.as_ref()?.literals;
        let Kind::Constant(Type::Unknown, Value::Text(text)) = &expr.kind else { return None };
        let found = literals.iter().rfind(|(literal, _)| Rc::ptr_eq(literal, text));
        found.map(|(_, place)| place.clone())
    }

    pub(super) fn restate_literal(&mut self, place: Place, constant: &Expr) {
        let (Some(restatement), Some(value)) = (&mut self.restatement, constant.as_constant())
        else {
            return;
        };
        let ty = constant.ty;
        let varies = ty == Type::Regclass
            || matches!(
                ty.scalar().category(),
                Category::Enum | Category::Datetime | Category::Timespan
            );
        if varies && let Ok(text) = ty.format_text(value, &restatement.namespace.style) {
            let text = quote_literal(&text);
            restatement.edits.literals.push(Edit { bytes: place.0, text });
        }
    }

    pub(super) fn restate_column(&mut self, parts: &[String], place: &Place, column: &Expr) {
        let Some(restatement) = &mut self.restatement else { return };
        let (schema, name) = parts.split_at(parts.len().saturating_sub(2));
        let has_cast = restatement.is_grouped_as_text(column);
        if has_cast || !schema.is_empty() {
            let name = Vec::from_iter(name.iter().map(|part| quote_identifier(part))).join(".");
            let text = restatement.value_of(name, column);
            restatement.edit_columns(Edit { bytes: place.0.clone(), text }, has_cast);
        }
    }

    pub(super) fn restate_star(&mut self, table: &[String], place: &Place) -> Result<()> {
        if self.restatement.is_none() || place.0.is_empty() {
            return Ok(());
        }
        let columns: Vec<_> = if table.is_empty() {
            let relations = self.scope().visible().iter().filter(|relation| !relation.is_joined);
            relations.flat_map(qualified_columns).collect()
        } else {
            qualified_columns(self.qualified(table)?).collect()
        };
        let restatement = self.restatement.as_mut().expect("it was checked");
        let has_cast = columns.iter().any(|(_, column)| restatement.is_grouped_as_text(column));
        let values = columns.into_iter().map(|(name, column)| restatement.value_of(name, &column));
        let (bytes, list) = (place.0.clone(), Vec::from_iter(values).join(", "));
        // A star needs no space around it.
        let text = if restatement.text[bytes.clone()].eq_ignore_ascii_case("table") {
            format!("SELECT {list} FROM ")
        } else {
            format!(" {list} ")
        };
        restatement.edit_columns(Edit { bytes, text }, has_cast);
        Ok(())
    }

    pub(super) fn restate_groups(&mut self, select: &Select, keys: &[Expr]) {
        if self.restatement.is_none() {
            return;
        }
        let slots = Vec::from_iter(keys.iter().filter_map(Expr::as_slot));
        let relations =
            self.scope().relations.iter().filter(|relation| relation.has_key_in(&slots));
        let determined = Vec::from_iter(relations.flat_map(qualified_columns));
        let restatement = self.restatement.as_mut().expect("it was checked");
        let mut text = String::new();
        for (name, column) in determined.iter().filter(|(_, column)| !keys.contains(column)) {
            text += &format!(", {name}");
            if column.ty.check_comparable().is_err() {
                text += "::text";
                restatement.grouped_as_text.extend(column.as_slot());
            }
        }
        let end = select.end_of_groups.0.end;
        let edit = (!text.is_empty()).then_some(Edit { bytes: end..end, text });
        restatement.edits.groups.extend(edit);
    }
}

impl Restatement {
    fn is_grouped_as_text(&self, column: &Expr) -> bool {
        column.as_slot().is_some_and(|slot| self.grouped_as_text.contains(&slot))
    }

    /// An edit with a cast belongs to that of `GROUP BY`, which each text gets.
    fn edit_columns(&mut self, edit: Edit, has_cast: bool) {
        let edits = if has_cast { &mut self.edits.groups } else { &mut self.edits.columns };
        edits.push(edit);
    }

    /// Returns the text that reads a column with this name. A cast keeps the name for the result.
    fn value_of(&self, name: String, column: &Expr) -> String {
        if self.is_grouped_as_text(column) {
            format!("({name}::text::{})", self.namespace.type_name(column.ty, None))
        } else {
            name
        }
    }
}

/// Returns the columns of a relation, with its name before theirs if it has one.
fn qualified_columns(relation: &Relation) -> impl Iterator<Item = Named> {
    let prefix =
        relation.name.as_ref().map(|name| quote_identifier(name) + ".").unwrap_or_default();
    let columns = relation.columns.iter();
    columns.map(move |(name, column)| (prefix.clone() + &quote_identifier(name), column.clone()))
}

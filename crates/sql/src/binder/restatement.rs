//! Finds the edits after which the text of a view has its old meaning as a new statement.
//!
//! A view is stored as text, with the ids that its names had. A dump has only the text, which is
//! read with the present names, columns and labels, and in any time zone.
//!
//! ```text
//! stored   SELECT *           FROM t WHERE mood = 'sad'  GROUP BY k
//! shown    SELECT t.k, t.mood FROM t WHERE mood = 'blue' GROUP BY k
//! ```

use std::rc::Rc;

use super::{
    edits::{Edit, Edits, Restatement},
    scope::Relation,
    state::Binder,
};
use crate::{
    catalog::{Definition, Namespace},
    error::Result,
    plan::{Expr, Kind},
    syntax::{
        ast::{Place, Select},
        parse, quote_identifier, quote_literal,
    },
    types::{Category, Type, Value, text},
};

pub(crate) fn edits_of_view(namespace: &Namespace, view: &Definition) -> Result<Edits> {
    Binder::new(namespace).stored(view, |binder| {
        binder.restatement = Some(Restatement {
            namespace: namespace.clone(),
            text: view.text.clone(),
            literals: Vec::new(),
            edits: Edits::default(),
        });
        let rows = binder.query(&parse(&view.text, |parser| parser.query())?, None)?;
        binder.store_all(rows, 0)?;
        Ok(binder.restatement.take().expect("it was set above").edits)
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
        if ty == Type::Regclass
            || matches!(ty.scalar().category(), Category::Enum | Category::Datetime)
        {
            let text = quote_literal(&text::format(value, ty, &restatement.namespace.clock.zone));
            restatement.edits.literals.push(Edit { bytes: place.0, text });
        }
    }

    pub(super) fn restate_column(&mut self, parts: &[String], place: &Place) {
        if let (Some(restatement), [_schema, table, column]) = (&mut self.restatement, parts) {
            let text = format!("{}.{}", quote_identifier(table), quote_identifier(column));
            restatement.edits.columns.push(Edit { bytes: place.0.clone(), text });
        }
    }

    pub(super) fn restate_star(&mut self, table: &[String], place: &Place) -> Result<()> {
        if self.restatement.is_none() || place.0.is_empty() {
            return Ok(());
        }
        let names = if table.is_empty() {
            let relations = self.scope().visible().iter().filter(|relation| !relation.is_joined);
            relations.flat_map(|relation| column_names(relation, |_| true)).collect()
        } else {
            column_names(self.qualified(table)?, |_| true)
        };
        let restatement = self.restatement.as_mut().expect("it was checked");
        let (bytes, list) = (place.0.clone(), names.join(", "));
        // A star needs no space around it.
        let text = if restatement.text[bytes.clone()].eq_ignore_ascii_case("table") {
            format!("SELECT {list} FROM ")
        } else {
            format!(" {list} ")
        };
        restatement.edits.columns.push(Edit { bytes, text });
        Ok(())
    }

    pub(super) fn restate_groups(&mut self, select: &Select, keys: &[Expr]) {
        if self.restatement.is_none() {
            return;
        }
        let slots = Vec::from_iter(keys.iter().filter_map(Expr::as_slot));
        let mut text = String::new();
        for relation in self.scope().relations.iter().filter(|it| it.has_key_in(&slots)) {
            for name in column_names(relation, |column| !keys.contains(column)) {
                text += &format!(", {name}");
            }
        }
        let end = select.end_of_groups.0.end;
        let edits = &mut self.restatement.as_mut().expect("it was checked").edits;
        edits.groups.extend((!text.is_empty()).then_some(Edit { bytes: end..end, text }));
    }
}

/// Returns the names of some columns, with that of their relation if it has one.
fn column_names(relation: &Relation, is_wanted: impl Fn(&Expr) -> bool) -> Vec<String> {
    let prefix =
        relation.name.as_ref().map(|name| quote_identifier(name) + ".").unwrap_or_default();
    let wanted = relation.columns.iter().filter(|(_, column)| is_wanted(column));
    wanted.map(|(name, _)| format!("{prefix}{}", quote_identifier(name))).collect()
}

//! Defaults, checks and views, which are stored as text.

use std::{collections::BTreeMap, mem, rc::Rc};

use super::{
    queries::Rows,
    scope::{Relation, Scope},
    state::Binder,
};
use crate::{
    catalog::{Column, Definition, Namespace, Object},
    error::Result,
    plan::{Expr, Kind, Slot, show},
    syntax::{
        ast::{Form, Lock},
        parse, quote_identifier,
    },
    types::{Clock, Type, Value, Zone},
};

impl Binder {
    /// Binds a definition as it was meant when it was made. It sees only these relations.
    fn stored<T>(
        &mut self,
        definition: &Definition,
        relations: Vec<Relation>,
        bind: impl FnOnce(&mut Self, &str) -> Result<T>,
    ) -> Result<T> {
        let mut settings = crate::Settings::new(&self.namespace.settings.user);
        settings.set("timezone", &definition.zone)?;
        let clock = Clock { zone: settings.zone, now_us: definition.created_us };
        let outer = (
            mem::replace(&mut self.scopes, vec![Scope { relations, ..Scope::default() }]),
            mem::take(&mut self.ctes),
            mem::replace(&mut self.relations, definition.relations.clone()),
            mem::replace(&mut self.namespace.clock, clock),
        );
        let bound = bind(self, &definition.text);
        (self.scopes, self.ctes, self.relations, self.namespace.clock) = outer;
        bound
    }

    pub(super) fn view(&mut self, definition: &Definition, lock: Option<Lock>) -> Result<Rows> {
        self.stored(definition, Vec::new(), |it, text| {
            it.query(&parse(text, |it| it.query())?, lock)
        })
    }

    pub(super) fn default(&mut self, column: &Column) -> Result<Expr> {
        match &column.default {
            Some(definition) => {
                self.stored(definition, Vec::new(), |it, text| it.default_of(text, column))
            }
            None => {
                Ok(Expr { modifier: column.modifier, ..Expr::constant(Value::Null, column.ty) })
            }
        }
    }

    fn default_of(&mut self, text: &str, column: &Column) -> Result<Expr> {
        let expr =
            self.in_clause("DEFAULT expressions", |it| it.expr(&parse(text, |it| it.expr())?))?;
        self.assign(expr, column)
    }

    pub(super) fn checks(&mut self, table: &Object, first_slot: Slot) -> Result<Vec<Expr>> {
        table
            .checks
            .iter()
            .map(|check| {
                self.stored(
                    &check.condition,
                    vec![Relation::of_table(table, first_slot)],
                    Self::check_of,
                )
            })
            .collect()
    }

    fn check_of(&mut self, text: &str) -> Result<Expr> {
        Ok(Expr::test(
            Form::And,
            self.conditions(Some(&parse(text, |it| it.expr())?), "check constraints")?,
        ))
    }

    fn into_definition(self, text: &str, shown: Option<String>) -> Result<Definition> {
        let (zone, created_us) =
            (self.namespace.settings.get("timezone")?.1.to_owned(), self.namespace.clock.now_us);
        Ok(Definition {
            text: text.to_owned(),
            shown: shown.unwrap_or_else(|| text.to_owned()),
            relations: self.relations,
            zone,
            created_us,
        })
    }

    fn zone(&self) -> &Zone {
        &self.namespace.clock.zone
    }
}

pub(crate) fn define_default(
    namespace: &Namespace,
    text: &str,
    column: &Column,
) -> Result<Definition> {
    let mut binder = Binder::new(namespace);
    let bound = binder.default_of(text, column).map_err(|error| match error.code {
        crate::Code::UndefinedColumn => {
            error!(NotSupported, "cannot use column reference in DEFAULT expression")
        }
        _ => error,
    })?;
    // PostgreSQL does not show the casts of the assignment.
    let mut expr = &bound;
    while let Kind::Fit(..) | Kind::Cast { .. } = expr.kind {
        expr = &expr.operands[0];
    }
    let is_number = text.parse::<f64>().is_ok_and(|it| it.is_finite() && it >= 0.0);
    let shown = show(expr, &BTreeMap::new(), binder.zone()).filter(|_| !is_number);
    binder.into_definition(text, shown)
}

/// Also returns the columns that the check reads.
pub(crate) fn define_check(
    namespace: &Namespace,
    text: &str,
    table: &Rc<Object>,
) -> Result<(Definition, Vec<usize>)> {
    let mut binder = Binder::new(namespace);
    binder.new_slots(table.columns.len());
    binder.scope().add(Relation::of_table(table, 0))?;
    let (condition, mut columns) = (binder.check_of(text)?, Vec::new());
    for slot in condition.slots() {
        if !columns.contains(&slot) {
            columns.push(slot);
        }
    }
    let names = table.columns.iter().map(|it| quote_identifier(&it.name)).enumerate().collect();
    let shown = show(
        if let [only] = &condition.operands[..] { only } else { &condition },
        &names,
        binder.zone(),
    );
    Ok((binder.into_definition(text, shown)?, columns))
}

pub(crate) fn define_view(namespace: &Namespace, text: &str) -> Result<(Definition, Vec<Column>)> {
    let mut binder = Binder::new(namespace);
    let rows = binder.query(&parse(text, |it| it.query())?, None)?;
    let columns = rows
        .columns
        .iter()
        .map(|(name, it)| {
            Column::new(name, if it.ty == Type::Unknown { Type::Text } else { it.ty }, it.modifier)
        })
        .collect();
    Ok((binder.into_definition(text, None)?, columns))
}

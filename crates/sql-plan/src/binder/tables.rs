//! The expressions that a table brings to the statements that use it.

use std::rc::Rc;

use palisade_sql_values::error::Result;

use super::{
    definitions::{Role, bind_definition},
    scope::Relation,
    state::Binder,
};
use crate::{
    catalog::{Index, IndexKey, KeyValue, Namespace, Object, rows::Table},
    expr::{BoundIndex, Expr, Slot, Target},
    logical::{Action, LogicalPlan},
};

/// Binds the indexes of a table whose columns begin at a slot.
pub(super) fn bind_indexes(
    namespace: &Namespace,
    table: &Object,
    first_slot: Slot,
) -> Result<Vec<BoundIndex>> {
    let key = |key: &IndexKey| match key.value {
        KeyValue::Column(at) => {
            Ok(Expr::slot(at, table.columns[at].ty, table.columns[at].modifier))
        }
        KeyValue::Expression { ref definition, .. } => {
            bind_definition(namespace, table, definition, Role::Key)
        }
    };
    let index = |index: &Index| {
        let predicate = index
            .predicate
            .as_ref()
            .map(|predicate| bind_definition(namespace, table, predicate, Role::Condition));
        let mut bound = BoundIndex {
            is_of_other_style: false,
            keys: index.keys.iter().map(key).collect::<Result<_>>()?,
            predicate: predicate.transpose()?.map(Expr::conjuncts).unwrap_or_default(),
        };
        bound.exprs_mut().for_each(|expr| expr.shift_slots(first_slot));
        if !namespace.style.has_default_formats() {
            let depends = bound.exprs_mut().any(|expr| expr.depends_on(&namespace.style));
            bound.is_of_other_style = depends;
        }
        Ok(bound)
    };
    table.indexes.iter().map(index).collect()
}

/// Binds the generated columns, the checks and the indexes of a table.
pub fn bind_target(namespace: &Namespace, table: &Rc<Object>) -> Result<Target> {
    let generated = table.live_columns().filter(|(_, column)| column.is_generated).filter_map(
        |(at, column)| {
            Some(
                bind_definition(namespace, table, column.default.as_ref()?, Role::Value(column))
                    .map(|value| (at, value)),
            )
        },
    );
    let checks = table
        .checks
        .iter()
        .map(|check| bind_definition(namespace, table, &check.condition, Role::Condition));
    Ok(Target {
        table: Table { object: table.clone(), catalog: namespace.catalog.clone() },
        generated: generated.collect::<Result<_>>()?,
        checks: checks.collect::<Result<_>>()?,
        indexes: bind_indexes(namespace, table, 0)?,
    })
}

/// Returns a plan that reads the rows of a table by an old descriptor, and inserts them by a new
/// one. New columns get their defaults. `using` has a column with the expression for its value.
pub fn bind_rewrite(
    namespace: &Namespace,
    old: &Rc<Object>,
    new: &Rc<Object>,
    using: Option<(usize, &str)>,
) -> Result<LogicalPlan> {
    let mut binder = Binder::new(namespace);
    let source = binder.scan(old.clone(), None, None)?;
    binder.scope().add(Relation::of_table(old, 0, &namespace.catalog))?;
    let values = new.columns.iter().enumerate().map(|(at, column)| match using {
        Some((changed, text)) if changed == at => binder.in_role(text, Role::Value(column)),
        _ if column.is_dropped || at >= old.columns.len() => binder.default(column),
        _ => Ok(Expr::slot(at, column.ty, column.modifier)),
    });
    let (row, slots) = (values.collect::<Result<_>>()?, binder.new_slots(new.columns.len()));
    let mut write = binder.write_of(new, source, slots, Some(row))?;
    let target = Rc::get_mut(&mut write.target).expect("it is new");
    for (condition, _) in
        target.checks.iter_mut().zip(&new.checks).filter(|(_, check)| !check.is_valid)
    {
        *condition = Expr::constant(true, condition.ty);
    }
    target.generated.retain(|(position, _)| *position >= old.columns.len());
    binder.plan.trees.action = Action::Write(Box::new(write));
    Ok(binder.into_plan())
}

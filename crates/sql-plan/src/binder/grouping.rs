//! `GROUP BY`.

use palisade_sql_values::error::Result;

use super::{
    scope::{Clause, Named},
    state::Binder,
};
use crate::{
    expr::{Expr, Kind, Slot, Window},
    logical::Node,
    syntax::ast,
};

/// What the expressions above an aggregation may read.
struct Groups {
    keys: Vec<(Slot, Expr)>,
    first_slot: Slot,
    readable: Vec<Slot>,
}

impl Groups {
    /// Replaces each key by its slot. Returns a slot that differs within a group.
    fn rewrite(&self, expr: &mut Expr) -> Result<(), Slot> {
        if let Some((slot, _)) = self.keys.iter().find(|(_, key)| *key == *expr) {
            (expr.kind, expr.operands) = (Kind::Slot(*slot), Vec::new());
            return Ok(());
        }
        match expr.as_slot() {
            Some(slot) if slot >= self.first_slot && !self.readable.contains(&slot) => Err(slot),
            _ => expr.operands.iter_mut().try_for_each(|operand| self.rewrite(operand)),
        }
    }
}

impl Binder {
    pub(super) fn group_keys(
        &mut self,
        select: &ast::Select,
        columns: &[Named],
    ) -> Result<Vec<Expr>> {
        select
            .groups
            .iter()
            .map(|key| {
                let is_input = match key {
                    ast::Expr::Column(parts, _) => self.scope().find(&parts[0])?.is_some(),
                    _ => false,
                };
                let named = if is_input {
                    None
                } else {
                    Self::result_column(key, (columns, &select.targets), "GROUP BY")?
                };
                let key = named.map_or_else(
                    || self.in_clause(Clause::GroupBy, |binder| binder.expr(key)),
                    |at| Ok(columns[at].1.clone()),
                )?;
                if self.scope().aggregates.iter().any(|call| key.uses(|slot| slot == call.slot)) {
                    fail!(Grouping, "aggregate functions are not allowed in GROUP BY");
                }
                if self.scope().window_slots().any(|window| key.uses(|slot| slot == window)) {
                    fail!(Windowing, "window functions are not allowed in GROUP BY");
                }
                key.ty.check_comparable().map(|()| key)
            })
            .collect()
    }

    pub(super) fn group(
        &mut self,
        input: Node,
        keys: Vec<Expr>,
        having: Vec<Expr>,
        columns: &mut [Named],
    ) -> Result<Node> {
        let early = self
            .scope()
            .sets
            .extract_if(.., |(set, _)| keys.iter().any(|key| key.uses(|slot| slot == *set)))
            .collect();
        let (input, first_slot, mut stored) =
            (self.expand(input, early), self.scope().first_slot, Vec::new());
        let slots: Vec<_> = keys
            .iter()
            .map(|key| self.store(&mut key.clone(), first_slot, &mut stored))
            .collect::<Result<_>>()?;
        let scope = self.scope();
        let calls = std::mem::take(&mut scope.aggregates);
        let determined = scope
            .relations
            .iter()
            .filter(|relation| relation.has_key_in(&slots))
            .flat_map(|relation| &relation.columns)
            .filter_map(|(_, column)| column.as_slot());
        let readable = determined
            .chain(calls.iter().map(|call| call.slot))
            .chain(scope.sets.iter().map(|(slot, _)| *slot))
            .chain(scope.window_slots())
            .collect();
        let keys = slots
            .iter()
            .copied()
            .zip(keys)
            .filter(|(_, key)| key.as_constant().is_none())
            .collect();
        let groups = Groups { keys, first_slot, readable };
        let mut having = Expr::test(ast::Form::And, having);
        let rewritten = columns
            .iter_mut()
            .map(|(_, column)| column)
            .chain([&mut having])
            .chain(&mut scope.direct_arguments)
            .chain(scope.windows.iter_mut().flat_map(Window::exprs_mut))
            .chain(scope.sets.iter_mut().flat_map(|(_, call)| &mut call.operands))
            .try_for_each(|expr| groups.rewrite(expr));
        if let Err(slot) = rewritten {
            let found = scope
                .relations
                .iter()
                .flat_map(|relation| &relation.columns)
                .find(|(_, column)| column.as_slot() == Some(slot));
            fail!(
                Grouping,
                "column \"{}\" must appear in the GROUP BY clause or in an aggregate",
                found.map_or("?column?", |(name, _)| name)
            );
        }
        Ok(Node::Aggregate { input: Box::new(input.project(stored)), keys: slots, calls }
            .filter(having.conjuncts()))
    }
}

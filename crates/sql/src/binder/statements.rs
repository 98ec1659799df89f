//! Whole statements.

use super::{queries::Rows, scope::Named, state::Binder};
use crate::{
    catalog::{Column, Namespace},
    copy::CopyFormat,
    error::Result,
    plan::{Action, Expr, Node, Plan, explain, finish},
    syntax::ast::Statement,
    types::{Modifier, Type},
};

/// `parameters` are the types that are known, or `None` where a statement may have no parameters.
pub(crate) fn bind(
    statement: &Statement,
    parameters: Option<&[Type]>,
    namespace: &Namespace,
) -> Result<Plan> {
    let mut binder = Binder::new(namespace);
    (binder.may_add_parameters, binder.plan.parameters) =
        (parameters.is_some(), parameters.unwrap_or_default().to_vec());
    binder.plan.action = binder.statement(statement)?;
    if let Some(at) = binder.plan.parameters.iter().position(|ty| *ty == Type::Unknown) {
        fail!(IndeterminateType, "could not determine data type of parameter ${}", at + 1);
    }
    binder.plan.reads_catalog |= binder.plan.parameters.iter().any(|ty| ty.scalar().is_oid_alias());
    if !matches!(statement, Statement::Explain(_)) {
        finish(&mut binder.plan, namespace);
    }
    Ok(binder.plan)
}

impl Binder {
    fn statement(&mut self, statement: &Statement) -> Result<Action> {
        Ok(match statement {
            Statement::Query(query) => {
                let rows = self.query(query, None)?;
                Action::Rows(rows.node, self.result(rows.columns)?)
            }
            Statement::Write(syntax) => {
                let (mut write, returning) = self.write(syntax)?;
                if !syntax.returning.is_empty() {
                    write.returning = self.result(returning)?;
                }
                Action::Write(Box::new(write))
            }
            Statement::CopyFrom { table, columns, options } => {
                let table = self.target(table)?;
                let listed = Self::listed(&table, columns)?;
                let (slots, copied) = (
                    self.new_slots(listed.len()),
                    Vec::from_iter(listed.iter().map(|at| table.columns[*at].clone())),
                );
                let columns = copied
                    .iter()
                    .zip(slots.clone())
                    .map(|(it, slot)| (String::new(), Expr::slot(slot, it.ty, it.modifier)))
                    .collect();
                self.plan.copy = Some((CopyFormat::new(options)?, copied));
                Action::Write(Box::new(self.insert(
                    &table,
                    Rows { node: Node::Copy(slots), columns },
                    &listed,
                )?))
            }
            Statement::CopyTo(query, options) => {
                let rows = self.query(query, None)?;
                let exprs = self.result(rows.columns)?;
                self.plan.copy = Some(CopyFormat::new(options)?).zip(self.plan.columns.take());
                Action::Rows(rows.node, exprs)
            }
            Statement::Explain(explained) => {
                self.plan.action = self.statement(explained)?;
                finish(&mut self.plan, &self.namespace);
                let rows = explain(&self.plan, &self.namespace.clock.zone)
                    .into_iter()
                    .map(|line| vec![Expr::constant(line, Type::Text)])
                    .collect();
                let slots = self.new_slots(1);
                (self.plan.needs_locks, self.plan.scans) = (false, 0);
                let column = Expr::slot(slots.start, Type::Text, Modifier::NONE);
                Action::Rows(
                    Node::Values { rows, slots },
                    self.result(vec![("QUERY PLAN".to_owned(), column)])?,
                )
            }
            Statement::Show(name) => {
                let title = self.namespace.settings.get(name)?.0.to_owned();
                let value =
                    self.function("current_setting", vec![Expr::constant(&**name, Type::Text)])?;
                Action::Rows(Node::default(), self.result(vec![(title, value)])?)
            }
            Statement::Ddl(_, ddl) => {
                self.plan.needs_locks = true;
                Action::Ddl(ddl.clone())
            }
            Statement::Control(..) => Action::Nothing,
        })
    }

    fn result(&mut self, columns: Vec<Named>) -> Result<Vec<Expr>> {
        let (described, exprs) = columns
            .into_iter()
            .map(|(name, expr)| {
                self.known(expr).map(|it| (Column::new(&name, it.ty, it.modifier), it))
            })
            .collect::<Result<_>>()?;
        self.plan.columns = Some(described);
        Ok(exprs)
    }
}

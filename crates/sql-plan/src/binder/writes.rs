//! `INSERT`, `UPDATE`, `DELETE` and `COPY FROM`.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Range,
    rc::Rc,
};

use palisade_sql_values::{
    error::{Result, unsupported},
    types::Value,
};
use palisade_wire::Strength;

use super::{
    assignments::{null_of, positions},
    queries::Rows,
    scope::{Clause, Named, Relation},
    state::Binder,
    tables::{bind_indexes, bind_target},
};
use crate::{
    catalog::{Column, IndexKey, Object, OperatorClass},
    expr::{BoundIndex, Expr, Slot},
    logical::{Cte, CteWrite, Node, OnConflict, Write},
    syntax::ast::{self, Assigned, Identity, Lock, Name, ObjectKind, Step},
};

impl Binder {
    pub(super) fn target(&mut self, name: &Name) -> Result<Rc<Object>> {
        let (id, object) = self.object(name)?;
        if object.kind() == ObjectKind::View {
            return unsupported("a write to a view");
        }
        if object.is_system() {
            return unsupported("a write to the catalog");
        }
        self.plan.needs_locks = true;
        self.namespace.object(id, ObjectKind::Table)
    }

    pub(super) fn cte_write(&mut self, alias: &ast::Alias, syntax: &ast::Write) -> Result<()> {
        let (mut write, mut columns) = self.in_scope(|binder| binder.write(syntax))?;
        for (_, column) in &mut columns {
            *column = self.known(column.clone())?;
            write.returning.push(column.clone());
        }
        self.plan.trees.cte_writes.push(CteWrite { number: self.plan.trees.ctes.len(), write });
        self.name_cte(alias, Cte::default(), columns, Vec::new())
    }

    /// Also returns the columns of `RETURNING`.
    pub(super) fn write(&mut self, syntax: &ast::Write) -> Result<(Write<Node>, Vec<Named>)> {
        self.with(&syntax.with)?;
        let table = self.target(&syntax.table)?;
        let catalog = self.namespace.catalog.clone();
        let relation = |first_slot| match Relation::of_table(&table, first_slot, &catalog) {
            relation if syntax.alias.is_none() => relation,
            relation => Relation { name: syntax.alias.clone(), schema: None, ..relation },
        };
        let write = match &syntax.action {
            ast::Action::Insert(insert) => {
                let (rows, listed) = self.inserted(&table, insert)?;
                let mut write = self.insert(&table, rows, &listed)?;
                self.scope().add(relation(write.slots.start))?;
                if !syntax.returning.is_empty() {
                    self.origins.add_table(table.id, write.slots.clone());
                }
                write.on_conflict = insert
                    .on_conflict
                    .as_ref()
                    .map(|clause| self.on_conflict(&table, clause, &write.slots))
                    .transpose()?;
                write
            }
            ast::Action::Change { assignments, from, filter } => {
                let slots = self.next_slot()..self.next_slot() + table.columns.len();
                let first_lock = self.row_locks.len();
                let strength =
                    if assignments.is_empty() { Strength::Exclusive } else { Strength::Update };
                let scan =
                    self.scan(table.clone(), syntax.alias.clone(), Some(Lock::new(strength)))?;
                self.scope().add(relation(slots.start))?;
                let earlier_references = self.references.len();
                let joined = self.from(Some(scan), from, &[], None)?;
                let read = &self.references[earlier_references..];
                if read.iter().any(|slot| slots.contains(slot)) && self.is_strict() {
                    fail!(
                        InvalidColumnReference,
                        "invalid reference to FROM-clause entry for table \"{}\"",
                        table.name
                    );
                }
                let source = joined.filter(self.conditions(filter.as_ref(), Clause::Where)?);
                let source = source.lock_rows(self.row_locks.split_off(first_lock));
                let new_row = self.assignments(&table, assignments, &slots)?;
                Write { has_old_rows: true, ..self.write_of(&table, source, slots, new_row)? }
            }
        };
        Ok((write, self.in_clause(Clause::Returning, |binder| binder.targets(&syntax.returning))?))
    }

    pub(super) fn write_of(
        &self,
        table: &Rc<Object>,
        source: Node,
        slots: Range<Slot>,
        new_row: Option<Vec<Expr>>,
    ) -> Result<Write<Node>> {
        Ok(Write {
            target: bind_target(&self.namespace, table)?.into(),
            source,
            slots,
            has_old_rows: false,
            new_row,
            on_conflict: None,
            returning: Vec::new(),
        })
    }

    /// Returns the positions of some columns, or of all.
    pub(super) fn listed(table: &Object, names: &[String]) -> Result<Vec<usize>> {
        if names.is_empty() {
            return Ok(table.live_columns().map(|(position, _)| position).collect());
        }
        let position = |(at, name): (usize, &String)| {
            if names[..at].contains(name) {
                fail!(DuplicateColumn, "column \"{name}\" specified more than once")
            } else {
                table.column(name)
            }
        };
        names.iter().enumerate().map(position).collect()
    }

    /// Returns the rows of an `INSERT`, and the columns that they are for.
    fn inserted(&mut self, table: &Object, insert: &ast::Insert) -> Result<(Rows, Vec<usize>)> {
        let repeated =
            |name: &str| fail!(DuplicateColumn, "column \"{name}\" specified more than once");
        let mut listed = match &insert.columns[..] {
            [] => Self::listed(table, &[])?,
            targets => positions(table, &targets.iter(), repeated)?,
        };
        let mut targets = Vec::with_capacity(listed.len());
        for (number, position) in listed.iter().enumerate() {
            let path = insert.columns.get(number).map_or(&[][..], |target| &target.path);
            targets.push(self.target_at(&table.columns[*position], path)?);
        }
        let query = &insert.rows;
        let mut fit = |count: usize| {
            if count > listed.len() {
                fail!(Syntax, "INSERT has more expressions than target columns");
            }
            if count < insert.columns.len() {
                fail!(Syntax, "INSERT has more target columns than expressions");
            }
            listed.truncate(count);
            Ok(&targets[..count])
        };
        let is_plain = query.with.queries.is_empty()
            && query.order.is_empty()
            && query.limit.is_none()
            && query.offset.is_none()
            && query.locks.is_empty();
        let rows = if let (ast::Body::Values(rows), true) = (&query.body, is_plain) {
            if rows.iter().any(|row| row.len() != rows[0].len()) {
                fail!(Syntax, "VALUES lists must all be the same length");
            }
            let columns = fit(rows[0].len())?;
            let mut rows: Vec<Vec<_>> = rows
                .iter()
                .map(|row| {
                    row.iter()
                        .zip(columns)
                        .map(|(value, column)| {
                            self.value(value, column, insert.overrides_identity, Clause::Values)
                        })
                        .collect()
                })
                .collect::<Result<_>>()?;
            match rows.len() {
                // Its values and the defaults are evaluated in the order of the table.
                1 => Rows {
                    node: Node::default(),
                    columns: rows
                        .remove(0)
                        .into_iter()
                        .map(|value| (String::new(), value))
                        .collect(),
                },
                _ => self.values(rows)?,
            }
        } else {
            let rows = self.query(query, None)?;
            fit(rows.columns.len())?
                .iter()
                .try_for_each(|column| check_identity(column, insert.overrides_identity))?;
            rows
        };
        if insert.columns.iter().all(|target| target.path.is_empty()) {
            return Ok((rows, listed));
        }
        let mut whole = BTreeMap::new();
        for (number, (_, value)) in rows.columns.into_iter().enumerate() {
            let (position, value) = (listed[number], self.assign(value, &targets[number])?);
            let old = whole.remove(&position).unwrap_or_else(|| null_of(&table.columns[position]));
            whole.insert(position, self.replaced(old, &insert.columns[number].path, value)?);
        }
        let columns = whole.values().map(|value| (String::new(), value.clone())).collect();
        Ok((Rows { node: rows.node, columns }, whole.into_keys().collect()))
    }

    /// Returns a column, or a column of its own for one of its parts.
    fn target_at<'c>(&mut self, column: &'c Column, path: &[Step]) -> Result<Cow<'c, Column>> {
        if path.is_empty() {
            return Ok(Cow::Borrowed(column));
        }
        self.in_clause(Clause::Update, |binder| binder.part_of_column(column, path)).map(Cow::Owned)
    }

    #[expect(clippy::ptr_arg, reason = "only a part is owned")]
    fn value(
        &mut self,
        value: &ast::Expr,
        column: &Cow<'_, Column>,
        overrides_identity: bool,
        clause: Clause,
    ) -> Result<Expr> {
        match (value, column) {
            (ast::Expr::Default, Cow::Borrowed(column)) => return self.default(column),
            (ast::Expr::Default, _) => return unsupported("DEFAULT for a part of a column"),
            _ => {}
        }
        let bound = self.in_clause(clause, |binder| binder.expr(value))?;
        check_identity(column, overrides_identity).and_then(|()| self.assign(bound, column))
    }

    /// Inserts rows that have the listed columns. The others get their defaults.
    pub(super) fn insert(
        &mut self,
        table: &Rc<Object>,
        rows: Rows,
        listed: &[usize],
    ) -> Result<Write<Node>> {
        let new_row = table
            .columns
            .iter()
            .enumerate()
            .map(|(at, column)| match listed.iter().position(|position| *position == at) {
                Some(given) => self.assign(rows.columns[given].1.clone(), column),
                None => self.default(column),
            })
            .collect::<Result<_>>()?;
        let slots = self.new_slots(table.columns.len());
        self.write_of(table, rows.node, slots, Some(new_row))
    }

    /// Returns the updated row, unless there are no assignments.
    fn assignments(
        &mut self,
        table: &Object,
        assignments: &ast::Assignments,
        slots: &Range<Slot>,
    ) -> Result<Option<Vec<Expr>>> {
        let mut row: Vec<_> = table
            .columns
            .iter()
            .zip(slots.clone())
            .map(|(column, slot)| {
                if column.is_dropped {
                    Expr::constant(Value::Null, column.ty)
                } else {
                    Expr::slot(slot, column.ty, column.modifier)
                }
            })
            .collect();
        let repeated = |name: &str| fail!(Syntax, "multiple assignments to same column \"{name}\"");
        let positions = positions(table, &assignments.iter().map(|(target, _)| target), repeated)?;
        for ((Assigned { path, .. }, value), position) in assignments.iter().zip(&positions) {
            let target = self.target_at(&table.columns[*position], path)?;
            let value = self.value(value, &target, false, Clause::Update)?;
            let old = mem::replace(&mut row[*position], null_of(&target));
            row[*position] =
                self.in_clause(Clause::Update, |binder| binder.replaced(old, path, value))?;
        }
        // Only the last change of a column has to meet its domain.
        let parts =
            assignments.iter().zip(positions).filter(|((target, _), _)| !target.path.is_empty());
        for position in BTreeSet::from_iter(parts.map(|(_, position)| position)) {
            row[position] = self.assign(row[position].clone(), &table.columns[position])?;
        }
        Ok((!assignments.is_empty()).then_some(row))
    }

    /// Returns true if a key of an index has the collation and the class that a clause names.
    fn is_ordered_as(&self, table: &Object, key: &IndexKey, wanted: &ast::ConflictKey) -> bool {
        let has_class = |name: &Name| match &key.operator_class {
            Some(own) => *own == name.name,
            None => OperatorClass::named(&name.name)
                .is_some_and(|class| class.is_default_of(key.described(table).ty)),
        };
        let collation = self.namespace.catalog.collation_of_key(table, key);
        wanted.collation.is_none_or(|wanted| Some(wanted) == collation)
            && wanted.operator_class.as_ref().is_none_or(has_class)
    }

    fn on_conflict(
        &mut self,
        table: &Object,
        clause: &ast::OnConflict,
        slots: &Range<Slot>,
    ) -> Result<OnConflict> {
        let columns: Vec<_> = self.in_clause(Clause::OnConflict, |binder| {
            clause.keys.iter().map(|key| binder.expr(&key.value)).collect()
        })?;
        let predicate = self.conditions(clause.predicate.as_ref(), Clause::OnConflict)?;
        let bound = bind_indexes(&self.namespace, table, slots.start)?;
        let has_all = |all: &[Expr], some: &[Expr]| some.iter().all(|expr| all.contains(expr));
        let arbiters = Vec::from_iter((0..bound.len()).filter(|at| {
            let (index, bound) = (&table.indexes[*at], &bound[*at]);
            let fits = has_all(&columns, &bound.keys)
                && has_all(&bound.keys, &columns)
                && bound.covers(&Vec::from_iter(&predicate))
                && clause.keys.iter().zip(&columns).all(|(wanted, value)| {
                    let mut keys = index.keys.iter().zip(&bound.keys);
                    keys.any(|(key, own)| own == value && self.is_ordered_as(table, key, wanted))
                });
            index.is_valid
                && match &clause.constraint {
                    Some(name) => index.is_constraint() && index.name == *name,
                    None => index.is_unique() && (columns.is_empty() || fits),
                }
        }));
        if arbiters.iter().any(|arbiter| !table.indexes[*arbiter].has_unique_entries()) {
            fail!(WrongState, "ON CONFLICT does not support deferrable unique constraints");
        }
        // PostgreSQL proves more implications, such as that of `a > 0` by `a > 1`.
        let may_be_implied = |index: &BoundIndex| {
            let is_tested = |slot| predicate.iter().any(|test| test.slots().contains(&slot));
            has_all(&columns, &index.keys)
                && has_all(&index.keys, &columns)
                && index.predicate.iter().any(|needed| needed.uses(is_tested))
        };
        match &clause.constraint {
            Some(name) if arbiters.is_empty() => fail!(
                UndefinedObject,
                "constraint \"{name}\" for table \"{}\" does not exist",
                table.name
            ),
            None if columns.is_empty() && !clause.assignments.is_empty() => fail!(
                Syntax,
                "ON CONFLICT DO UPDATE requires inference specification or constraint name"
            ),
            None if arbiters.is_empty() && bound.iter().any(may_be_implied) => {
                return unsupported(
                    "a condition of ON CONFLICT that differs from that of its index",
                );
            }
            None if arbiters.is_empty() && !columns.is_empty() => fail!(
                InvalidColumnReference,
                "there is no unique or exclusion constraint matching the ON CONFLICT specification"
            ),
            _ => {}
        }
        let excluded = self.new_slots(table.columns.len());
        if clause.assignments.is_empty() {
            return Ok(OnConflict { arbiters, excluded, new_row: None, filter: Vec::new() });
        }
        if self.qualified(&["excluded".to_owned()]).is_ok() {
            return unsupported("ON CONFLICT DO UPDATE on a table with the name \"excluded\"");
        }
        let catalog = self.namespace.catalog.clone();
        self.scope().add(Relation {
            name: Some("excluded".to_owned()),
            schema: None,
            ..Relation::of_table(table, excluded.start, &catalog)
        })?;
        let (new_row, filter) = (
            self.assignments(table, &clause.assignments, slots)?,
            self.conditions(clause.filter.as_ref(), Clause::Where)?,
        );
        self.scope().relations.pop();
        Ok(OnConflict { arbiters, excluded, new_row, filter })
    }
}

fn check_identity(column: &Column, is_overridden: bool) -> Result<()> {
    if column.identity == Some(Identity::Always) && !is_overridden || column.is_generated {
        fail!(
            GeneratedAlways,
            "column \"{}\" is generated, and can only be set to DEFAULT",
            column.name
        );
    }
    Ok(())
}

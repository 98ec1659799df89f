//! Queries: their clauses, set operations and `WITH`.

use palisade_sql_values::{
    error::{Result, unsupported},
    types::{Modifier, Type, Value},
};

use super::{
    scope::{Clause, Named, Relation, rename},
    state::{Binder, NamedCte, Parts},
};
use crate::{
    catalog::DataType,
    expr::{Expr, Kind, Slot},
    logical::{Cte, JoinKind, Node, SetOperation, WorkTable},
    syntax::ast::{self, Alias, Body, Direction, Form, Lock, NamedQuery, SetOperator},
};

/// The position of a column of the result, and its direction.
type SortKey = (usize, Direction);

/// The result of a query. Its columns are expressions over the slots of the node.
pub(super) struct Rows {
    pub(super) node: Node,
    pub(super) columns: Vec<Named>,
}

impl Binder {
    /// `lock` is that of an enclosing query.
    pub(super) fn query(&mut self, query: &ast::Query, lock: Option<Lock>) -> Result<Rows> {
        self.in_scope(|binder| {
            binder.with(&query.with)?;
            let first_lock = binder.row_locks.len();
            let mut rows = match &query.body {
                Body::Select(select) => binder.select(select, query, lock)?,
                Body::Values(_) if query.locks.is_empty() => binder.order_result(query)?,
                Body::Set { .. } if query.locks.is_empty() && lock.is_none() => {
                    binder.order_result(query)?
                }
                _ => fail!(
                    NotSupported,
                    "a locking clause is not allowed with VALUES or a set operation"
                ),
            };
            let is_limited = query.limit.is_some() || query.offset.is_some();
            if !query.locks.is_empty() || is_limited {
                rows.node = rows.node.lock_rows(binder.row_locks.split_off(first_lock));
            }
            // Volatile functions also run for the rows that `OFFSET` skips.
            let mut stored = Vec::new();
            for (_, column) in rows
                .columns
                .iter_mut()
                .filter(|(_, column)| query.offset.is_some() && column.is_volatile())
            {
                binder.store(column, 0, &mut stored)?;
            }
            rows.node = rows.node.project(stored);
            if is_limited {
                let count = Box::new(binder.bound(query.limit.as_ref(), Clause::Limit)?);
                let offset = Box::new(binder.bound(query.offset.as_ref(), Clause::Offset)?);
                rows.node = Node::Limit { input: Box::new(rows.node), count, offset };
            }
            Ok(rows)
        })
    }

    fn bound(&mut self, expr: Option<&ast::Expr>, clause: Clause) -> Result<Expr> {
        let Some(expr) = expr else { return Ok(Expr::constant(Value::Null, Type::Int8)) };
        let bound = self.without_variables(expr, clause)?;
        self.argument(bound, Type::Int8, clause.name())
    }

    pub(super) fn without_variables(&mut self, expr: &ast::Expr, clause: Clause) -> Result<Expr> {
        let (bound, first_slot) =
            (self.in_clause(clause, |binder| binder.expr(expr))?, self.scope().first_slot);
        if bound.uses(|slot| slot >= first_slot) {
            fail!(InvalidColumnReference, "argument of {clause} must not contain variables");
        }
        Ok(bound)
    }

    /// Replaces an expression by a slot from `first_slot` on, and adds its evaluation to a list.
    pub(super) fn store(
        &mut self,
        expr: &mut Expr,
        first_slot: Slot,
        stored: &mut Vec<(Slot, Expr)>,
    ) -> Result<Slot> {
        if let Some(slot) = expr.as_slot().filter(|slot| *slot >= first_slot) {
            return Ok(slot);
        }
        let (value, slot) = (self.known(expr.clone())?, self.new_slots(1).start);
        *expr = value.stand_in(Kind::Slot(slot));
        stored.push((slot, value));
        Ok(slot)
    }

    /// Makes each column a slot from `first_slot` on.
    pub(super) fn store_all(
        &mut self,
        mut rows: Rows,
        first_slot: Slot,
    ) -> Result<(Rows, Vec<Slot>)> {
        let mut stored = Vec::new();
        let slots = rows
            .columns
            .iter_mut()
            .map(|(_, column)| self.store(column, first_slot, &mut stored))
            .collect::<Result<_>>()?;
        Ok((Rows { node: rows.node.project(stored), ..rows }, slots))
    }

    fn select(
        &mut self,
        select: &ast::Select,
        query: &ast::Query,
        lock: Option<Lock>,
    ) -> Result<Rows> {
        if select.into.is_some() {
            if let Parts::Noted { .. } = self.parts {
                fail!(NotSupported, "views must not contain SELECT INTO");
            }
            fail!(Syntax, "SELECT ... INTO is not allowed here");
        }
        let node = self.from(None, &select.from, &query.locks, lock)?;
        self.name_windows(&select.windows)?;
        let mut columns =
            self.in_clause(Clause::Select, |binder| binder.targets(&select.targets))?;
        let node = node.filter(self.conditions(select.filter.as_ref(), Clause::Where)?);
        let (count, having) =
            (columns.len(), self.conditions(select.having.as_ref(), Clause::Having)?);
        let mut order = self.order(query, &mut columns)?;
        let distinct_on = self.distinct_on(select, &mut order, (&mut columns, count))?;
        if select.is_distinct && columns.len() > count {
            fail!(
                InvalidColumnReference,
                "for SELECT DISTINCT, ORDER BY expressions must appear in select list"
            );
        }
        let keys = self.group_keys(select, &columns[..count])?;
        let is_grouped =
            !keys.is_empty() || select.having.is_some() || !self.scope().aggregates.is_empty();
        let combines_rows = is_grouped
            || select.is_distinct
            || !distinct_on.is_empty()
            || !self.scope().windows.is_empty();
        if combines_rows && (lock.is_some() || !query.locks.is_empty()) {
            fail!(NotSupported, "a locking clause is not allowed with DISTINCT, groups or windows");
        }
        self.restate_groups(select, &keys);
        let node = if is_grouped { self.group(node, keys, having, &mut columns)? } else { node };
        let node = self.windows(node)?;
        let sets = std::mem::take(&mut self.scope().sets);
        let is_set = |slot| sets.iter().any(|(set, _)| *set == slot);
        // PostgreSQL expands the sets after a sort that needs none of them, and so also after
        // `DISTINCT ON`.
        if !distinct_on.is_empty()
            && !query.order.is_empty()
            && !order.iter().any(|(position, _)| columns[*position].1.uses(is_set))
        {
            let sorted = self.sort(Rows { node, columns }, &order, &distinct_on, count)?;
            return Ok(Rows { node: self.expand(sorted.node, sets), ..sorted });
        }
        let mut rows = Rows { node: self.expand(node, sets), columns };
        if select.is_distinct {
            rows.columns.iter().try_for_each(|(_, column)| column.ty.check_comparable())?;
            let first_slot = self.scope().first_slot;
            let (Rows { node, columns }, slots) = self.store_all(rows, first_slot)?;
            rows = Rows { node: node.distinct(slots), columns };
        }
        self.sort(rows, &order, &distinct_on, count)
    }

    /// Returns the columns of `DISTINCT ON`, and completes the order by them.
    fn distinct_on(
        &mut self,
        select: &ast::Select,
        order: &mut Vec<SortKey>,
        (columns, count): (&mut Vec<Named>, usize),
    ) -> Result<Vec<usize>> {
        let keys = select
            .distinct_on
            .iter()
            .map(|key| self.sort_column(key, &select.targets, (columns, count)));
        let keys: Vec<_> = keys.collect::<Result<_>>()?;
        for &key in &keys {
            let first = order.iter().take_while(|(position, _)| keys.contains(position));
            if first.clone().any(|(position, _)| *position == key) {
                continue;
            }
            if first.count() < order.len() {
                fail!(
                    InvalidColumnReference,
                    "DISTINCT ON must match initial ORDER BY expressions"
                );
            }
            order.push((key, Default::default()));
        }
        Ok(keys)
    }

    /// Repeats each row for the results of functions that return sets.
    pub(super) fn expand(&mut self, node: Node, calls: Vec<(Slot, Expr)>) -> Node {
        if calls.is_empty() {
            return node;
        }
        let calls = calls.into_iter().map(Into::into).collect();
        node.apply(Node::Functions { calls, ordinality: self.new_slots(1).start })
    }

    /// Returns the result column that `ORDER BY` or `GROUP BY` names by its number or its name.
    pub(super) fn result_column(
        expr: &ast::Expr,
        (columns, targets): (&[Named], &[ast::Target]),
        clause: &str,
    ) -> Result<Option<usize>> {
        match expr {
            ast::Expr::Number(digits) if let Ok(number) = digits.parse::<i32>() => {
                match usize::try_from(number) {
                    Ok(number @ 1..) if number <= columns.len() => Ok(Some(number - 1)),
                    _ => fail!(
                        InvalidColumnReference,
                        "{clause} position {number} is not in select list"
                    ),
                }
            }
            ast::Expr::Number(_) | ast::Expr::String(..) | ast::Expr::Null | ast::Expr::Bool(_) => {
                fail!(Syntax, "non-integer constant in {clause}")
            }
            ast::Expr::Column(parts, _)
                if let [name] = &parts[..]
                    && let Some(at) = columns.iter().position(|(own, _)| *own == *name) =>
            {
                if columns.iter().any(|(own, column)| *own == *name && *column != columns[at].1) {
                    fail!(AmbiguousColumn, "{clause} \"{name}\" is ambiguous");
                }
                Ok(Some(at))
            }
            // Subqueries are equal only by their syntax. A star would shift the positions.
            _ if targets.len() == columns.len() => {
                Ok(targets.iter().position(|(target, _)| *target == *expr))
            }
            _ => Ok(None),
        }
    }

    /// Returns the columns by which the result is ordered, and adds those that it lacks.
    fn order(&mut self, query: &ast::Query, columns: &mut Vec<Named>) -> Result<Vec<SortKey>> {
        let count = columns.len();
        let targets =
            if let Body::Select(select) = &query.body { &select.targets[..] } else { &[] };
        query
            .order
            .iter()
            .map(|(key, direction)| {
                Ok((self.sort_column(key, targets, (columns, count))?, *direction))
            })
            .collect()
    }

    /// The first `count` columns are those of the result.
    fn sort_column(
        &mut self,
        key: &ast::Expr,
        targets: &[ast::Target],
        (columns, count): (&mut Vec<Named>, usize),
    ) -> Result<usize> {
        let (named, is_by_bytes) = match key {
            ast::Expr::Form(Form::ByteOrder, operands) => (&operands[0], true),
            _ => (key, false),
        };
        let key = match Self::result_column(named, (&columns[..count], targets), "ORDER BY")? {
            Some(at) if is_by_bytes => self.in_byte_order(columns[at].1.clone())?,
            Some(at) => return Ok(at),
            None => self.in_clause(Clause::OrderBy, |binder| binder.expr(key))?,
        };
        let collation = self.collation_of_sort(&key)?;
        let serves = |(_, column): &Named| {
            *column == key && self.collation_of_sort(column).is_ok_and(|own| own == collation)
        };
        let at = columns.iter().position(serves).unwrap_or(columns.len());
        columns.extend((at == columns.len()).then(|| (String::new(), key)));
        Ok(at)
    }

    /// Sorts by columns, and then keeps only the first `count` of them.
    fn sort(
        &mut self,
        Rows { node, mut columns }: Rows,
        order: &[SortKey],
        distinct_on: &[usize],
        count: usize,
    ) -> Result<Rows> {
        let (mut stored, first_slot) = (Vec::new(), self.scope().first_slot);
        let (mut keys, mut sort_keys) = (Vec::with_capacity(order.len()), Vec::new());
        for &(at, direction) in order {
            let column = &mut columns[at].1;
            column.ty.check_comparable()?;
            self.store(column, first_slot, &mut stored)?;
            let mut key = self.sort_key(column.clone())?;
            keys.push((self.store(&mut key, first_slot, &mut sort_keys)?, direction));
        }
        let mut node = node.project(stored).project(sort_keys).sort(keys);
        if !distinct_on.is_empty() {
            node =
                node.distinct(distinct_on.iter().flat_map(|at| columns[*at].1.as_slot()).collect());
        }
        columns.truncate(count);
        Ok(Rows { node, columns })
    }

    /// Binds `VALUES` or a set operation, whose `ORDER BY` can name only its result.
    fn order_result(&mut self, query: &ast::Query) -> Result<Rows> {
        let mut rows = match &query.body {
            Body::Values(rows) => self
                .in_clause(Clause::Values, |binder| {
                    rows.iter().map(|row| binder.exprs(row)).collect()
                })
                .and_then(|rows| self.values(rows))?,
            Body::Set { operator, is_all, sides } => {
                let sides = [self.query(&sides[0], None)?, self.query(&sides[1], None)?];
                self.set_operation(*operator, *is_all, sides, None)?
            }
            Body::Write(_) | Body::Select(_) => unreachable!("it has its own function"),
        };
        let count = rows.columns.len();
        self.scope().add(Relation { columns: rows.columns.clone(), ..Relation::default() })?;
        let order = self.order(query, &mut rows.columns)?;
        let scope = self.scopes.last().expect("the query has one");
        if rows.columns.len() > count
            && (matches!(query.body, Body::Set { .. })
                || !scope.aggregates.is_empty()
                || !scope.sets.is_empty()
                || !scope.windows.is_empty())
        {
            fail!(NotSupported, "this ORDER BY can name only result columns");
        }
        self.sort(rows, &order, &[], count)
    }

    pub(super) fn values(&mut self, mut rows: Vec<Vec<Expr>>) -> Result<Rows> {
        let slots = self.new_slots(rows[0].len());
        if rows.iter().any(|row| row.len() != slots.len()) {
            fail!(Syntax, "VALUES lists must all be the same length");
        }
        let columns = slots
            .clone()
            .enumerate()
            .map(|(at, slot)| {
                let common =
                    self.unify(rows.iter_mut().map(|row| &mut row[at]).collect(), "VALUES")?;
                let derivation = Expr::common_derivation(rows.iter().map(|row| &row[at]));
                let column = Expr::slot(slot, common.ty, common.modifier)
                    .declared_as(common)
                    .collated(derivation);
                Ok((format!("column{}", at + 1), column))
            })
            .collect::<Result<_>>()?;
        Ok(Rows { node: Node::Values { rows: rows.into(), slots }, columns })
    }

    fn set_operation(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        [mut left, mut right]: [Rows; 2],
        work_table: Option<WorkTable>,
    ) -> Result<Rows> {
        let (name, slots) =
            (format!("{operator:?}").to_uppercase(), self.new_slots(left.columns.len()));
        if right.columns.len() != slots.len() {
            fail!(Syntax, "each {name} query must have the same number of columns");
        }
        let columns = left
            .columns
            .iter_mut()
            .zip(&mut right.columns)
            .zip(slots.clone())
            .map(|((left, right), slot)| {
                let (first_type, modifiers) = (left.1.ty, [left.1.modifier, right.1.modifier]);
                let DataType { ty, modifier, domain } =
                    self.unify(vec![&mut left.1, &mut right.1], &name)?;
                if (operator, is_all) != (SetOperator::Union, true) {
                    ty.check_comparable()?;
                }
                if work_table.is_some() && ty != first_type {
                    fail!(
                        DatatypeMismatch,
                        "a recursive column begins as {first_type}, but is {ty}"
                    );
                }
                let differ = modifier == Modifier::NONE && !modifiers.contains(&modifier);
                if work_table.is_some() && differ && self.is_strict() {
                    let [first, later] = modifiers.map(|modifier| ty.format(modifier));
                    fail!(DatatypeMismatch, "a recursive column begins as {first}, but is {later}");
                }
                // The rows of a recursion may have left the domain with which it has begun.
                let domain = domain.filter(|_| work_table.is_none());
                let column = Expr { domain, ..Expr::slot(slot, ty, modifier) };
                Ok((left.0.clone(), column.collated(left.1.derivation.and(right.1.derivation))))
            })
            .collect::<Result<_>>()?;
        let sides = [left, right].map(|side| {
            side.node.project(
                slots
                    .clone()
                    .zip(side.columns.into_iter().map(|(_, column)| column))
                    .collect::<Vec<_>>(),
            )
        });
        Ok(Rows {
            node: Node::Set(Box::new(SetOperation { operator, is_all, sides, slots, work_table })),
            columns,
        })
    }

    pub(super) fn with(&mut self, with: &ast::With) -> Result<()> {
        let is_at_top = std::mem::take(&mut self.is_at_top);
        for NamedQuery { alias, .. } in with.queries.iter().filter(|_| with.is_recursive) {
            self.ctes.push(NamedCte { name: alias.name.clone(), ..NamedCte::default() });
        }
        for (at, NamedQuery { alias, query, is_materialized }) in with.queries.iter().enumerate() {
            if with.queries[..at].iter().any(|earlier| earlier.alias.name == alias.name) {
                fail!(
                    DuplicateAlias,
                    "WITH query name \"{}\" specified more than once",
                    alias.name
                );
            }
            if let Body::Write(write) = &query.body {
                if !is_at_top {
                    fail!(NotSupported, "a WITH that writes must be at the top level");
                }
                self.cte_write(alias, write)?;
                continue;
            }
            let (volatile_calls, effects) = (self.volatile_calls, self.effects());
            let ((), height) =
                self.with_height(|binder| binder.cte_query(alias, query, with.is_recursive))?;
            let named = self.ctes.last_mut().expect("it was added");
            (named.is_volatile, named.height) = (self.volatile_calls > volatile_calls, height);
            let is_materialized = *is_materialized || self.effects() > effects;
            self.plan.trees.ctes.last_mut().expect("it was added").is_materialized =
                is_materialized;
        }
        Ok(())
    }

    fn cte_query(&mut self, alias: &Alias, query: &ast::Query, is_recursive: bool) -> Result<()> {
        let first_slot = self.next_slot();
        let ((rows, columns), needs) = self.with_needs(|binder| {
            // It runs once, however often it is read.
            binder.loops -= 1;
            let rows = if is_recursive {
                binder.in_scope(|binder| binder.recursive(alias, query))
            } else {
                binder.query(query, None)
            }?;
            binder.loops += 1;
            binder.store_all(rows, first_slot)
        })?;
        let is_correlated = !needs.is_empty();
        let cte = Cte { node: Some(rows.node), columns, is_correlated, ..Cte::default() };
        self.name_cte(alias, cte, rows.columns, needs)
    }

    pub(super) fn name_cte(
        &mut self,
        alias: &Alias,
        cte: Cte<Node>,
        mut columns: Vec<Named>,
        needs: Vec<Slot>,
    ) -> Result<()> {
        rename(&mut columns, &alias.columns, &alias.name)?;
        self.ctes.push(NamedCte {
            name: alias.name.clone(),
            number: Some(self.plan.trees.ctes.len()),
            is_volatile: false,
            columns,
            needs,
            loops: self.loops,
            uses: 0,
            height: 0,
        });
        self.plan.trees.ctes.push(cte);
        Ok(())
    }

    fn recursive(&mut self, alias: &Alias, query: &ast::Query) -> Result<Rows> {
        let Body::Set { operator: operator @ SetOperator::Union, is_all, sides } = &query.body
        else {
            return self.query(query, None);
        };
        if !query.order.is_empty()
            || query.limit.is_some()
            || query.offset.is_some()
            || !query.locks.is_empty()
        {
            return unsupported("a clause after a recursive UNION");
        }
        self.with(&query.with)?;
        let (first_slot, left) = (self.next_slot(), self.query(&sides[0], None)?);
        let (left, _) = self.store_all(left, first_slot)?;
        // All that reads the work table reads this slot, and so counts as correlated.
        let slot = self.new_slots(1).start;
        self.name_cte(alias, Cte::default(), left.columns.clone(), vec![slot])?;
        let (right, _) = self.with_needs(|binder| binder.query(&sides[1], None))?;
        let work_table = self.ctes.pop().filter(|cte| cte.uses > 0);
        if work_table.as_ref().is_some_and(|cte| cte.uses > 1) {
            fail!(
                InvalidRecursion,
                "recursive reference to query \"{}\" must not appear more than once",
                alias.name
            );
        }
        let work_table = work_table.and_then(|cte| Some(WorkTable { number: cte.number?, slot }));
        if let Some(WorkTable { number, .. }) = work_table
            && !allows_recursion(&right.node, number)
        {
            fail!(
                InvalidRecursion,
                "recursive reference to query \"{}\" must not appear within an aggregate, \
                 a subquery, an outer join, INTERSECT or EXCEPT",
                alias.name
            );
        }
        self.set_operation(*operator, *is_all, [left, right], work_table)
    }
}

/// Returns true if a node reads a work table in a place where PostgreSQL allows it.
fn allows_recursion(node: &Node, work_table: usize) -> bool {
    let allows = |input| allows_recursion(input, work_table);
    match node {
        // A `WITH` within the recursive term is not examined.
        Node::Cte { number, .. } => *number >= work_table,
        Node::Join(join) if join.kind != JoinKind::Inner => {
            join.kind == JoinKind::Left && allows(&join.left)
        }
        Node::Set(set) if set.operator != SetOperator::Union && set.is_all => false,
        Node::Set(set) if set.operator == SetOperator::Except => allows(&set.sides[0]),
        Node::Aggregate { calls, .. } if !calls.is_empty() => false,
        _ => node.inputs().any(allows),
    }
}

//! The nodes that need neither a table nor a join nor groups.

use std::{iter::repeat, mem, ops::Range, rc::Rc};

use hashbrown::{HashMap, HashSet};
use palisade_sql_plan::{
    plan::{Expr, Kind, Node, Slot},
    syntax::ast::SetOperator,
};
use palisade_sql_values::{
    error::Result,
    functions::{Body, Values},
    types::{Row, Value},
};

use super::execution::{Demand, Execution, Generator, Rows};

impl Execution<'_> {
    pub(crate) fn open<'x>(&'x self, node: &'x Node, demand: Demand) -> Rows<'x> {
        self.rows(self.run(node, demand))
    }

    /// Emits the rows of a node to the present reader.
    fn run<'x>(&'x self, node: &'x Node, demand: Demand) -> Generator<'x> {
        match node {
            Node::Values { rows, slots } => Box::pin(async move {
                for row in rows {
                    self.set(slots.clone(), self.eval_all(row).await?);
                    self.emit().await;
                }
                Ok(())
            }),
            Node::Scan(scan) if scan.is_by_key() => Box::pin(self.scan_keys(scan)),
            Node::Scan(scan) => Box::pin(self.scan_spans(scan, demand)),
            Node::System(table, slots, lookup) => {
                Box::pin(self.system_table(table, slots, lookup.as_deref()))
            }
            Node::Copy(slots) => Box::pin(self.copied_rows(slots)),
            Node::Cte(number, slots) => Box::pin(self.cte(*number, slots, demand)),
            Node::Functions { calls, ordinality } => Box::pin(self.functions(calls, *ordinality)),
            Node::Lateral(input, _) => self.run(input, demand),
            Node::Filter(input, conditions) => Box::pin(async move {
                let mut rows = self.open(input, demand.as_hint());
                while rows.next().await? {
                    if self.holds(conditions).await? {
                        self.emit().await;
                    }
                }
                Ok(())
            }),
            Node::Project(input, exprs) => Box::pin(async move {
                let mut rows = self.open(input, demand);
                while rows.next().await? {
                    let mut memory = self.memory();
                    for (slot, expr) in exprs {
                        let value = self.eval(expr).await?;
                        memory.grow(value.memory_bytes())?;
                        self.set([*slot], [value]);
                    }
                    self.emit().await;
                }
                Ok(())
            }),
            Node::Join(join) => match &join.keys {
                Some(keys) => Box::pin(self.hash_join(join, keys, demand)),
                None => Box::pin(self.nested_loop(join, demand, Vec::new())),
            },
            Node::Aggregate { input, keys, calls } => Box::pin(self.aggregate(input, keys, calls)),
            Node::Distinct(input, slots) => Box::pin(async move {
                let (mut rows, mut seen, mut memory) =
                    (self.open(input, demand.as_hint()), HashSet::new(), self.memory());
                while rows.next().await? {
                    let row = self.save(slots.iter().copied());
                    if !seen.contains(&row) {
                        seen.insert(memory.hold(row)?);
                        self.emit().await;
                    }
                }
                Ok(())
            }),
            Node::Window(input, window) => Box::pin(self.window(input, window)),
            Node::Sort(input, keys) => Box::pin(self.sort(input, keys, demand)),
            Node::SkipLocked(input, keys) => Box::pin(self.skip_locked(input, keys, demand)),
            Node::LockRows(input, locks) => Box::pin(self.lock_rows(input, locks, demand)),
            Node::Limit { input, bounds } => Box::pin(self.limit(input, bounds, demand)),
            Node::Set { operator: SetOperator::Union, is_all, sides, slots, work_table } => {
                Box::pin(self.union(sides, slots, *is_all, *work_table, demand))
            }
            Node::Set { operator, is_all, sides, slots, .. } => Box::pin(self.intersect_or_except(
                sides,
                slots,
                *is_all,
                *operator == SetOperator::Intersect,
            )),
        }
    }

    pub(super) async fn emit_all(&self, slots: &[Slot], rows: &[Row]) {
        for row in rows {
            self.restore(slots, row);
            self.emit().await;
        }
    }

    async fn cte(&self, number: usize, slots: &Range<Slot>, demand: Demand) -> Result<()> {
        let (cte, mut memory) = (&self.plan.ctes[number], self.memory());
        let mut kept = self.caches.borrow().ctes.get(&number).cloned();
        if let Some(node) = cte.node.as_ref().filter(|_| kept.is_none()) {
            let (mut rows, mut all) =
                (self.open(node, if cte.is_shared { Demand::ALL } else { demand }), Vec::new());
            while rows.next().await? {
                let row = self.save(cte.columns.iter().copied());
                if cte.is_shared {
                    all.push(memory.hold(row)?);
                } else {
                    self.set(slots.clone(), row);
                    self.emit().await;
                }
            }
            let all = kept.insert(Rc::new(all));
            if cte.is_shared && !cte.is_correlated {
                self.caches.borrow_mut().ctes.insert(number, all.clone());
                mem::replace(&mut memory, self.memory()).keep();
            }
        }
        self.emit_all(&Vec::from_iter(slots.clone()), &kept.unwrap_or_default()).await;
        Ok(())
    }

    async fn functions(&self, calls: &[(Slot, Expr)], ordinality: Slot) -> Result<()> {
        let mut sets = Vec::<Values>::new();
        for (_, expr) in calls {
            let arguments = self.eval_all(&expr.operands).await?;
            let Kind::Call(callee) = &expr.kind else { unreachable!("only a call returns a set") };
            sets.push(match callee.function.body {
                Body::Set(_) if arguments.iter().any(Value::is_null) => Box::new([].into_iter()),
                Body::Set(body) | Body::SetCalledOnNull(body) => {
                    Box::new(body(&self.call(callee, &arguments))?.fuse())
                }
                _ => unreachable!("it returns a set"),
            });
        }
        for number in 1_i64.. {
            let values = Vec::from_iter(sets.iter_mut().map(Iterator::next));
            if values.iter().all(Option::is_none) {
                break;
            }
            self.set(
                calls.iter().map(|it| it.0).chain([ordinality]),
                values.into_iter().map(Value::from).chain([number.into()]),
            );
            self.emit().await;
        }
        Ok(())
    }

    async fn limit(&self, input: &Node, bounds: &[Expr; 2], demand: Demand) -> Result<()> {
        let number = |value: Value, default| {
            value.non_null().map_or(Ok(default), |it| usize::try_from(it.int()))
        };
        let offset = number(self.eval(&bounds[1]).await?, 0)
            .map_err(|_| error!(InvalidOffset, "OFFSET must not be negative"))?;
        let count = number(self.eval(&bounds[0]).await?, usize::MAX)
            .map_err(|_| error!(InvalidLimit, "LIMIT must not be negative"))?;
        let demand =
            if count == usize::MAX { demand } else { Demand { rows: count, is_limit: true } };
        let (mut rows, mut taken) =
            (self.open(input, Demand { rows: demand.rows.saturating_add(offset), ..demand }), 0);
        while count > 0 && taken < count.saturating_add(offset) && rows.next().await? {
            taken += 1;
            if taken > offset {
                self.emit().await;
            }
        }
        Ok(())
    }

    async fn union(
        &self,
        sides: &[Node; 2],
        slots: &Range<Slot>,
        is_all: bool,
        work_table: Option<usize>,
        demand: Demand,
    ) -> Result<()> {
        let (mut seen, mut memory, mut _work_memory) =
            (HashSet::new(), self.memory(), self.memory());
        for (round, side) in [&sides[0]].into_iter().chain(repeat(&sides[1])).enumerate() {
            let (mut rows, mut next, mut next_memory) =
                (self.open(side, demand.as_hint()), Vec::new(), self.memory());
            while rows.next().await? {
                let row = self.save(slots.clone());
                if seen.contains(&row) {
                    continue;
                }
                if !is_all {
                    seen.insert(memory.hold(row.clone())?);
                }
                if work_table.is_some() {
                    next.push(next_memory.hold(row)?);
                }
                self.emit().await;
            }
            match work_table {
                Some(number) if !next.is_empty() => {
                    _ = self.caches.borrow_mut().ctes.insert(number, Rc::new(next));
                }
                None if round == 0 => {}
                _ => break,
            }
            _work_memory = next_memory;
        }
        Ok(())
    }

    async fn intersect_or_except(
        &self,
        [left, right]: &[Node; 2],
        slots: &Range<Slot>,
        is_all: bool,
        is_intersection: bool,
    ) -> Result<()> {
        let (mut counts, mut memory, mut rows) =
            (HashMap::<Row, u64>::new(), self.memory(), self.open(right, Demand::ALL));
        while rows.next().await? {
            let row = self.save(slots.clone());
            match counts.get_mut(&row) {
                Some(count) => *count += u64::from(is_all),
                None => _ = counts.insert(memory.hold(row)?, 1),
            }
        }
        let mut rows = self.open(left, Demand::ALL);
        while rows.next().await? {
            let row = self.save(slots.clone());
            let count = counts.get_mut(&row).filter(|count| **count > 0);
            let is_found = count.is_some();
            match count {
                Some(count) => *count -= u64::from(is_all || is_intersection),
                None if !is_all && !is_intersection => _ = counts.insert(memory.hold(row)?, 1),
                None => {}
            }
            if is_found == is_intersection {
                self.emit().await;
            }
        }
        Ok(())
    }
}

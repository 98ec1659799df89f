//! The operators that need neither a table nor a join nor groups.

use std::{iter::repeat, mem, ops::Range, rc::Rc};

use hashbrown::{HashMap, HashSet};
use palisade_sql_plan::{
    expr::{Assignment, Expr, Kind, Slot},
    logical::SetOperation,
    physical::{Algorithm, Operator},
    syntax::ast::SetOperator,
};
use palisade_sql_values::{
    error::Result,
    functions::{Body, Values},
    types::{Row, Value},
};

use super::execution::{Demand, Execution, Generator, Rows};

impl Execution<'_> {
    pub(crate) fn open<'x>(&'x self, operator: &'x Operator, demand: Demand) -> Rows<'x> {
        self.rows(operator, self.run(operator, demand))
    }

    /// Emits the rows of an operator to the present reader.
    fn run<'x>(&'x self, operator: &'x Operator, demand: Demand) -> Generator<'x> {
        match &operator.algorithm {
            Algorithm::Values { rows, slots } => Box::pin(async move {
                for row in rows.iter() {
                    self.set(slots.clone(), self.eval_all(row).await?);
                    self.emit().await;
                }
                Ok(())
            }),
            Algorithm::Scan(scan) if scan.is_by_key() => Box::pin(self.scan_keys((operator, scan))),
            Algorithm::Scan(scan) => Box::pin(self.scan_spans((operator, scan), demand)),
            Algorithm::System { table, slots, lookup } => {
                Box::pin(self.system_table(operator, (table, slots), lookup.as_deref()))
            }
            Algorithm::Copy(slots) => Box::pin(self.copied_rows(slots)),
            Algorithm::Cte { number, slots, .. } => Box::pin(self.cte(*number, slots, demand)),
            Algorithm::Functions { calls, ordinality } => {
                Box::pin(self.functions(calls, *ordinality))
            }
            Algorithm::Filter { input, conditions } => {
                Box::pin(self.filter(input, conditions, demand))
            }
            Algorithm::Project { input, assignments } => {
                Box::pin(self.project(input, assignments, demand))
            }
            Algorithm::NestedLoop(join) => Box::pin(self.nested_loop(join, demand, Vec::new())),
            Algorithm::HashJoin(join) => Box::pin(self.hash_join(join, demand)),
            Algorithm::HashLookup(lookup) => {
                Box::pin(self.hash_lookup(operator.id, lookup, demand))
            }
            Algorithm::Collect { subquery, slot } => Box::pin(async move {
                let (value, _memory) = self.collect_subquery(subquery).await?;
                self.set([*slot], [value]);
                self.emit().await;
                Ok(())
            }),
            Algorithm::Aggregate { input, keys, calls, is_sorted } => {
                Box::pin(self.aggregate(operator, input, (keys, *is_sorted), calls, demand))
            }
            Algorithm::Distinct { input, keys } => Box::pin(self.distinct(input, keys, demand)),
            Algorithm::Window { input, window } => Box::pin(self.window(input, window)),
            Algorithm::Sort { input, keys } => Box::pin(self.sort(input, keys, demand)),
            Algorithm::SkipLocked { input, locks } => {
                Box::pin(self.skip_locked(input, locks, demand))
            }
            Algorithm::LockRows { input, locks } => Box::pin(self.lock_rows(input, locks, demand)),
            Algorithm::Limit { input, count, offset } => {
                Box::pin(self.limit(input, [count, offset], demand))
            }
            Algorithm::Append(inputs) => Box::pin(async move {
                for input in inputs {
                    let mut rows = self.open(input, demand);
                    while rows.next().await? {
                        self.emit().await;
                    }
                }
                Ok(())
            }),
            Algorithm::Set(set) if set.operator == SetOperator::Union => {
                Box::pin(self.union(set, demand))
            }
            Algorithm::Set(set) => Box::pin(self.intersect_or_except(set)),
        }
    }

    async fn filter(&self, input: &Operator, conditions: &[Expr], demand: Demand) -> Result<()> {
        let mut rows = self.open(input, demand.as_hint());
        while rows.next().await? {
            if self.holds(conditions).await? {
                self.emit().await;
            }
        }
        Ok(())
    }

    async fn project(
        &self,
        input: &Operator,
        assignments: &[Assignment],
        demand: Demand,
    ) -> Result<()> {
        let mut rows = self.open(input, demand);
        while rows.next().await? {
            let mut memory = self.memory();
            for Assignment { slot, value } in assignments {
                let value = self.eval(value).await?;
                memory.grow(value.memory_bytes())?;
                self.set([*slot], [value]);
            }
            self.emit().await;
        }
        Ok(())
    }

    async fn distinct(&self, input: &Operator, keys: &[Slot], demand: Demand) -> Result<()> {
        let (mut seen, mut memory) = (HashSet::new(), self.memory());
        let mut rows = self.open(input, demand.as_hint());
        while rows.next().await? {
            let row = self.save(keys.iter().copied());
            if !seen.contains(&row) {
                seen.insert(memory.hold(row)?);
                self.emit().await;
            }
        }
        Ok(())
    }

    pub(super) async fn emit_all(&self, slots: &[Slot], rows: &[Row]) {
        for row in rows {
            self.restore(slots, row);
            self.emit().await;
        }
    }

    async fn cte(&self, number: usize, slots: &Range<Slot>, demand: Demand) -> Result<()> {
        let (cte, mut memory) = (&self.plan.trees.ctes[number], self.memory());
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

    async fn functions(&self, calls: &[Assignment], ordinality: Slot) -> Result<()> {
        let mut sets = Vec::<Values>::new();
        for Assignment { value: expr, .. } in calls {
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
                calls.iter().map(|call| call.slot).chain([ordinality]),
                values.into_iter().map(Value::from).chain([number.into()]),
            );
            self.emit().await;
        }
        Ok(())
    }

    async fn limit(
        &self,
        input: &Operator,
        [count, offset]: [&Expr; 2],
        demand: Demand,
    ) -> Result<()> {
        let number = |value: Value, default| {
            value.non_null().map_or(Ok(default), |it| usize::try_from(it.int()))
        };
        let offset = number(self.eval(offset).await?, 0)
            .map_err(|_| error!(InvalidOffset, "OFFSET must not be negative"))?;
        let count = number(self.eval(count).await?, usize::MAX)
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

    async fn union(&self, set: &SetOperation<Rc<Operator>>, demand: Demand) -> Result<()> {
        let (SetOperation { sides, slots, is_all, .. }, work_table) = (set, set.work_table);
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
                Some(table) if !next.is_empty() => {
                    _ = self.caches.borrow_mut().ctes.insert(table.number, Rc::new(next));
                }
                None if round == 0 => {}
                _ => break,
            }
            _work_memory = next_memory;
        }
        Ok(())
    }

    async fn intersect_or_except(&self, set: &SetOperation<Rc<Operator>>) -> Result<()> {
        let SetOperation { sides: [left, right], slots, .. } = set;
        let (is_all, is_intersection) = (set.is_all, set.operator == SetOperator::Intersect);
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

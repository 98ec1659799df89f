//! Starts each operator. The simple ones are here.

use std::ops::Range;

use palisade_sql_plan::{
    batches::Batch,
    expr::{Assignment, Expr, Kind, Slot},
    physical::{Algorithm, Operator},
};
use palisade_sql_values::{
    error::Result,
    functions::{Body, Values},
    types::Value,
};

use super::{
    computed::{Computations, Computed},
    execution::{Demand, Execution, Generator},
    pushdown::Pushdown,
    streams::{Batches, Pieces, Rows},
};

impl Execution<'_> {
    /// Returns the batches of an operator. Each has exactly its outputs.
    pub(super) fn open<'x>(&'x self, operator: &'x Operator, demand: Demand) -> Batches<'x> {
        self.open_below(operator, demand, Pushdown::default())
    }

    /// Like [`Execution::open`], with the work of its reader that a scan may pass to the shards.
    pub(super) fn open_below<'x>(
        &'x self,
        operator: &'x Operator,
        demand: Demand,
        pushdown: Pushdown<'x>,
    ) -> Batches<'x> {
        self.batches(operator, self.run(operator, demand, pushdown))
    }

    /// Like [`Execution::open`], for a reader that takes one row at a time.
    pub(crate) fn open_rows<'x>(&'x self, operator: &'x Operator, demand: Demand) -> Rows<'x> {
        Rows::new(self, self.open(operator, demand))
    }

    /// Returns the batches of a generator that runs an operator.
    pub(super) fn batches<'x>(&'x self, operator: &'x Operator, run: Generator<'x>) -> Batches<'x> {
        Batches::new(self, if self.profile.is_some() { self.measured(operator, run) } else { run })
    }

    /// Emits the rows of an operator to the present reader.
    fn run<'x>(
        &'x self,
        operator: &'x Operator,
        demand: Demand,
        pushdown: Pushdown<'x>,
    ) -> Generator<'x> {
        let outputs = &operator.outputs[..];
        match &operator.algorithm {
            Algorithm::Values { rows, slots } => {
                Box::pin(self.values(operator, rows, slots, demand))
            }
            Algorithm::Scan(scan) if scan.is_by_key() => Box::pin(self.scan_keys((operator, scan))),
            Algorithm::Scan(scan) if scan.access.is_merged => {
                Box::pin(self.scan_merged((operator, scan), demand))
            }
            Algorithm::Scan(scan) => Box::pin(self.scan_spans((operator, scan), demand, pushdown)),
            Algorithm::System { table, slots, lookup } => {
                Box::pin(self.system_table(operator, (table, slots), lookup.as_deref(), demand))
            }
            Algorithm::Copy(slots) => Box::pin(self.copied_rows(operator, slots)),
            Algorithm::Cte { number, slots, .. } => {
                Box::pin(self.cte(operator, (*number, slots), demand))
            }
            Algorithm::Functions { calls, ordinality } => {
                Box::pin(self.functions(operator, calls, *ordinality, demand))
            }
            Algorithm::Filter { input, conditions } => {
                // A program has the totals of one filter, and not those of two.
                let totals = pushdown.totals.filter(|_| pushdown.filter.is_none());
                let pushdown = Pushdown { filter: Some((operator, conditions)), totals };
                let input = self.open_below(input, demand.as_hint(), pushdown);
                Box::pin(self.filter(input, conditions, outputs))
            }
            Algorithm::Project { input, assignments } => {
                Box::pin(self.project(self.open(input, demand), assignments, outputs))
            }
            Algorithm::NestedLoop(join) => {
                Box::pin(self.nested_loop(operator, join, demand, Vec::new()))
            }
            Algorithm::HashJoin(join) => Box::pin(self.hash_join(operator, join, demand)),
            Algorithm::HashLookup(lookup) => Box::pin(self.hash_lookup(operator, lookup, demand)),
            Algorithm::Collect { subquery, .. } => Box::pin(async move {
                let (value, _memory) = self.collect_subquery(subquery).await?;
                self.emit(Batch::of_row(outputs, [value])).await;
                Ok(())
            }),
            Algorithm::Aggregate { input, keys, calls, is_sorted } => {
                Box::pin(self.aggregate(operator, input, (keys, *is_sorted), calls, demand))
            }
            Algorithm::Distinct { input, keys } => {
                let batches = self.open(input, demand.as_hint());
                Box::pin(self.distinct(batches, (&input.outputs, outputs), keys))
            }
            Algorithm::Window { input, window } => Box::pin(self.window(operator, input, window)),
            Algorithm::Sort { input, keys } => Box::pin(self.sort(operator, input, keys, demand)),
            Algorithm::SkipLocked { input, locks } => {
                Box::pin(self.skip_locked(operator, input, locks, demand))
            }
            Algorithm::LockRows { input, locks } => {
                Box::pin(self.lock_rows(operator, input, locks, demand))
            }
            Algorithm::Limit { input, count, offset } => {
                Box::pin(self.limit(input, [count, offset], outputs, demand))
            }
            Algorithm::Append(inputs) => Box::pin(self.append(inputs, outputs, demand)),
            Algorithm::Set(set) => Box::pin(self.set_operation(operator, set, demand)),
        }
    }

    /// Emits the rows of an input as they are.
    pub(super) async fn pass_on(
        &self,
        input: &Operator,
        outputs: &[Slot],
        demand: Demand,
    ) -> Result<()> {
        let mut batches = self.open(input, demand);
        while let Some(batch) = batches.next().await? {
            self.emit(batch.keep(outputs).with_nulls(outputs)).await;
        }
        Ok(())
    }

    async fn values(
        &self,
        operator: &Operator,
        rows: &[Vec<Expr>],
        slots: &Range<Slot>,
        demand: Demand,
    ) -> Result<()> {
        let mut output = self.careful_output(operator, demand);
        for row in rows {
            match self.eval_all(row).await {
                Ok(values) => self.set(slots.clone(), values),
                Err(error) => return output.finish(Err(error)).await,
            }
            output.push_row().await;
        }
        output.finish(Ok(())).await
    }

    pub(super) async fn filter(
        &self,
        input: Batches<'_>,
        conditions: &[Expr],
        outputs: &[Slot],
    ) -> Result<()> {
        let mut pieces = Pieces::new(input);
        while let Some(batch) = pieces.next().await? {
            let passed = if batch.len() == 1 {
                self.load(&batch, 0);
                if self.holds(conditions).await? { batch.keep(outputs) } else { continue }
            } else {
                match self.evaluate_batch(|own| own.matching_rows(conditions, &batch)) {
                    Some(rows) if rows.len() == batch.len() => batch.keep(outputs),
                    Some(rows) => batch.take(&rows, outputs),
                    None => {
                        pieces.split(batch);
                        continue;
                    }
                }
            };
            self.emit(passed).await;
        }
        Ok(())
    }

    async fn project(
        &self,
        input: Batches<'_>,
        assignments: &[Assignment],
        outputs: &[Slot],
    ) -> Result<()> {
        let mut batches =
            Computed::new(self, input, Computations::of_assignments(self, assignments));
        while let Some(batch) = batches.next().await? {
            // A chain of projections holds a batch at each level.
            let (batch, mut memory) = (batch.keep(outputs), self.memory());
            memory.grow(batch.memory_bytes())?;
            self.emit(batch).await;
        }
        Ok(())
    }

    async fn functions(
        &self,
        operator: &Operator,
        calls: &[Assignment],
        ordinality: Slot,
        demand: Demand,
    ) -> Result<()> {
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
        let mut output = self.output(operator, demand);
        for number in 1_i64.. {
            let mut has_row = false;
            let values = sets.iter_mut().map(|set| set.next().inspect(|_| has_row = true).into());
            self.set(calls.iter().map(|call| call.slot), values);
            if !has_row {
                break;
            }
            self.set([ordinality], [number.into()]);
            output.push_row().await;
        }
        output.finish(Ok(())).await
    }

    async fn limit(
        &self,
        input: &Operator,
        [count, offset]: [&Expr; 2],
        outputs: &[Slot],
        demand: Demand,
    ) -> Result<()> {
        let number = |value: Value, default| {
            value.non_null().map_or(Ok(default), |number| usize::try_from(number.int()))
        };
        let offset = number(self.eval(offset).await?, 0)
            .map_err(|_| error!(InvalidOffset, "OFFSET must not be negative"))?;
        let count = number(self.eval(count).await?, usize::MAX)
            .map_err(|_| error!(InvalidLimit, "LIMIT must not be negative"))?;
        let demand =
            if count == usize::MAX { demand } else { Demand { rows: count, is_limit: true } };
        let demand = Demand { rows: demand.rows.saturating_add(offset), ..demand };
        let (mut batches, end, mut taken) =
            (self.open(input, demand), count.saturating_add(offset), 0);
        while count > 0
            && taken < end
            && let Some(batch) = batches.next().await?
        {
            let rows = batch.len();
            let wanted = offset.saturating_sub(taken).min(rows)..rows.min(end - taken);
            taken += rows;
            let batch = batch.keep(outputs);
            self.emit(if wanted.len() == rows { batch } else { batch.slice(wanted) }).await;
        }
        Ok(())
    }
}

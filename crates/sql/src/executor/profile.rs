//! Measures the operators for `EXPLAIN ANALYZE`. A wrapper does that, so no operator has to.

use std::{future::poll_fn, time::Duration};

use palisade_sql_plan::{
    batches::Batch,
    physical::{Measurement, Operator, Profile},
};
use palisade_sql_values::error::Result;

use super::{
    execution::{Execution, Generator},
    profiler::Profiler,
};

impl Execution<'_> {
    /// Runs the whole statement, drops its rows, and returns what it has measured.
    pub(crate) async fn run_profiled(&mut self) -> Result<Profile> {
        let operators = vec![Measurement::default(); self.plan.operator_count].into();
        let traffic = self.transaction.get_mut().count_traffic();
        let (began, before) = (self.environment.now(), traffic.get());
        self.profile = Some(Box::new(Profiler { operators, traffic }));
        self.run_without_output().await?;
        self.transaction.get_mut().check_guards().await?;
        let profiler = self.profile.take().expect("it was set above");
        let mut statement =
            Measurement { total: self.environment.now() - began, ..Measurement::default() };
        profiler.add_traffic(before, &mut statement);
        Ok(Profile { operators: profiler.operators.into_inner(), statement })
    }

    /// Changes the measurement of an operator, if the statement has any.
    pub(super) fn measure(&self, operator: &Operator, change: impl FnOnce(&mut Measurement)) {
        if let Some(profiler) = &self.profile {
            change(&mut profiler.operators.borrow_mut()[operator.id]);
        }
    }

    /// Returns a generator that also counts the rows, the time and the requests of another one.
    pub(super) fn measured<'x>(
        &'x self,
        operator: &'x Operator,
        mut run: Generator<'x>,
    ) -> Generator<'x> {
        let profiler = self.profile.as_ref().expect("the statement is measured");
        self.measure(operator, |own| own.runs += 1);
        // `Some` from the request of a batch until its arrival, also while the operator waits.
        let (mut requested, mut is_first) = (None, true);
        Box::pin(poll_fn(move |cx| {
            let (began, before) =
                *requested.get_or_insert_with(|| (self.environment.now(), profiler.traffic.get()));
            let polled = run.as_mut().poll(cx);
            let rows = self.emitted.borrow().as_ref().map(Batch::len);
            if polled.is_ready() || rows.is_some() {
                let time = self.environment.now() - began;
                self.measure(operator, |own| {
                    own.rows += rows.unwrap_or(0) as u64;
                    own.startup += if is_first { time } else { Duration::ZERO };
                    own.total += time;
                    profiler.add_traffic(before, own);
                });
                (requested, is_first) = (None, false);
            }
            polled
        }))
    }
}

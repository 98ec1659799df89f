//! The state of a running statement.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    mem,
    pin::Pin,
    task::Poll,
};

use palisade_sql_plan::{
    catalog::Namespace,
    copy::CopyData,
    expr::Slot,
    physical::{Operator, Plan},
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Value},
    work,
};

use super::{caches::Caches, memory::Memory, profiler::Profiler, session_values::Effects};
use crate::{environment::Environment, slices, store::Transaction};

/// The work of one row in one operator, beside that of its functions.
const STEP_UNITS: usize = 200;

#[derive(Clone, Default)]
pub(crate) struct Inputs {
    pub(crate) parameters: Row,
    pub(crate) copy_data: CopyData,
    pub(crate) started_us: i64,
}

/// How many rows a node's reader takes: at most, or probably.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) rows: usize,
    pub(crate) is_limit: bool,
}

impl Demand {
    pub(crate) const ALL: Self = Self { rows: usize::MAX, is_limit: false };

    pub(super) fn as_hint(self) -> Self {
        Self { is_limit: false, ..self }
    }
}

pub(super) type Generator<'a> = Pin<Box<dyn Future<Output = Result<()>> + 'a>>;

pub(crate) struct Execution<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) namespace: &'a Namespace,
    pub(crate) transaction: RefCell<&'a mut Transaction>,
    pub(crate) effects: RefCell<Effects<'a>>,
    pub(super) environment: Environment,
    pub(super) inputs: Inputs,
    pub(super) slots: RefCell<Row>,
    pub(super) caches: RefCell<Caches>,
    /// `Some` for `EXPLAIN ANALYZE`.
    pub(super) profile: Option<Box<Profiler>>,
    has_row: Cell<bool>,
    pub(super) memory_bytes: Cell<usize>,
}

/// The rows of a node.
pub(crate) struct Rows<'a> {
    generator: Option<Generator<'a>>,
    has_row: &'a Cell<bool>,
}

impl Rows<'_> {
    /// Returns true if the slots of the node have its next row.
    pub(crate) async fn next(&mut self) -> Result<bool> {
        let Some(generator) = &mut self.generator else { return Ok(false) };
        let next = poll_fn(|cx| match generator.as_mut().poll(cx) {
            Poll::Pending if self.has_row.take() => Poll::Ready(Ok(true)),
            ended => ended.map_ok(|()| false),
        })
        .await;
        self.generator.take_if(|_| !matches!(next, Ok(true)));
        next
    }
}

impl<'a> Execution<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        namespace: &'a Namespace,
        transaction: &'a mut Transaction,
        effects: Effects<'a>,
        inputs: Inputs,
    ) -> Self {
        let (caches, has_row, memory_bytes) = Default::default();
        let slots = vec![Value::Null; plan.logical.slot_count].into();
        Self {
            environment: transaction.store.environment.clone(),
            plan,
            namespace,
            transaction: transaction.into(),
            effects: effects.into(),
            inputs,
            slots,
            caches,
            profile: None,
            has_row,
            memory_bytes,
        }
    }

    pub(super) fn has_row(&self) -> bool {
        self.has_row.get()
    }

    /// Returns the rows of a generator that runs an operator.
    pub(super) fn rows<'x>(
        &'x self,
        operator: &'x Operator,
        mut generator: Generator<'x>,
    ) -> Rows<'x> {
        if self.profile.is_some() {
            generator = self.measured(operator, generator);
        }
        Rows { generator: Some(generator), has_row: &self.has_row }
    }

    /// Passes the slots to the reader of the present node.
    pub(super) async fn emit(&self) {
        self.step().await;
        self.has_row.set(true);
        let mut is_first = true;
        poll_fn(|_| if mem::take(&mut is_first) { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Counts some work. Now and then, lets other tasks and a cancellation take effect.
    pub(super) async fn step(&self) {
        work::add(STEP_UNITS);
        slices::yield_if_due().await;
    }

    pub(super) fn memory(&self) -> Memory<'_> {
        Memory::new(&self.memory_bytes)
    }

    /// Returns what must be kept of an operator's present row.
    pub(super) fn save_outputs(&self, operator: &Operator) -> Row {
        self.save(operator.outputs.iter().copied())
    }

    pub(super) fn save(&self, slots: impl IntoIterator<Item = Slot>) -> Row {
        let all = self.slots.borrow();
        slots.into_iter().map(|slot| all[slot].clone()).collect()
    }

    pub(super) fn set(
        &self,
        slots: impl IntoIterator<Item = Slot>,
        values: impl IntoIterator<Item = Value>,
    ) {
        let mut all = self.slots.borrow_mut();
        slots.into_iter().zip(values).for_each(|(slot, value)| all[slot] = value);
    }

    pub(super) fn restore(&self, slots: &[Slot], row: &[Value]) {
        self.set(slots.iter().copied(), row.iter().cloned());
    }
}

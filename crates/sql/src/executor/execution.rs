//! The state of a running statement.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    mem,
    pin::Pin,
    rc::Rc,
    task::Poll,
    time::{Duration, Instant},
};

use bytes::Bytes;
use hashbrown::HashMap;
use palisade_sql_plan::{
    catalog::{Namespace, Oid},
    copy::CopyData,
    plan::{Node, Plan, Slot},
    system::Sessions,
};
use palisade_sql_values::{
    error::Result,
    limits::check_memory,
    types::{Row, Value, row_bytes},
};

use super::session_values::Effects;
use crate::{
    environment::Environment,
    store::{Pair, Transaction},
};

/// The time after which a statement lets the other connections of its thread run.
const TIME_SLICE: Duration = Duration::from_micros(500);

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
    has_row: Cell<bool>,
    pub(super) memory_bytes: Cell<usize>,
    steps: Cell<u32>,
    slice_end: Cell<Option<Instant>>,
}

pub(super) type Grouped = HashMap<Value, Vec<Row>>;

#[derive(Default)]
pub(super) struct Caches {
    /// The values of the subqueries that are not correlated.
    pub(super) subqueries: BTreeMap<usize, Value>,
    pub(super) ctes: BTreeMap<usize, Rc<Vec<Row>>>,
    /// The rows of a table of the catalog, by the values of a column or all under NULL.
    pub(super) system: BTreeMap<(Oid, Option<usize>), Rc<Grouped>>,
    pub(super) sessions: Option<Rc<Sessions>>,
    /// For the first slot of a scan, the rows that were fetched ahead, by their keys in the index.
    pub(super) prefetched: BTreeMap<Slot, HashMap<Bytes, Option<Pair>>>,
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

/// A share of the statement's memory, until it is dropped.
pub(super) struct Memory<'a> {
    total: &'a Cell<usize>,
    own: usize,
}

impl Memory<'_> {
    pub(super) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.own += bytes;
        self.total.update(|it| it + bytes);
        check_memory(self.total.get(), bytes)
    }

    pub(super) fn hold(&mut self, row: Row) -> Result<Row> {
        self.grow(row_bytes(&row)).map(|()| row)
    }

    /// Keeps the share until the statement ends.
    pub(super) fn keep(mut self) {
        self.own = 0;
    }
}

impl Drop for Memory<'_> {
    fn drop(&mut self) {
        self.total.update(|it| it - self.own);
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
        let (caches, has_row, memory_bytes, steps, slice_end) = Default::default();
        let slots = vec![Value::Null; plan.is_used.len()].into();
        Self {
            environment: transaction.store.environment.clone(),
            plan,
            namespace,
            transaction: transaction.into(),
            effects: effects.into(),
            inputs,
            slots,
            caches,
            has_row,
            memory_bytes,
            steps,
            slice_end,
        }
    }

    pub(super) fn rows<'x>(&'x self, generator: Generator<'x>) -> Rows<'x> {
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
        self.steps.update(|it| it.wrapping_add(1));
        if self.steps.get().is_multiple_of(32)
            && self.slice_end.get().is_none_or(|end| end < self.environment.now())
        {
            tokio::task::yield_now().await;
            self.slice_end.set(Some(self.environment.now() + TIME_SLICE));
        }
    }

    pub(super) fn memory(&self) -> Memory<'_> {
        Memory { total: &self.memory_bytes, own: 0 }
    }

    /// Returns the slots that must be kept of a node's row.
    pub(super) fn carried(&self, node: &Node) -> Vec<Slot> {
        node.outputs().into_iter().filter(|it| self.plan.is_used[*it]).collect()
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

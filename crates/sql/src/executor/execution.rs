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

use crate::{
    catalog::{Namespace, Oid},
    copy::CopyData,
    error::Result,
    functions::Effect,
    limits::check_memory,
    plan::{Node, Plan, Slot},
    settings::Settings,
    store::{AdvisoryLocks, Pair, Transaction},
    types::{Row, Value, row_bytes},
};

/// The time after which a statement lets the other connections of its thread run.
const TIME_SLICE: Duration = Duration::from_micros(500);

/// The results of volatile functions, by function and object, for the later tries. Each list
/// has the number of its values that the present try has used.
pub(crate) type Recorded = BTreeMap<(Effect, i128), (Row, usize)>;

/// What functions read and change of a session, outside of its transactions.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionValues {
    pub(crate) process_id: u32,
    pub(crate) current: BTreeMap<Oid, i64>,
    /// The sequence of `lastval`.
    pub(crate) last: Option<Oid>,
    /// A replay does not set these back.
    pub(crate) locks: Rc<AdvisoryLocks>,
}

/// The effects of one try of a statement.
pub(crate) struct Effects<'a> {
    recorded: &'a mut Recorded,
    pub(super) session: &'a mut SessionValues,

    pub(super) settings: Rc<Settings>,
    /// The calls of `set_config`: a name, a value, and true if it is local.
    pub(crate) changes: Vec<(String, String, bool)>,
}

impl<'a> Effects<'a> {
    pub(crate) fn new(
        recorded: &'a mut Recorded,
        session: &'a mut SessionValues,
        namespace: &Namespace,
    ) -> Self {
        recorded.values_mut().for_each(|it| it.1 = 0);
        Self { recorded, session, settings: namespace.settings.clone(), changes: Vec::new() }
    }

    /// Returns those of a statement that this one runs.
    pub(crate) fn nested(&mut self) -> Effects<'_> {
        Effects {
            recorded: self.recorded,
            session: self.session,
            settings: self.settings.clone(),
            changes: Vec::new(),
        }
    }

    /// Returns the next value of an earlier try, or computes and records one.
    pub(crate) async fn once(
        &mut self,
        key: (Effect, i128),
        compute: impl Future<Output = Result<Value>>,
    ) -> Result<Value> {
        let (values, used) = self.recorded.entry(key).or_default();
        let value = match values.get(*used) {
            Some(value) => value.clone(),
            None => compute.await?,
        };
        // A later try gets other values beyond these, and then other answers.
        if *used == values.len() && *used < 1 << 21 {
            values.push(value.clone());
        }
        *used += 1;
        Ok(value)
    }
}

#[derive(Default)]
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
        check_memory(self.total.get())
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
            && self.slice_end.get().is_none_or(|end| end < Instant::now())
        {
            tokio::task::yield_now().await;
            self.slice_end.set(Some(Instant::now() + TIME_SLICE));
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

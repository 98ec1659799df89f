//! The state of a running statement.

use std::{cell::RefCell, future::poll_fn, mem, pin::Pin, task::Poll};

use palisade_sql_plan::{
    batches::Batch,
    catalog::Namespace,
    copy::CopyData,
    expr::Slot,
    physical::{Operator, Plan},
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Value},
    vectors::Column,
};

use super::{
    buffers::{BlockFile, Memory, Spool},
    caches::Caches,
    profiler::Profiler,
    session_values::Effects,
};
use crate::{
    environment::Environment,
    store::{RowIncrement, Transaction},
};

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
    /// The row that is evaluated by itself, and the rows of the queries around it.
    pub(super) slots: RefCell<Row>,
    pub(super) caches: RefCell<Caches>,
    /// `Some` for `EXPLAIN ANALYZE`.
    pub(super) profile: Option<Box<Profiler>>,
    /// The batch with which an operator has just suspended itself.
    pub(super) emitted: RefCell<Option<Batch>>,
    /// The writes that are left to the commit, in place of their sources.
    pub(crate) increments: Vec<RowIncrement>,
    /// That of the values which stay until the statement ends.
    pub(super) kept_memory: RefCell<Memory>,
}

impl<'a> Execution<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        namespace: &'a Namespace,
        transaction: &'a mut Transaction,
        effects: Effects<'a>,
        inputs: Inputs,
    ) -> Self {
        let total_bytes = effects.session.memory_bytes.clone();
        Self {
            environment: transaction.store.environment.clone(),
            plan,
            namespace,
            transaction: transaction.into(),
            effects: effects.into(),
            inputs,
            slots: vec![Value::Null; plan.logical.slot_count].into(),
            caches: RefCell::default(),
            profile: None,
            emitted: RefCell::default(),
            increments: Vec::new(),
            kept_memory: Memory::new(total_bytes, namespace.settings.work_mem_bytes).into(),
        }
    }

    /// Passes a batch to the reader of the present operator, unless it is empty.
    pub(super) async fn emit(&self, batch: Batch) {
        if batch.len() > self.namespace.settings.max_batch_rows || batch.is_oversized() {
            Box::pin(self.emit_in_pieces(batch)).await;
        } else if !batch.is_empty() {
            self.hand_over(batch).await;
        }
    }

    async fn emit_in_pieces(&self, batch: Batch) {
        for piece in batch.pieces(self.namespace.settings.max_batch_rows) {
            self.hand_over(piece).await;
        }
    }

    fn hand_over(&self, batch: Batch) -> impl Future<Output = ()> + use<> {
        self.emitted.replace(Some(batch));
        let mut is_first = true;
        poll_fn(move |_| if mem::take(&mut is_first) { Poll::Pending } else { Poll::Ready(()) })
    }

    /// Returns a new share of the statement's memory.
    pub(super) fn memory(&self) -> Memory {
        self.kept_memory.borrow().new_share()
    }

    /// Keeps a share until the statement ends.
    pub(super) fn keep(&self, memory: Memory) {
        self.kept_memory.borrow_mut().absorb(memory);
    }

    pub(super) fn block_file(&self) -> BlockFile {
        BlockFile::new(&self.transaction.borrow().store.shared.spill_disk)
    }

    /// Returns a spool with a file of its own.
    pub(super) fn spool(&self, slots: Vec<Slot>) -> Spool {
        Spool::new(slots, self.memory(), self.block_file())
    }

    /// Copies a row of a batch to the slots.
    pub(super) fn load(&self, batch: &Batch, row: usize) {
        batch.load(row, &mut self.slots.borrow_mut());
    }

    /// Returns a column of a batch, or else the value of an outer row.
    pub(super) fn column(&self, batch: &Batch, slot: Slot) -> Column {
        let of_outer_row = || Column::Constant(self.slots.borrow()[slot].clone());
        batch.get(slot).cloned().unwrap_or_else(of_outer_row)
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

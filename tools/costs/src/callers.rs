//! Callers that begin their operations together.
//!
//! `join_all` would add an allocation to each operation, and copy its future.

use std::{cell::Cell, future::poll_fn, pin::Pin, rc::Rc, task::Poll};

use crate::{failure::Failure, workload::Load};

/// Callers that each carry out one operation for each batch.
pub(crate) struct Callers<'a> {
    /// For each caller: true while its operation is due or in flight, and its loop.
    loops: Vec<(Rc<Cell<bool>>, CallerLoop<'a>)>,
}

/// Ends only with a failure.
type CallerLoop<'a> = Pin<Box<dyn Future<Output = Failure> + 'a>>;

impl<'a> Callers<'a> {
    pub(crate) fn new(load: &'a Load, count: usize) -> Self {
        let start = |caller| -> (_, CallerLoop<'a>) {
            let is_busy = Rc::new(Cell::new(false));
            (is_busy.clone(), Box::pin(operate_when_due(load, caller, is_busy)))
        };
        Self { loops: (0..count).map(start).collect() }
    }

    /// Starts an operation of each caller, and waits for all.
    pub(crate) async fn run_batch(&mut self) -> Result<(), Failure> {
        self.loops.iter().for_each(|(is_busy, _)| is_busy.set(true));
        poll_fn(|context| {
            let mut batch = Poll::Ready(Ok(()));
            for (is_busy, caller) in self.loops.iter_mut().filter(|(is_busy, _)| is_busy.get()) {
                match caller.as_mut().poll(context) {
                    Poll::Ready(failure) => return Poll::Ready(Err(failure)),
                    Poll::Pending if is_busy.get() => batch = Poll::Pending,
                    Poll::Pending => {}
                }
            }
            batch
        })
        .await
    }
}

async fn operate_when_due(load: &Load, caller: usize, is_busy: Rc<Cell<bool>>) -> Failure {
    loop {
        poll_fn(|_| if is_busy.get() { Poll::Ready(()) } else { Poll::Pending }).await;
        if let Err(failure) = load.operate(caller).await {
            return failure;
        }
        is_busy.set(false);
    }
}

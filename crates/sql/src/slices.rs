//! Yields between slices of work, also within a synchronous function.
//!
//! Such a function runs on a coroutine, which `work::spend` suspends at the end of each slice:
//!
//! ```text
//! run ── resume ── function ── work::spend ── pause ─┐
//!  └── yield to the other sessions ◀──── suspend ────┘
//! ```
//!
//! Invariants:
//! - Dropping the future makes `spend` fail, so the function returns and frees what it holds. That
//!   needs no unwinding, which a program may have turned off.
//! - A suspended function holds its values only within the budget of memory.
//! - A coroutine stays on its thread, and only one runs at a time.

use std::{cell::Cell, future::poll_fn, pin::Pin, ptr::NonNull};

use corosensei::{Coroutine, CoroutineResult, Yielder, stack::DefaultStack};
use palisade_sql_values::{
    error::{Error, Result},
    limits::STACK_BYTES,
    memory::HeldMemory,
    work,
};

/// The reason why a coroutine is resumed.
#[derive(Clone, Copy)]
enum Resumption {
    NextSlice,
    Dropped,
}

thread_local! {
    /// That of the coroutine that runs. Each one sets it whenever it starts or continues.
    static YIELDER: Cell<Option<NonNull<Yielder<Resumption, ()>>>> = const { Cell::new(None) };
}

/// The work of handling one value in a batch.
pub(crate) const VALUE_WORK: usize = 10;

/// The work of handling one row by itself.
pub(crate) const ROW_WORK: usize = 500;

/// Counts some work. If that ends the slice, other sessions run, and a cancel takes effect.
pub(crate) async fn spend(units: usize) {
    work::add(units);
    if work::slice_has_ended() {
        let_others_run().await;
    }
}

/// Ends a slice, and begins the next one after the other tasks of the thread have had their turn.
pub(crate) async fn let_others_run() {
    // The other tasks get whole slices too.
    work::begin_slice();
    // The first yield ends behind the tasks that their sockets wake, but before the tasks that
    // those wake in turn. Without the second, each step of a short statement would wait for a
    // slice.
    tokio::task::yield_now().await;
    tokio::task::yield_now().await;
    work::begin_slice();
}

/// Lets each wait of a statement begin a new slice, because other tasks run meanwhile. So the work
/// of many short statements does not add up to a needless yield.
pub(crate) fn renewed_by_waits<F: Future>(
    mut statement: Pin<&mut F>,
) -> impl Future<Output = F::Output> + Unpin {
    poll_fn(move |cx| {
        let poll = statement.as_mut().poll(cx);
        if poll.is_pending() {
            work::begin_slice();
        }
        poll
    })
}

/// Runs a function in slices. It costs about 20 µs, so try `work::interruptible` first.
pub(crate) async fn run<T: 'static, E: From<Error> + 'static>(
    function: impl FnOnce() -> Result<T, E> + 'static,
) -> Result<T, E> {
    spend(0).await;
    // Only the pages that the function touches take memory.
    let stack = DefaultStack::new(STACK_BYTES).map_err(|cause| {
        error!(InsufficientResources, "cannot reserve a stack for a slow function: {cause}")
    })?;
    let mut sliced = Sliced(Coroutine::with_stack(stack, |yielder: &Yielder<_, _>, _| {
        YIELDER.set(Some(NonNull::from(yielder)));
        let result = function();
        YIELDER.set(None);
        result
    }));
    let mut memory = HeldMemory::default();
    loop {
        match memory.measure(|| sliced.resume(Resumption::NextSlice)) {
            CoroutineResult::Yield(()) => {
                memory.check()?;
                spend(0).await;
            }
            CoroutineResult::Return(result) => return result,
        }
    }
}

struct Sliced<R: 'static>(Coroutine<Resumption, (), R>);

impl<R> Sliced<R> {
    fn resume(&mut self, resumption: Resumption) -> CoroutineResult<(), R> {
        work::with_pauses(pause, || self.0.resume(resumption))
    }
}

impl<R> Drop for Sliced<R> {
    fn drop(&mut self) {
        while !self.0.done() {
            self.resume(Resumption::Dropped);
        }
    }
}

#[expect(unsafe_code, reason = "the body of a function has no parameter that holds the yielder")]
fn pause() -> Result<()> {
    let yielder = YIELDER.take().expect("a coroutine runs");
    // SAFETY: Only `Sliced::resume` installs this function, and only for the time in which its
    // coroutine runs. That coroutine has stored the pointer since it was last resumed, and its
    // yielder lives until it returns.
    let resumption = unsafe { yielder.as_ref() }.suspend(());
    YIELDER.set(Some(yielder));
    match resumption {
        Resumption::NextSlice => Ok(()),
        Resumption::Dropped => fail!(Canceled, "the statement was dropped"),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::RefCell,
        panic::{AssertUnwindSafe, catch_unwind},
        rc::Rc,
    };

    use futures_util::{FutureExt, future::join};
    use palisade_client::block_on;

    use super::*;

    #[test]
    fn functions_take_turns_by_their_work() {
        let turns = Rc::new(RefCell::new(String::new()));
        let take_turns = |name| {
            let turns = turns.clone();
            run(move || {
                for _ in 0..3 {
                    turns.borrow_mut().push(name);
                    work::spend(work::SLICE_UNITS + 1)?;
                }
                Ok::<_, Error>(name)
            })
        };
        work::begin_slice();
        assert_eq!(block_on(join(take_turns('a'), take_turns('b'))), (Ok('a'), Ok('b')));
        assert_eq!(*turns.borrow(), "ababab");
    }

    #[test]
    fn dropped_future_ends_its_function_and_frees_its_values() {
        let held = Rc::new(Cell::new(0));
        let rounds = held.clone();
        let endless = run(move || -> Result<()> {
            loop {
                rounds.update(|count| count + 1);
                work::spend(work::SLICE_UNITS + 1)?;
            }
        });
        work::begin_slice();
        assert_eq!(endless.now_or_never(), None);
        assert_eq!((held.get(), Rc::strong_count(&held)), (1, 1));
        assert!(!work::can_stop());
    }

    #[test]
    fn panic_reaches_the_caller_and_leaves_the_thread_usable() {
        let failing = run(|| -> Result<()> {
            work::spend(work::SLICE_UNITS + 1)?;
            panic!("on purpose")
        });
        assert!(catch_unwind(AssertUnwindSafe(|| block_on(failing))).is_err());
        assert!(!work::can_stop());
        assert_eq!(block_on(run(|| work::spend(work::SLICE_UNITS + 1))), Ok(()));
    }
}

//! Turns the panic of a simulation into its result.

use std::{
    cell::RefCell,
    panic::{self, AssertUnwindSafe},
    sync::Once,
};

use crate::Violation;

thread_local! {
    /// The message of the last panic, while the thread runs a simulation. Otherwise `None`.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a simulation, in which a panic is a violation.
pub(crate) fn catch_panic<T>(run: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    silence_panics();
    LAST_PANIC.set(Some(String::new()));
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    let detail = LAST_PANIC.take().unwrap_or_default();
    result.unwrap_or(Err(Violation { invariant: "assertions hold", detail }))
}

/// Keeps the panics of simulations from being printed: a panic is the result of its run.
fn silence_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            LAST_PANIC.with_borrow_mut(|last| match last {
                Some(last) => *last = info.to_string(),
                None => print(info),
            });
        }));
    });
}

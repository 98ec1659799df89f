//! Tells whether a client was inherited through `fork`.
//!
//! A child has copies of its parent's files, sockets and sessions, and none of its threads. A call
//! there would hang, or write over the parent's log. Every call checks, so a handler of `fork`
//! counts the generations: asking for the process id would take a system call.

use std::sync::{
    Once,
    atomic::{AtomicU64, Ordering},
};

/// The number of forks between the first client of an ancestor and this process.
static GENERATION: AtomicU64 = AtomicU64::new(0);

/// The process that has created a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Creator {
    generation: u64,
}

impl Creator {
    #[expect(unsafe_code, reason = "handlers of `fork` have no safe interface")]
    pub(crate) fn this_process() -> Self {
        extern "C" fn count() {
            GENERATION.fetch_add(1, Ordering::Relaxed);
        }
        static REGISTERED: Once = Once::new();
        REGISTERED.call_once(|| {
            // SAFETY: the handler only changes an atomic, which is async-signal-safe.
            let status = unsafe { libc::pthread_atfork(None, None, Some(count)) };
            assert_eq!(status, 0, "no memory for a handler of fork");
        });
        Self { generation: GENERATION.load(Ordering::Relaxed) }
    }

    /// Returns true in a child of the creator.
    pub(crate) fn is_another(self) -> bool {
        self.generation != GENERATION.load(Ordering::Relaxed)
    }
}

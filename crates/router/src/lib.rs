//! The state machines of a client. They receive time, randomness and answers as inputs, so the
//! simulator runs the same code as a program does.
//!
//! The [`Router`] takes each [`Call`] to the replica that serves it. The [`WatchLoop`] and the
//! [`Reaper`] make such calls, to follow changes and to delete expired keys.
//!
//! Invariants:
//! - A commit takes effect at most once, however often it is sent.
//! - An unknown outcome is reported as unknown, never as a failure.
//!
//! Left out: sockets, threads and the public API, which are `palisade-client`. These types are
//! internal, and change with each release.

mod calls;
mod deadlines;
mod error;
mod reaper;
mod routing;
mod watch_event;
mod watch_loop;

pub use calls::{
    Call, CallId, DEFAULT_TIMEOUT_US, Locks, MAX_PENDING, MAX_PENDING_BYTES, ProgramSpan, ReadMode,
    ScanSpan,
};
pub use deadlines::{StoredRows, add_deadlines, has_expiries};
pub use error::RouterError;
pub use reaper::{REAPER_TIMEOUT, Reaper, ReaperFault};
pub use routing::{
    Chunking, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterFault, RouterInput,
    is_lack_of_room,
};
pub use watch_event::{DataChange, WatchEvent};
pub use watch_loop::WatchLoop;

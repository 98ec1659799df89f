//! Primitives that pass work and progress between Palisade's threads.
//!
//! Palisade's nodes run one executor per core, and executors share no state. Their threads
//! communicate through these primitives:
//!
//! * [`fn@mailbox`]: a bounded queue with many senders and one receiver, for work. The receiver is
//!   a task of an executor. A batch of messages wakes it at most once.
//! * [`fn@pipe`]: a stream of bytes in both directions, made of mailboxes, between SQL and a shard.
//! * [`Watermark`]: a number that only grows, for progress. Publishing takes no lock while no
//!   thread waits. A thread that may block can wait for a value.
//! * [`WakeQueue`]: an unbounded queue of woken tasks, whose receiver sleeps in a system call. A
//!   sender interrupts the sleep only if there is one.
//! * [`Completions`]: the results of the threads that read a shard's SSTables.
//! * [`FileProgress`]: the progress of the thread that writes them.
//!
//! An embedded database has no threads that own its state. Its callers share a [`GroupCommit`].
//! An [`Alarm`] wakes its timer, and a [`DurableLimit`] holds the ceiling of its timestamps.
//!
//! # Invariants
//!
//! 1. **Work is bounded.** A full mailbox returns an error to the sender, because the sender is the
//!    one that can react to overload. A wake queue holds each task at most once.
//! 2. **A sender never waits for the receiver**, and a publisher never waits for an observer's
//!    progress. [`Watermark::advance`] takes a lock only while a thread is in
//!    [`Watermark::wait_for`].
//! 3. **No wake is lost.** A receiver never sleeps while its queue holds a message whose sender has
//!    returned. A waiter never sleeps after the watermark has reached its target.
//! 4. **No message is lost, duplicated or stranded.** A message that `try_send` accepted is
//!    received, or is dropped soon after the receiver, even if senders are still alive.
//! 5. **Messages of one sender arrive in the order in which they were sent.**
//! 6. **A watermark never decreases.** A thread that reads a value sees all writes that precede its
//!    publication.
//! 7. **Every request of a group commit gets its reply.** While a flush is needed, one thread is
//!    awake or has been woken for it.
//!
//! Wakers are `std::task::Waker`s, so the crate does not depend on an executor.
//!
//! # How this is checked
//!
//! Each algorithm uses the private module `primitives`, which consists of loom's types under
//! `--cfg palisade_loom`. `tests/loom` explores the interleavings, and the reorderings that the
//! memory model allows, within the bounds stated there. `tests/threads.rs` runs the real
//! implementation on real threads. There is no `unsafe` in this crate.

#![deny(unsafe_code)]

mod primitives;
mod yielding;

pub mod alarm;
pub mod completions;
pub mod durable_limit;
pub mod file_progress;
pub mod group_commit;
pub mod mailbox;
pub mod pipe;
pub mod wake_queue;
pub mod watermark;

pub use self::alarm::Alarm;
pub use self::completions::Completions;
pub use self::durable_limit::DurableLimit;
pub use self::file_progress::{Capacity, FileProgress};
pub use self::group_commit::{GroupCommit, Submission};
pub use self::mailbox::{Ready, Receiver, Sender, TrySendError, mailbox};
pub use self::pipe::{PIPE_WRITE_BYTES, Pipe, PipeReader, PipeWriter, pipe};
pub use self::wake_queue::WakeQueue;
pub use self::watermark::Watermark;

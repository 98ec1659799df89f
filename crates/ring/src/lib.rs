//! An executor for one thread, on one io_uring.
//!
//! The tasks of a thread share one ring, which also carries their timers and the wakes by other
//! threads. All operations that tasks start between two waits enter the kernel together with the
//! next wait. A wake-up thus costs one or two system calls.
//!
//! ```no_run
//! use palisade_ring::{TcpListener, run, spawn};
//!
//! run(async {
//!     let listener = TcpListener::bind("127.0.0.1:7000".parse().unwrap()).unwrap();
//!     loop {
//!         let (mut reader, mut writer) = listener.accept().await.unwrap();
//!         spawn(async move {
//!             let mut bytes = bytes::BytesMut::new();
//!             while reader.read(&mut bytes).await.is_ok_and(|read| read > 0) {
//!                 let echo = writer.write_all(bytes).await;
//!                 bytes = echo.1;
//!                 bytes.clear();
//!             }
//!         });
//!     }
//! })
//! .unwrap()
//! ```
//!
//! # Invariants
//!
//! 1. **Memory outlives its operation.** The ring owns the buffers, addresses and files of an
//!    operation until the kernel has completed it, also if the task dropped its future.
//! 2. **No wake is lost**, from any thread. See [`palisade_sync::WakeQueue`].
//! 3. **Only the thread of an executor touches its tasks.** Other threads only queue them.
//! 4. **Ready tasks and completions alternate**: neither can hold back the other.
//! 5. **Unread bytes are bounded**, for each socket and for all together. The kernel keeps the
//!    rest.
//!
//! # How this is checked
//!
//! `unsafe` is confined to `ring.rs` and `receive_buffers.rs`. The tests run under the address
//! sanitizer, too.
//!
//! # Left out
//!
//! Kernels before Linux 6.1, which lack deferred task work. [`run`] returns an error there.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives the real machine")]

mod executor;
mod file;
mod inflow;
mod operate;
mod pages;
mod receive_buffers;
mod ring;
mod sleep;
mod tcp;
mod timers;

pub use executor::{is_running, kernel_entries, run, spawn, yield_now};
pub use file::File;
pub use pages::{PAGE_BYTES, Pages};
pub use ring::check_io_uring;
pub use sleep::{Sleep, sleep};
pub use tcp::{ReadHalf, TcpListener, WriteHalf, connect};
pub use timers::Timers;

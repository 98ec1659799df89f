//! Tests of the protocols under loom: every interleaving, and every value that a load may return
//! under the memory model, within the bound on preemptions that each test states.
//!
//! `.ci/loom` runs them: see `docs/testing/loom.md`.
//!
//! The bounds: at most three threads, at most two messages per sender, and at most [`PAIR`] or
//! [`TRIO`] preemptions. A preemption is a switch away from a thread that could have continued;
//! switches at blocking operations are not counted. Known bugs of such protocols need one or two.
//! `PALISADE_EXTRA_PREEMPTIONS` adds to each bound, and `LOOM_MAX_PREEMPTIONS` replaces it.
//!
//! A lost wake shows as loom's "deadlock", or as a failed assertion about the received messages.
//! The queue is a model that orders nothing by itself (see `src/primitives.rs`), so the orderings
//! that these tests verify are the protocol's own.

#![cfg(palisade_loom)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod alarm;
mod completions;
mod durable_limit;
mod file_progress;
mod group_commit;
mod mailbox;
mod pipe;
mod wake_queue;
mod watermark;

use std::time::Duration;

/// The bound on preemptions for models of two threads.
const PAIR: usize = 3;
/// The bound on preemptions for models of three threads, which have far more interleavings.
const TRIO: usize = 2;

/// Ignored: under loom a wait has no timeout (see `src/primitives.rs`).
const NO_TIMEOUT: Duration = Duration::MAX;

fn check(preemptions: usize, model: impl Fn() + Send + Sync + 'static) {
    let extra: usize = std::env::var("PALISADE_EXTRA_PREEMPTIONS")
        .map_or(0, |it| it.parse().expect("PALISADE_EXTRA_PREEMPTIONS must be a number"));
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = builder.preemption_bound.or(Some(preemptions + extra));
    builder.check(model);
}

//! What was released stays valid: stored data, formats, programs and names.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests run on the real machine"
)]

mod fixture;
mod format_2;
mod golden;
mod names;
mod node_process;
#[expect(deprecated, reason = "the releases have no other names")]
mod programs;
mod sql;
mod stored;
#[path = "../support/mod.rs"]
mod support;
mod upgrade;

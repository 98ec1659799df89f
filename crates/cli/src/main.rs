//! The program `palisade`: its allocator, and the call of [`palisade_commands`].
//!
//! The optimization level of this crate also applies to the link-time optimization of all others.
//! So the commands, which are optimized for size, have a crate of their own.

mod allocator;
mod arena;

use std::process::ExitCode;

fn main() -> ExitCode {
    palisade_commands::run(arena::METER)
}

//! Tests of the engine alone, through its public interface.

mod drive;
mod late_steps;
mod old_readers;
mod owner;
mod random_runs;
mod seeds;
mod succession;
mod watching;

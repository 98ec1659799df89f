//! Tests of the engine alone, through its public interface.

mod clones;
mod drive;
mod late_steps;
mod old_readers;
mod owner;
mod random_runs;
mod range_change;
mod watching;

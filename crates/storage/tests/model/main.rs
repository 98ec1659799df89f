//! Tests of the engine alone, through its public interface.

mod old_readers;
mod owner;
mod random_runs;

//! Sessions: their statements, their transaction blocks, and the replay of those.

mod answer;
mod batches;
mod block;
mod control;
mod cursors;
mod prepared;
mod state;
mod statement;
mod step;

pub(crate) use answer::Collector;
pub use answer::{CopyHeader, Header, Output};
pub use state::{Completion, Release, Session, Status};
pub use statement::{CursorUse, Description, Listed, Portal, Statement};

//! Sessions: their statements, their transaction blocks, and the replay of those.

mod answer;
mod batches;
mod block;
mod contention;
mod control;
mod cursors;
mod fetch;
mod kept_rows;
mod messages;
mod paused;
mod pipeline;
mod portals;
mod prepared;
mod state;
mod statement;
mod step;
mod templates;

pub(crate) use answer::Collector;
pub use answer::{CopyHeader, Header, Output};
pub use portals::{Fetched, PortalRows};
pub use state::{Completion, Release, Session, Status};
pub use statement::{CursorUse, Description, Listed, Portal, Statement};

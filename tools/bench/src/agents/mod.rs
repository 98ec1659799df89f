//! Load from several machines. They meet in the database under test, so an agent opens no port.
//!
//! ```text
//! the coordinator writes  order/AGENT   Wait  Run            Measure         Wait
//! the agent writes        state/AGENT   Idle       WarmedUp           Done         Idle
//! ```
//!
//! Invariants:
//! - Each key has the lease of its writer, so each side notices when the other has died.
//! - All machines begin to measure at one commit, while all of them send. No clocks are compared.
//! - An agent has no write in flight once it is `Done`, and writes only under its prefix.

mod coordinator;
pub(crate) mod messages;
pub(crate) mod part;

pub use coordinator::Agents;

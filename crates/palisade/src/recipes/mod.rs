//! Coordination between programs, built on the calls of the client. Needs the feature `recipes`.
//!
//! - A recipe behaves the same in memory, in a directory and on a cluster.
//! - A recipe takes a [`Client`](crate::Client), and then returns futures for any executor, or a
//!   [`BlockingClient`](crate::BlockingClient), and then blocks: see [`RecipeClient`].
//! - Each instance has a name of 1 to [`MAX_NAME_BYTES`] bytes without a zero byte. All of its keys
//!   begin with that name, so the right to read and write `shop/` covers the queue `shop/mail`.
//!   Instances with different names or of different kinds share no key, with each other, with a
//!   [`Table`](crate::Table) or with a mergeable replica.
//! - Deadlines are timestamps of the database. The wall clock of the caller decides nothing.

mod background;
mod claim;
pub mod election;
mod error;
mod fence;
mod holding;
pub mod lock;
pub mod membership;
mod message_id;
mod mirror;
mod namespace;
pub mod outbox;
pub mod queue;
mod recipe_client;
mod record;
mod renewal;
mod retries;
pub mod saga;
mod schedule;
mod seen_keys;
mod shared_lease;
mod time;
mod wait_queue;
mod waiting;

pub use claim::MAX_ANNOUNCED_BYTES;
pub use error::RecipeError;
pub use fence::Fence;
pub use namespace::MAX_NAME_BYTES;
pub use recipe_client::RecipeClient;
pub use shared_lease::SharedLease;

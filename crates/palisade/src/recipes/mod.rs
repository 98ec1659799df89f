//! Coordination between programs, built on the calls of the client. Needs the feature `recipes`.
//!
//! - A recipe behaves the same in memory, in a directory and on a cluster.
//! - A recipe takes a [`Client`](crate::Client), and then returns futures for any executor, or a
//!   [`BlockingClient`](crate::BlockingClient), and then blocks: see [`RecipeClient`].
//! - Each instance has a name of 1 to [`MAX_NAME_BYTES`] bytes without a zero byte. All of its keys
//!   begin with that name, so the right to read and write `shop/` covers the queue `shop/mail`.
//!   Instances with different names or of different kinds share no key, with each other or with a
//!   [`Table`](crate::Table).
//! - Deadlines are timestamps of the database. The wall clock of the caller decides nothing.

mod error;
mod message_id;
mod namespace;
pub mod outbox;
pub mod queue;
mod recipe_client;
mod record;
mod retries;
pub mod saga;
mod schedule;
mod seen_keys;
mod time;

pub use error::RecipeError;
pub use namespace::MAX_NAME_BYTES;
pub use recipe_client::RecipeClient;

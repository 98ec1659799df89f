//! Change feeds: named, durable positions in the changes of a span of keys.
//!
//! Reading one is a watch from its position. Each range holds its history for a record of the
//! feed, and the client keeps these records in step:
//!
//! | call | first range | all ranges | first range |
//! | --- | --- | --- | --- |
//! | create | `Create` | `Hold` | `Activate` |
//! | acknowledge | `Acknowledge` | `Advance`, when caught up and once a minute | |
//! | delete | `Deactivate` | `Remove`, the first range last | |
//!
//! Invariants:
//! - All ranges hold their history while a feed is active.
//! - No range has a later position than the first one.
//!
//! See `docs/design/feeds.md`.

mod catalog;
mod error;
mod info;
mod reader;
mod records;

pub use error::ChangeFeedError;
pub use info::{ChangeFeedInfo, ChangeFeedOptions, ChangeFeedState};
pub use reader::{ChangeFeed, CommittedTransaction};

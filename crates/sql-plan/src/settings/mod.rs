//! The settings of a session.
//!
//! Each setting that a client of PostgreSQL 15 to 18 may change is known, because programs and
//! dumps set them before their first query. One that changes answers either works, or refuses the
//! values that would change them. One that only tunes PostgreSQL is checked and kept.

mod definition;
mod effective;
mod rule_names;
mod state;
mod tuning;
mod values;

pub use definition::Effect;
pub use rule_names::RULE_NAMES;
pub use state::{Addresses, Described, Isolation, Settings, WallClock};

//! JSON as text. Both `json` and `jsonb` are kept that way, and functions open only the levels that
//! they need.

mod level;
mod normal;

pub(crate) use level::{Json, Member};
pub use normal::quote;
pub(crate) use normal::{check_depth, check_syntax, number};

//! The order and the case of strings in a [linguistic collation](crate::collation), by ICU4X.

#[cfg_attr(not(feature = "icu"), path = "without_icu.rs")]
mod icu;
mod order;

pub(crate) use icu::{capitalized, lower, upper};
pub use order::{compare, sort_key};

//! Users, roles, and what they permit.

mod rights;

pub use rights::{Denial, KeySet, Rights, request_kind};

//! Logs that are written record by record, for cases that the release's own fixtures in
//! `tests/released` do not have.
#![allow(clippy::disallowed_methods, reason = "writes and damages files")]

mod clusters;
mod logs;
mod written;

//! The error of this program.

/// Why costs could not be counted. It is only printed.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

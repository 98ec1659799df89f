//! The commands that measure and test.

pub(crate) mod bench;
pub(crate) mod chaos;
pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod sim;
pub(crate) mod suite;

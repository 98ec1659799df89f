//! The commands for the files of a database.

pub(crate) mod compact;
pub(crate) mod repair;
pub(crate) mod storage;
pub(crate) mod wal;

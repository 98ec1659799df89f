//! The commands that read and write keys. `docs/operating/data.md` describes them.

pub(crate) mod backup;
pub(crate) mod backup_files;
pub(crate) mod delete;
pub(crate) mod export;
pub(crate) mod feed;
mod formats;
pub(crate) mod get;
pub(crate) mod import;
pub(crate) mod lock;
mod progress;
pub(crate) mod put;
mod read_ahead;
pub(crate) mod scan;
pub(crate) mod ttl;
pub(crate) mod watch;

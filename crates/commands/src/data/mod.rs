//! The commands that read and write keys. `docs/operating/data.md` describes them.

mod archive;
pub(crate) mod backup;
pub(crate) mod backup_files;
mod condition;
pub(crate) mod delete;
pub(crate) mod export;
pub(crate) mod feed;
mod formats;
pub(crate) mod get;
pub(crate) mod import;
pub(crate) mod increment;
pub(crate) mod lease;
pub(crate) mod lock;
mod progress;
pub(crate) mod put;
mod read_ahead;
mod read_time;
mod restore;
pub(crate) mod scan;
mod sql_table;
pub(crate) mod ttl;
pub(crate) mod txn;
mod typed_rows;
pub(crate) mod watch;

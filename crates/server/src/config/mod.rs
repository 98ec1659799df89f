//! The configuration of a node.
//!
//! `document` turns the text as people type it into plain values, `settings` are those values,
//! `checks` finds their problems, and `file` joins the three with the data directory.

pub(crate) mod access;
mod checks;
mod clock;
mod document;
mod file;
mod paths;
mod settings;
mod sql;
#[cfg(test)]
mod tests;
mod tls;

pub use clock::{ClockConfig, ClockSourceConfig};
pub use file::{ConfigError, ConfigFile, new_cluster_id};
pub use settings::{
    Config, DEFAULT_CLIENT_PORT, ListenConfig, LogBackend, LogConfig, MAX_SHARDS, ModeConfig,
    NodeConfig, PORT_DISTANCE,
};
pub use sql::SqlConfig;
pub use tls::{HttpConfig, TlsConfig, TlsMode};

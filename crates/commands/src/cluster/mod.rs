//! The commands that set up, inspect and change a cluster.

pub(crate) mod availability;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod init;
pub(crate) mod join;
mod membership;
pub(crate) mod moves;
pub(crate) mod node;
pub(crate) mod node_file;
mod node_list;
pub(crate) mod range;
pub(crate) mod recover;
pub(crate) mod status;
pub(crate) mod survey;
pub(crate) mod upgrade;

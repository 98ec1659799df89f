//! `palisade join`.
//!
//! It writes the files of the node, and starts it. Only a node that listens is added to the range
//! map, so a wrong address or certificate leaves the cluster as it was.

mod admission;
mod command;
pub(super) mod invite;
mod settings;
mod token;

pub(crate) use command::{Arguments, run};

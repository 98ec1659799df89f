//! What nodes and operators need beyond a client.

pub(crate) mod authority;
mod configs;
pub(crate) mod facts;
pub(crate) mod identity;
pub(crate) mod session;
pub(crate) mod trust;

//! What nodes and operators need beyond a client.

pub(crate) mod authority;
mod configs;
pub(crate) mod facts;
pub(crate) mod identity;
pub(crate) mod session;
#[cfg(test)]
mod tests;
pub(crate) mod trust;

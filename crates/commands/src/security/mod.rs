//! The commands for secrets, certificates and users.

pub(crate) mod cert;
pub(crate) mod key;
pub(crate) mod users;

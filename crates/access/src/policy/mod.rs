//! The users, roles and revocations of a cluster, and the requests that change them.

mod call;
mod change;
mod credential;
mod directory;
mod error;
pub(crate) mod identity;
mod limits;
mod messages;
mod numbered;
mod role;
#[cfg(test)]
mod tests;
mod user;

pub use call::PolicyCall;
pub use change::{PolicyChange, PolicyUpdate};
pub use credential::{CertificateFacts, Credential, PublicKeyHash};
pub use error::{PolicyError, check_name};
pub use limits::{MAX_CHANGES, MAX_NAME_BYTES, MAX_POLICY_BYTES, PolicyLimit};
pub use messages::{PolicyReply, PolicyRequest};
pub use numbered::{Login, Policy};
pub use role::{ADMIN_ROLE, CLIENT_ROLE, Grant, Role};
pub use user::{TokenInfo, User};

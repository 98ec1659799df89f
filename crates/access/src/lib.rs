//! Users, roles, and what they permit.
//!
//! A [`Policy`] turns a [`Credential`] into [`Rights`], which permit or deny each request.
//! Administrators change the policy with a [`PolicyCall`]. See `docs/design/users.md`.
//!
//! Invariants:
//! - A request is permitted only if all of its keys are granted.
//! - The policy holds no secret.
//!
//! Left out: verifying certificates, storing the policy, and passing it between shards.

mod policy;
mod rights;
mod session_viewer;
mod sql_databases;

pub use policy::{
    ADMIN_ROLE, CLIENT_ROLE, CertificateFacts, Credential, Grant, Login, MAX_CHANGES,
    MAX_NAME_BYTES, MAX_POLICY_BYTES, Policy, PolicyCall, PolicyChange, PolicyError, PolicyLimit,
    PolicyReply, PolicyRequest, PolicyUpdate, PublicKeyHash, Role, TokenInfo, User, check_name,
    identity::{Identity, LoginMethod},
};
pub use rights::{Denial, KeySet, Rights, request_kind};
pub use session_viewer::SessionViewer;
pub use sql_databases::SqlDatabases;

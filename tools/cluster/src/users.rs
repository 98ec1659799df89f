//! The users of tests and benchmarks.

use std::time::Duration;

use palisade_access::{Grant, PolicyChange};
use palisade_client::{Client, Token};

use crate::{cluster::random_secret, error::ClusterError};

/// How long a busy shard may take to learn of a user.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Adds a role, and a user of the same name that has it. Returns the user's token once all
/// connected shards admit it. The user may also log in with certificates.
///
/// # Errors
///
/// Returns [`ClusterError::User`] if the change fails, or [`ClusterError::Io`] without randomness.
pub async fn add_user(
    admin: &Client,
    name: &str,
    grants: Vec<Grant>,
) -> Result<Token, ClusterError> {
    let token = Token::from_bytes(random_secret()?);
    let mut changes = vec![
        PolicyChange::AddRole { role: name.into() },
        PolicyChange::AddUser { user: name.into() },
        PolicyChange::GrantRole { user: name.into(), role: name.into() },
        PolicyChange::AddToken { user: name.into(), hash: token.hash(), expires_us: None },
        PolicyChange::EnableCertificates { user: name.into() },
    ];
    changes
        .extend(grants.into_iter().map(|grant| PolicyChange::Grant { role: name.into(), grant }));
    let number = admin.internal().change_policy(changes).await.map_err(ClusterError::User)?;
    admin.internal().wait_for_policy(number, SPREAD_TIMEOUT).await;
    Ok(token)
}

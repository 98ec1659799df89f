//! Keeps each grant of a database of SQL with the database of the same name.
//!
//! Users are no part of a backup, and a backup may have other ids for its databases. So a restore
//! [detaches](SqlDatabases::detach) all such grants before its first write, and attaches them after
//! its last one. Both steps can be repeated: no grant has an id while the list is being replaced.

use std::time::Duration;

use palisade_access::{Grant, PolicyChange, SqlDatabases};
use palisade_client::{Client, ClientError, UsersError};
use palisade_wire::ClusterVersion;

use crate::{
    database::repeat,
    sql_databases::{DatabasesError, read_databases},
};

/// A node that has not confirmed its policy for 10 s refuses all users.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(11);

/// The changes of one update, about. That is well within its limits.
const BATCH_CHANGES: usize = 100;

/// A database that has never served SQL has no names for its grants: they were imported for the
/// backup, and keep their ids. Returns once no node admits the old grants.
pub(crate) async fn detach_grants(client: &Client) -> Result<(), ClientError> {
    let Some(databases) = known_databases(client).await? else { return Ok(()) };
    if let Some(number) = replace_grants(client, |grant| databases.detach(grant)).await? {
        client.internal().outwait_older_policies(number, CONFIRMATION_TIMEOUT).await;
    }
    Ok(())
}

/// Also revokes the grants whose ids no database has, because a later one would get them.
pub(crate) async fn attach_grants(client: &Client) -> Result<(), ClientError> {
    let databases = known_databases(client).await?.unwrap_or_default();
    let attach = |grant: &Grant| databases.attach(&databases.detach(grant)?);
    if let Some(number) = replace_grants(client, attach).await? {
        client.internal().wait_for_policy(number, CONFIRMATION_TIMEOUT).await;
    }
    Ok(())
}

/// A restore is the way out of a damaged list, and a backup with one still has other data. So such
/// a list counts as one that knows no id: the grants with ids are revoked, and none is attached.
async fn known_databases(client: &Client) -> Result<Option<SqlDatabases>, ClientError> {
    match read_databases(client).await {
        Ok(databases) => Ok(databases),
        Err(DatabasesError::Damaged) => Ok(Some(SqlDatabases::default())),
        Err(DatabasesError::Client(error)) => Err(error),
    }
}

/// Replaces each grant by another one, or revokes it. Returns the number of the resulting policy
/// if it has changed a grant, or if an interrupted restore may just have detached one.
async fn replace_grants(
    client: &Client,
    replace: impl Fn(&Grant) -> Option<Grant>,
) -> Result<Option<u64>, ClientError> {
    let internal = client.internal();
    if internal.is_embedded() || repeat(|| internal.cluster_version()).await? < ClusterVersion::SQL
    {
        return Ok(None);
    }
    let step = async || {
        let (policy, mut changes) = (internal.policy().await?, Vec::new());
        for (name, role) in policy.roles() {
            for old in &role.grants {
                let new = replace(old);
                if new.as_ref() != Some(old) && changes.len() < BATCH_CHANGES {
                    changes
                        .push(PolicyChange::Revoke { role: name.to_owned(), grant: old.clone() });
                    changes.extend(
                        new.map(|grant| PolicyChange::Grant { role: name.to_owned(), grant }),
                    );
                }
            }
        }
        if changes.is_empty() { Ok(None) } else { internal.change_policy(changes).await.map(Some) }
    };
    let mut last_number = None;
    while let Some(number) = repeat(async || step().await.map_err(of_users)).await? {
        last_number = Some(number);
    }
    if last_number.is_some() {
        return Ok(last_number);
    }
    let policy = repeat(async || internal.policy().await.map_err(of_users)).await?;
    let mut grants = policy.roles().flat_map(|(_, role)| &role.grants);
    Ok(grants.any(|grant| grant.detached_name().is_some()).then(|| policy.number()))
}

fn of_users(error: UsersError) -> ClientError {
    match error {
        UsersError::Client(error) => error,
        error if error.is_outcome_unknown() => {
            let (after, reason) = (Duration::ZERO, "a change of grants was not answered");
            ClientError::Deadline { after, reason, outcome_unknown: true }
        }
        error => {
            ClientError::Protocol(format!("the grants of databases can't be changed: {error}"))
        }
    }
}

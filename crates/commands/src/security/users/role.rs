//! `palisade role`.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use palisade_access::{Grant, Policy, PolicyChange};

use super::{
    administrator::Administrator,
    grants::{GrantArguments, describe, overlap},
    listing,
};
use crate::{
    Failure,
    connection::Connection,
    output::{Output, print_error},
};

#[derive(Debug, Args)]
#[command(mut_args(|argument| argument.global(true)))]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a role without rights
    Add {
        /// Its name: up to 64 letters, digits and `-_.@`
        role: String,
    },
    /// Remove a role, and take it from its users
    Remove {
        /// Name of the role
        role: String,
    },
    /// List the roles, with their grants and users
    List,
    /// Show the grants and the users of a role
    Show {
        /// Name of the role
        role: String,
    },
    /// Let a role read or write keys, or administer the cluster
    Grant {
        /// Name of the role
        role: String,
        #[command(flatten)]
        grants: GrantArguments,
    },
    /// Take back grants, exactly as they were given
    Revoke {
        /// Name of the role
        role: String,
        #[command(flatten)]
        grants: GrantArguments,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { command, connection, output } = arguments;
    let admin = Administrator::connect(&connection, output).await?;
    match command {
        Command::Add { role } => admin.change(vec![PolicyChange::AddRole { role }]).await,
        Command::Remove { role } => admin.change(vec![PolicyChange::RemoveRole { role }]).await,
        Command::List => listing::roles(&admin.policy().await?, output),
        Command::Show { role } => listing::role(&admin.policy().await?, &role, output),
        Command::Grant { role, grants } => {
            let change = |grant| PolicyChange::Grant { role: role.clone(), grant };
            admin
                .change(grants.to_give(&admin.client).await?.into_iter().map(change).collect())
                .await
        }
        Command::Revoke { role, grants } => revoke(&admin, &role, &grants).await,
    }
}

async fn revoke(
    admin: &Administrator,
    role: &str,
    arguments: &GrantArguments,
) -> Result<(), Failure> {
    // Read first: the caller may be revoking its own right to do so.
    let policy = admin.policy().await?;
    let held = policy.role(role).map(|it| it.grants.clone()).unwrap_or_default();
    let grants = &arguments.to_revoke(&admin.client, &held).await?;
    let change = |grant| PolicyChange::Revoke { role: role.to_owned(), grant };
    admin.change(grants.iter().cloned().map(change).collect()).await?;
    for grant in overlapping(held.difference(grants), grants) {
        print_error(format_args!("warning: the role {role} may still {grant}"));
    }
    for user in listing::holders(&policy, role) {
        warn_of_other_roles(&policy, user, &[role.to_owned()], grants);
    }
    Ok(())
}

/// Warns if a user keeps some of the `lost` rights through a role that is not among `changed`.
pub(super) fn warn_of_other_roles(
    policy: &Policy,
    user: &str,
    changed: &[String],
    lost: &BTreeSet<Grant>,
) {
    let roles = policy.user(user).into_iter().flat_map(|it| &it.roles);
    for role in roles.filter(|role| !changed.contains(role)) {
        for grant in overlapping(policy.role(role).into_iter().flat_map(|it| &it.grants), lost) {
            print_error(format_args!(
                "warning: the user {user} may still {grant}, through the role {role}"
            ));
        }
    }
}

/// Describes the `kept` grants that overlap a `lost` one.
fn overlapping<'a>(kept: impl Iterator<Item = &'a Grant>, lost: &BTreeSet<Grant>) -> Vec<String> {
    describe(kept.filter(|kept| lost.iter().any(|lost| overlap(kept, lost))))
}

//! `palisade user`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use palisade_access::PolicyChange;

use super::{
    administrator::Administrator,
    certificates,
    databases::{attach_grants, detach_grants},
    import::import,
    listing,
    role::warn_of_other_roles,
    saved::SavedPolicy,
    token,
};
use crate::{Failure, connection::Connection, failed, output::Output};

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
    /// Add a user
    Add {
        /// Its name: up to 64 letters, digits and `-_.@`
        user: String,
        /// Its roles, comma-separated
        #[arg(long, alias = "roles", value_delimiter = ',')]
        role: Vec<String>,
        /// Let it log in with certificates that have its name as their common name
        #[arg(long)]
        certs: bool,
    },
    /// Remove a user, and revoke its tokens and certificates
    Remove {
        /// Name of the user
        user: String,
    },
    /// List the users, with their roles and credentials
    List,
    /// Show the roles, rights and credentials of a user
    Show {
        /// Name of the user
        user: String,
    },
    /// Give roles to a user
    Grant(Membership),
    /// Take roles from a user
    Revoke(Membership),
    /// Create a token with which a user logs in. It can't be shown again
    Token(token::Create),
    /// Revoke tokens of a user
    RevokeToken(token::Revoke),
    #[command(flatten)]
    Certificates(certificates::Command),
    /// Show the user and the rights of this connection
    Whoami,
    /// Save all users, roles and revocations as JSON. Backups do not hold them
    Export {
        /// The file to create, or - for standard output
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Add the users, roles and revocations of an export. Their tokens stay valid
    Import {
        /// The file, or - for standard input
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Membership {
    /// Name of the user
    user: String,
    /// Names of the roles
    #[arg(required = true, value_delimiter = ',')]
    roles: Vec<String>,
}

impl Membership {
    fn grants(&self) -> Vec<PolicyChange> {
        let change = |role| PolicyChange::GrantRole { user: self.user.clone(), role };
        self.roles.iter().cloned().map(change).collect()
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { command, connection, output } = arguments;
    let admin = async || Administrator::connect(&connection, output).await;
    match command {
        Command::Add { user, role, certs } => {
            add(&admin().await?, &Membership { user, roles: role }, certs).await
        }
        Command::Remove { user } => {
            admin().await?.change(vec![PolicyChange::RemoveUser { user }]).await
        }
        Command::List => listing::users(&admin().await?.policy().await?, output),
        Command::Show { user } => listing::user(&admin().await?.policy().await?, &user, output),
        Command::Grant(membership) => admin().await?.change(membership.grants()).await,
        Command::Revoke(membership) => revoke(&admin().await?, &membership).await,
        Command::Token(create) => create.run(&admin().await?).await,
        Command::RevokeToken(revoke) => revoke.run(&admin().await?).await,
        Command::Certificates(command) => command.run(&admin().await?).await,
        Command::Whoami => {
            let client = connection.open().await?;
            listing::identity(&client.internal().whoami().await.map_err(failed)?, output)
        }
        Command::Export { file } => {
            let admin = admin().await?;
            let mut saved = SavedPolicy::of(&admin.policy().await?);
            detach_grants(&mut saved, &admin.client).await?;
            saved.write(&file, output)
        }
        Command::Import { file } => {
            let (mut saved, admin) = (SavedPolicy::read(&file)?, admin().await?);
            attach_grants(&mut saved, &admin.client).await?;
            import(&saved, &admin).await
        }
    }
}

async fn add(
    admin: &Administrator,
    new: &Membership,
    allows_certificates: bool,
) -> Result<(), Failure> {
    let mut changes = vec![PolicyChange::AddUser { user: new.user.clone() }];
    changes.extend(new.grants());
    if allows_certificates {
        return certificates::enable(admin, &new.user, changes).await;
    }
    admin.change(changes).await
}

async fn revoke(
    admin: &Administrator,
    Membership { user, roles }: &Membership,
) -> Result<(), Failure> {
    // Read first: the caller may be revoking its own right to do so.
    let policy = admin.policy().await?;
    let change = |role| PolicyChange::RevokeRole { user: user.clone(), role };
    admin.change(roles.iter().cloned().map(change).collect()).await?;
    let lost = roles.iter().filter_map(|name| policy.role(name)).flat_map(|it| it.grants.clone());
    warn_of_other_roles(&policy, user, roles, &lost.collect());
    Ok(())
}

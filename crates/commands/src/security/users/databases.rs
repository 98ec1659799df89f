//! The grants of databases in the file of `user export`.
//!
//! The file has them [detached](SqlDatabases::detach), so they reach the databases with the same
//! names in any cluster. A file of release 4 has their ids.

use palisade::{Client, ErrorKind};
use palisade_access::SqlDatabases;
use palisade_backup::{DatabasesError, read_databases};

use super::saved::SavedPolicy;
use crate::{Failure, failed, output::print_error};

/// Leaves out the grants of databases that were dropped long ago.
pub(super) async fn detach_grants(saved: &mut SavedPolicy, client: &Client) -> Result<(), Failure> {
    if saved.grants().map_err(failed)?.iter().all(|(_, grant)| grant.database_id().is_none()) {
        return Ok(());
    }
    let databases = match read_databases(client).await {
        Err(DatabasesError::Client(error)) if error.kind() == ErrorKind::PermissionDenied => None,
        other => other.map_err(failed)?,
    };
    let Some(databases) = databases else {
        print_error(format_args!(
            "warning: this user can read no list of databases, so the file has their numbers \
             instead of their names. Import it only with a restore of this cluster"
        ));
        return Ok(());
    };
    saved.replace_grants(|grant| databases.detach(grant)).map_err(failed)
}

/// Warns of each grant that reaches no database, or one that may not be meant.
pub(super) async fn attach_grants(saved: &mut SavedPolicy, client: &Client) -> Result<(), Failure> {
    let grants =
        saved.grants().map_err(|cause| failed(format!("nothing was imported: {cause}")))?;
    if !grants.iter().any(|(_, grant)| grant.is_of_database()) {
        return Ok(());
    }
    let databases = match read_databases(client).await {
        Err(DatabasesError::Client(error)) if error.kind() == ErrorKind::PermissionDenied => {
            if grants.iter().any(|(_, grant)| grant.detached_name().is_some()) {
                return Err(failed(
                    "nothing was imported: the file has grants of databases, so the import also \
                     needs the right to read all keys",
                ));
            }
            None
        }
        other => other.map_err(failed)?,
    };
    let databases = databases.unwrap_or_else(SqlDatabases::initial);
    let mut warnings = Vec::new();
    for (role, grant) in grants {
        if let Some(name) =
            grant.detached_name().filter(|name| !databases.ids().contains_key(*name))
        {
            warnings.push(format!(
                "the database {name:?} is absent. The role {role:?} gets it when a restore \
                 brings it"
            ));
        } else if let Some(id) = grant.database_id() {
            let meaning =
                databases.name_of(id).map_or("none yet".to_owned(), |name| format!("{name:?}"));
            warnings.push(format!(
                "the role {role:?} gets the database with the number {id}, which is {meaning}. \
                 Check that, because the file does not have its name"
            ));
        }
    }
    warnings.sort();
    warnings.dedup();
    warnings.iter().for_each(|warning| print_error(format_args!("warning: {warning}")));
    saved.replace_grants(|grant| databases.attach(grant)).map_err(failed)
}

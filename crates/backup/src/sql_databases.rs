//! Reads the list of the databases of SQL, on which their grants rest.

use palisade_access::SqlDatabases;
use palisade_client::{Client, ClientError};
use thiserror::Error;

use crate::database::repeat;

/// Why the list of databases can't be read.
#[derive(Debug, Error)]
pub enum DatabasesError {
    /// The stored value is no list. Not retryable.
    #[error(
        "the list of SQL databases is damaged, or has the format of another release: \
         `palisade backup restore --replace` replaces it"
    )]
    Damaged,
    /// The database does not answer, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Returns the list, or `None` if the database has never served SQL.
///
/// # Errors
///
/// See [`DatabasesError`].
pub async fn read_databases(client: &Client) -> Result<Option<SqlDatabases>, DatabasesError> {
    let Some(stored) = repeat(|| client.get(SqlDatabases::key())).await? else { return Ok(None) };
    SqlDatabases::from_bytes(&stored.value).map(Some).ok_or(DatabasesError::Damaged)
}

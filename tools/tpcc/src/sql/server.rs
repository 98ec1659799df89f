//! Connections to a server.

use palisade_load::Cause;
use tokio_postgres::{Client, Error, NoTls};

/// Opens a connection without TLS, which runs on the runtime of the caller.
///
/// # Errors
///
/// The connection string is invalid, or the server does not accept the connection.
pub async fn connect(server: &str) -> Result<Client, Error> {
    let (client, connection) = tokio_postgres::connect(server, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Returns an error of the driver with its cause, which the driver's own message lacks.
pub fn explained(error: Error) -> Cause {
    match std::error::Error::source(&error) {
        Some(cause) => format!("{error}: {cause}").into(),
        None => error.into(),
    }
}

//! Connections to a server.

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

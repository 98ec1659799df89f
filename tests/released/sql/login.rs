//! Logins at the SQL port of a node with TLS.

use std::{net::SocketAddr, path::Path, sync::Arc};

use palisade_tls::{ClientTls, Pem, server_name};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_postgres::{Client, Config, Error, NoTls};
use tokio_rustls::TlsConnector;

/// The message with which a client requests TLS.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// Logs in over TLS, with a token as the password. `login` is a connection string without a host.
///
/// # Panics
///
/// If no node with a certificate of this authority listens at the address.
pub(crate) async fn log_in(
    address: SocketAddr,
    ca_file: &Path,
    login: &str,
) -> Result<Client, Error> {
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.set_nodelay(true).unwrap();
    socket.write_all(&SSL_REQUEST).await.unwrap();
    assert_eq!(socket.read_u8().await.unwrap(), b'S');
    let mut tls = (*ClientTls::load(&Pem::file(ca_file), None).unwrap().config()).clone();
    tls.alpn_protocols = vec![b"postgresql".to_vec()];
    let host = server_name("127.0.0.1").unwrap();
    let socket = TlsConnector::from(Arc::new(tls)).connect(host, socket).await.unwrap();
    let config: Config = format!("sslmode=disable {login}").parse()?;
    let (client, connection) = config.connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

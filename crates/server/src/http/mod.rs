//! The HTTP endpoint for operators: a web page at `/`, and `/metrics`, `/healthz` and `/readyz`.
//!
//! ```text
//! connections ──▶ TLS, if the client begins it ──▶ exchange ──▶ guard ──▶ routes ──▶ shards
//! ```
//!
//! It runs on a thread of its own. What arrives is bounded: few connections, one request on each, a
//! short time, and a small buffer. Bodies are not read.

mod connections;
mod exchange;
mod guard;
mod history;
mod routes;
mod shards;

use std::{
    io,
    net::{SocketAddr, TcpListener},
    rc::Rc,
    thread,
    time::Duration,
};

use tokio::{net::TcpStream, task::LocalSet, time::sleep};
use tokio_rustls::TlsAcceptor;

use connections::Connections;
use guard::Caller;
pub(crate) use guard::Guard;
pub(crate) use history::History;
pub(crate) use routes::Routes;
pub(crate) use shards::Shards;

/// The first byte of TLS, with which no method of HTTP begins.
const TLS_HANDSHAKE: u8 = 22;

/// Serves the endpoint until the process ends.
///
/// # Errors
///
/// If the listener cannot be used, or the thread cannot be started.
pub(crate) fn serve(listener: TcpListener, routes: Routes) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = move || LocalSet::new().block_on(&runtime, accept(listener, Rc::new(routes)));
    thread::Builder::new().name("palisade-http".to_owned()).spawn(run).map(drop)
}

async fn accept(listener: TcpListener, routes: Rc<Routes>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!("the HTTP endpoint does not serve: {error}"),
    };
    let sampled = routes.clone();
    tokio::task::spawn_local(async move { sampled.history.record(&sampled.shards).await });
    let mut connections = Connections::default();
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                let serving = serve_connection(stream, address, routes.clone());
                connections.spawn(address.ip().into(), serving).await;
            }
            Err(error) => {
                tracing::warn!("the HTTP endpoint cannot accept a connection: {error}");
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn serve_connection(stream: TcpStream, address: SocketAddr, routes: Rc<Routes>) {
    let mut first = [0];
    let begins_tls = stream.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE];
    let identity = routes.guard.identity().filter(|_| begins_tls);
    let caller = Caller { address, has_tls: identity.is_some() };
    let answer = async |question| routes.answer(caller, &question).await;
    let Some(identity) = identity else { return exchange::serve(stream, answer).await };
    match TlsAcceptor::from(identity.http_port()).accept(stream).await {
        Ok(stream) => exchange::serve(stream, answer).await,
        Err(error) => routes.guard.record_failed_handshake(caller, &error),
    }
}

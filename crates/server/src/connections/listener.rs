//! Accepts the connections at a port, and reports those that fail.

use std::{
    net::{Ipv4Addr, SocketAddr},
    rc::Rc,
    time::Duration,
};

use futures_lite::{FutureExt, future::yield_now};
use palisade_sync::Pipe;

use crate::{
    access::{
        audit::Event,
        places::{Place, Places},
    },
    executor::Executor,
    net::{
        handshake::Gate,
        refusals::{ConnectionError, Side},
        sockets::remote_address,
    },
    reactor::{Connection, TcpListener, sleep, spawn},
};

/// Takes the connections of one port of a shard.
#[derive(Clone)]
pub(crate) struct Acceptor<S> {
    pub(crate) side: Side,
    pub(crate) places: Rc<Places>,
    pub(crate) executor: Rc<Executor>,
    pub(crate) gate: Rc<Gate>,
    pub(crate) serve: S,
}

impl<S> Acceptor<S>
where
    S: AsyncFn(&Executor, &Gate, Connection, &Place) -> Result<(), ConnectionError>,
    S: Copy + 'static,
{
    /// Accepts the sockets of the port.
    pub(crate) async fn run(self, listener: TcpListener) {
        loop {
            let connection = match listener.accept().await {
                Ok(connection) => connection,
                Err(error) => {
                    tracing::warn!("cannot accept a connection: {error}");
                    sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let Some(address) = remote_address(&connection) else { continue };
            self.spawn(connection, address);
            // An evicted handshake must close its socket before a flood opens more.
            yield_now().await;
        }
    }

    /// Accepts a client in this process. It counts as one from the loopback address, with port 0.
    pub(crate) fn accept_pipe(&self, pipe: Pipe) {
        self.spawn(Connection::of_pipe(pipe), (Ipv4Addr::LOCALHOST, 0).into());
    }

    /// Serves a connection in a task of its own. That ends if its handshake is evicted before
    /// `serve` occupies the place.
    fn spawn(&self, connection: Connection, address: SocketAddr) {
        let Self { side, executor, gate, serve, .. } = self.clone();
        let place = self.places.begin(address);
        spawn(async move {
            let evicted = async {
                place.evicted().await;
                Err(ConnectionError::Evicted)
            };
            if let Err(error) = evicted.or(serve(&executor, &gate, connection, &place)).await {
                report(&executor, side, &place, &error);
            }
        });
    }
}

/// Counts, logs and audits a connection that this side has refused or ended.
fn report(executor: &Executor, side: Side, place: &Place, error: &ConnectionError) {
    let detail = match error {
        ConnectionError::Closed | ConnectionError::Io(_) => return,
        ConnectionError::Refused(refusal) => refusal.to_string(),
        _ => error.to_string(),
    };
    executor.report_connection(side, place.address.to_string(), error);
    let event = match place.is_open() {
        true => Event::ConnectionEnded { reason: error.name(), detail },
        false => Event::ConnectionRefused { reason: error.name(), detail },
    };
    executor.clients.borrow().record(side, place, event);
}

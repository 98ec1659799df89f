//! Accepts the connections at a port, and reports those that fail.

use std::{rc::Rc, time::Duration};

use futures_lite::{FutureExt, future::yield_now};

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

/// Accepts connections, and serves each in a task of its own. That ends if its handshake is evicted
/// before `serve` occupies the place.
pub(crate) async fn accept<S>(
    (listener, side): (TcpListener, Side),
    places: Rc<Places>,
    (executor, gate): (Rc<Executor>, Rc<Gate>),
    serve: S,
) where
    S: AsyncFn(&Executor, &Gate, Connection, &Place) -> Result<(), ConnectionError>,
    S: Copy + 'static,
{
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
        let (executor, gate, place) = (executor.clone(), gate.clone(), places.begin(address));
        spawn(async move {
            let evicted = async {
                place.evicted().await;
                Err(ConnectionError::Evicted)
            };
            if let Err(error) = evicted.or(serve(&executor, &gate, connection, &place)).await {
                report(&executor, side, &place, &error);
            }
        });
        // An evicted handshake must close its socket before a flood opens more.
        yield_now().await;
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

//! Accepts connections, and bounds their number.

use std::{cell::Cell, future::Future, rc::Rc, time::Duration};

use palisade_wire::Refusal;

use super::{refusals::Side, sockets::remote_address};
use crate::{
    executor::Executor,
    reactor::{Connection, TcpListener, sleep, spawn},
};

/// Connections beyond the limit that may be open until their handshake has refused them.
const MAX_REFUSING: usize = 8;

/// Accepts connections, and serves each in a task of its own. Beyond `max_connections`, `serve`
/// receives the refusal to send.
pub(crate) async fn accept<F>(
    (listener, side): (TcpListener, Side),
    max_connections: usize,
    executor: Rc<Executor>,
    serve: impl Fn(Connection, Result<(), Refusal>) -> F,
) where
    F: Future<Output = ()> + 'static,
{
    let limit = u32::try_from(max_connections).unwrap_or(u32::MAX);
    let full = Refusal::TooManyConnections { limit };
    let (open, refusing) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    loop {
        let accepted = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("cannot accept a connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (count, room) = if open.get() < max_connections {
            (open.clone(), Ok(()))
        } else if refusing.get() < MAX_REFUSING {
            (refusing.clone(), Err(full))
        } else {
            executor.report_connection(side, remote_address(&accepted), &full.into());
            continue;
        };
        count.set(count.get() + 1);
        let connection = serve(accepted, room);
        spawn(async move {
            connection.await;
            count.set(count.get() - 1);
        });
    }
}
